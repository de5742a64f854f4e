#!/usr/bin/env python3
"""Measures the longest write gap that ZooKeeper's Java client sees when the leader of three servers is killed or frozen.

docs/BENCHMARKS.md describes the method. Needs a JDK.
"""

import argparse
import os
import signal
import statistics
import subprocess
import sys
import time
from collections import defaultdict
from collections.abc import Callable, Generator
from contextlib import closing
from typing import NamedTuple

from figures import spread, table
from harness.launcher import QUICK_JVM, ROOT, Server, command, ensemble
from harness.ports import HOST
from harness.warmup import until_steady
from tools import REFERENCE, binary, in_mode

# The target for the clients of the survivors after a kill.
GAP_MAX_MS, RATIO_MIN = 50, 15
KILLED = "Leader killed; client of a follower"


class Session(NamedTuple):
    """What one session saw in one round."""

    port: float
    gap_ms: float
    disconnects: float
    errors: float
    rate: float


class Writers:
    """One JVM for all rounds, so that the client is warm too."""

    def __init__(self, servers: list[Server]) -> None:
        classpath = subprocess.check_output([*command("3.9.6"), "--classpath"], text=True).strip()
        logging = [f"-Dlogback.configurationFile={ROOT}/tests/reference/logback.xml", "-Dzookeeper.log.level=off"]
        hosts = ",".join(f"{HOST}:{server.port}" for server in servers)
        argv = ["java", *QUICK_JVM.split(), *logging, "-cp", classpath, f"{ROOT}/bench/writers/GapWriter.java", hosts]
        self.process = subprocess.Popen(argv, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, bufsize=1)
        servers[0].scope.callback(self.process.kill)

    def advance(self, until: str) -> list[str]:
        """Starts or ends a round, and returns the output before the line `until`."""
        assert self.process.stdin and self.process.stdout
        self.process.stdin.write("\n")
        lines: list[str] = []
        for line in self.process.stdout:
            if line.strip() == until:
                return lines
            lines.append(line)
        sys.exit(f"bench/failover.py: the Java client exited with status {self.process.wait()}")

    def round(self, seconds: float, fault: Callable[[], object] = lambda: None) -> list[Session]:
        self.advance("writing")
        time.sleep(seconds)
        fault()
        return [Session(*map(float, line.split())) for line in self.advance("closed")]

    def warm_up(self) -> None:
        if not until_steady(lambda: sum(session.rate for session in self.round(4)))[1]:
            sys.exit("bench/failover.py: ZooKeeper's rate is still rising; run again on an idle machine")


def measure(subject: str, rounds: int) -> Generator[dict[str, list[Session]]]:
    """After each round, yields the sessions so far by the table's row."""
    rows: dict[str, list[Session]] = defaultdict(list)
    is_java = not os.path.isfile(subject)
    with ensemble(command(subject), 3) as servers:
        writers = Writers(servers)
        writers.round(60 if is_java else 4)
        for fault in ["killed"] * rounds + ["frozen"] * rounds:
            leader = in_mode(servers, "leader")
            rows["No fault"] += writers.round(0.5)
            for session in writers.round(0.5, leader.stop if fault == "killed" else leader.freeze):
                role = "the leader" if session.port == leader.port else "a follower"
                rows[f"Leader {fault}; client of {role}"].append(session)
                print(f"{subject}: {fault}, client of {role}: {session.gap_ms:.0f} ms", file=sys.stderr)
            if fault == "killed":
                leader.start()
            else:
                leader.process.send_signal(signal.SIGCONT)
            leader.wait("srvr", "Mode: follower")
            if is_java and fault == "killed":
                writers.warm_up()
            yield rows


def median_gap(sessions: list[Session]) -> float:
    return statistics.median(session.gap_ms for session in sessions)


def row(name: str, *sides: list[Session]) -> list[str]:
    gaps = [spread([session.gap_ms for session in side]) for side in sides]
    disconnected = " / ".join(f"{sum(session.disconnects > 0 for session in side)}" for side in sides)
    errors = " / ".join(f"{sum(session.errors for session in side):.0f}" for side in sides)
    return [name, *gaps, f"{disconnected} of {len(sides[0])}", errors]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=7, help="of each fault (default: 7)")
    parser.add_argument("--reference", default=REFERENCE, help="a ZooKeeper version or an Oxkeeper binary (default: %(default)s)")
    parser.add_argument("--no-target", action="store_true", help="do not exit with status 1 if the target is missed")
    args = parser.parse_args()
    if args.rounds < 1:
        parser.error("--rounds must be at least 1")

    with closing(measure(binary(), args.rounds)) as first, closing(measure(args.reference, args.rounds)) as second:
        *_, (ours, reference) = zip(first, second, strict=True)

    header = ["Longest write gap, ms", "Oxkeeper", "ZooKeeper", "Sessions disconnected", "Failed writes"]
    names = sorted(ours, key=lambda name: ("frozen" in name, "Leader" in name, name))
    print(table(header, (row(name, ours[name], reference[name]) for name in names)))
    if args.no_target:
        return

    gap = median_gap(ours[KILLED])
    ratio = median_gap(reference[KILLED]) / gap
    print(f"\n{KILLED}: {gap:.0f} ms, 1/{ratio:.1f} of ZooKeeper's. Target: at most {GAP_MAX_MS} ms and 1/{RATIO_MIN}.")
    sys.exit(gap > GAP_MAX_MS or ratio < RATIO_MIN)


if __name__ == "__main__":
    main()
