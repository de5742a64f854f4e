#!/usr/bin/env python3
"""Compares Oxkeeper with ZooKeeper on three servers that have a network delay between them. Clients have none.

Takes about 15 minutes, in a network namespace of its own. Needs a JDK, ip and /dev/net/tun. docs/BENCHMARKS.md describes the method.
"""

import argparse
import os
import statistics
import sys
from collections import defaultdict
from contextlib import ExitStack

from failover import Writers
from figures import spread
from harness.delay_line import FAR, delay_line, measured_round_trip_ms
from harness.launcher import Server, command, ensemble
from harness.ports import HOST
from harness.warmup import MIXED_LOAD, until_steady
from tools import REFERENCE, TOOLS, announce, build, in_mode, install, load

LONE, PIPELINED = "--op set --conns 1 --keys 1", "--op set --pipeline 16"
OVERHEAD_MAX = 1.15
ON_LEADER = "Lone write on the leader, ms"


def lone_ms(servers: list[Server], mode: str, seconds: float) -> float:
    hosts = f"{HOST}:{in_mode(servers, mode).port}"
    return load(servers, f"{LONE} --warmup 0.3 --secs {seconds}", hosts)["p50_us"] / 1e3


def writes(servers: list[Server], seconds: float) -> dict[str, float]:
    return {
        ON_LEADER: lone_ms(servers, "leader", seconds),
        "Lone write on a follower, ms": lone_ms(servers, "follower", seconds),
        "`set-16`, writes/s": load(servers, f"{PIPELINED} --warmup 0.7 --secs {seconds}")["ops"],
    }


def crash(servers: list[Server], writers: Writers) -> dict[str, float]:
    leader = in_mode(servers, "leader")
    sessions = writers.round(0.5, leader.stop)
    leader.start()
    leader.wait("srvr", "Mode: follower")
    return {"Gap after a leader crash, ms": max(session.gap_ms for session in sessions if session.port != leader.port)}


def warm_up(servers: list[Server]) -> None:
    load(servers, MIXED_LOAD)
    if not until_steady(lambda: load(servers, f"{PIPELINED} --secs 4 --warmup 0.2")["ops"])[1]:
        sys.exit("bench/delay.py: ZooKeeper's rate is still rising; run again on an idle machine")


def compare(ours: str, args: argparse.Namespace, delay_ms: float) -> None:
    with ExitStack() as stack:
        stack.enter_context(delay_line(delay_ms))
        subjects = [ours, args.reference]
        sides = [stack.enter_context(ensemble(command(s), 3, "quorumListenOnAllIPs=true", FAR)) for s in subjects]
        standalone = stack.enter_context(ensemble(command(ours)))
        if not os.path.isfile(args.reference):
            warm_up(sides[1])
        rows: dict[str, tuple[list[float], list[float]]] = defaultdict(lambda: ([], []))
        trips, syncs = [], []

        def record(side: int, measured: dict[str, float]) -> None:
            for name, value in measured.items():
                rows[name][side].append(value)

        for _ in range(args.rounds):
            trips.append(measured_round_trip_ms())
            syncs.append(lone_ms(standalone, "standalone", 1))
            for side, servers in enumerate(sides):
                record(side, writes(servers, args.secs))
        # Last, because a restarted JVM is cold.
        writers = [Writers(servers) for servers in sides]
        for _ in range(args.rounds):
            for side, servers in enumerate(sides):
                writers[side].round(2)
                record(side, crash(servers, writers[side]))
    for name, samples in rows.items():
        print(f"| {delay_ms:g} ms | {name} | {' | '.join(map(spread, samples))} |", flush=True)
    trip, sync = statistics.median(trips), statistics.median(syncs)
    ratio = statistics.median(rows[ON_LEADER][0]) / (trip + sync)
    least = f"a round trip ({trip:.2f} ms) plus a standalone write ({sync:.2f} ms)"
    print(f"A lone write on the leader takes {ratio:.2f} x {least}; target {OVERHEAD_MAX} x", file=sys.stderr)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("delays", nargs="*", type=float, default=[1, 30], help="round trips in ms (default: 1 30)")
    parser.add_argument("--reference", default=REFERENCE, help="a ZooKeeper version or an Oxkeeper binary (default: %(default)s)")
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--secs", type=float, default=2)
    parser.add_argument("--inside", metavar="BINARY", help=argparse.SUPPRESS)
    args = parser.parse_intermixed_args()
    if args.rounds < 1 or not args.secs > 0 or not all(0 <= delay <= 500 for delay in args.delays):
        parser.error("--rounds and --secs must be above 0, and a round trip between 0 and 500 ms")
    if args.inside:
        print("| Round trip | Measurement | Oxkeeper | ZooKeeper |\n|---|---|---|---|")
        for delay_ms in args.delays:
            compare(args.inside, args, delay_ms)
        return
    # Nothing can be downloaded inside the namespace.
    ours = build()
    announce(args.reference)
    for version in {"3.9.6", args.reference}:
        install(version)
    os.environ["OXKEEPER_BENCH_TOOLS"] = str(TOOLS)
    isolation = ["--net", *(["--map-root-user"] if os.geteuid() else [])]
    os.execvp("unshare", ["unshare", *isolation, sys.executable, *sys.argv, "--inside", ours])


if __name__ == "__main__":
    main()
