#!/usr/bin/env python3
"""Measures write gaps while three servers are restarted in turn, the leader last: bench/rolling.py [SERVER...]

A SERVER is a ZooKeeper version or an Oxkeeper binary (default: 3.9.5, then OXKEEPER_BIN or a fresh build). Java and kazoo
sessions with default reconnect settings create 1,000 znodes a second in total. Needs a JDK; installs kazoo in target/.
Fails if an acknowledged write is missing on any server or a session expires.
"""

import contextlib
import itertools
import signal
import subprocess
import sys
import time
from collections import defaultdict
from pathlib import Path
from typing import NamedTuple

from harness.launcher import ROOT, Server, command, ensemble
from tools import binary

SESSIONS = 12
RATE_PER_LIBRARY = 500
WARM_UP_SECONDS = 8
# Longer than either client's reconnect back-off.
SETTLE_SECONDS = 4


class Write(NamedTuple):
    """An acknowledged create. The time is on the system's monotonic clock."""

    time: float
    port: int
    name: str


def writers() -> dict[str, list[str]]:
    python = ROOT / "tests/python"
    # The first run installs kazoo, which must not happen during the measurement.
    subprocess.run([python, "-c", "import kazoo"], check=True)
    classpath = subprocess.check_output([*command("3.9.5"), "--classpath"], text=True).strip()
    java = ["java", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Dzookeeper.log.level=off", "-cp", classpath]
    logging = f"-Dlogback.configurationFile={ROOT}/tests/reference/logback.xml"
    return {
        "Java": [*java, logging, str(ROOT / "bench/writers/Writer.java")],
        "kazoo": [str(python), str(ROOT / "bench/writers/writer.py")],
    }


def restart_all(servers: list[Server]) -> dict[int, tuple[float, float]]:
    """Returns, by port, when each server was signalled and when it had exited."""
    stops = {}
    for server in sorted(servers, key=lambda server: server.mode() == "leader"):
        signalled = time.monotonic()
        server.stop(signal.SIGTERM)
        stops[server.port] = (signalled, time.monotonic())
        server.start()
        server.wait()
        time.sleep(SETTLE_SECONDS)
    return stops


def summarise(log: Path, stops: dict[int, tuple[float, float]], end: float, stored: set[str]) -> dict[str, float]:
    sessions: dict[str, list[Write]] = defaultdict(list)
    lines = log.read_text().splitlines()
    for line in lines:
        if line.startswith("ack "):
            _, nanos, port, name = line.split()
            sessions[name.rsplit("-", 1)[0]].append(Write(int(nanos) / 1e9, int(port), name))
    start = min(signalled for signalled, _ in stops.values())
    surviving, displaced = [0.0], [0.0]
    for writes in sessions.values():
        for before, after in itertools.pairwise([*writes, Write(end, 0, "")]):
            if after.time > start:
                signalled, exited = stops[before.port]
                was_stopped = before.time <= exited and after.time >= signalled
                (displaced if was_stopped else surviving).append(after.time - before.time)
    acked = list(itertools.chain(*sessions.values()))
    times = sorted(write.time for write in acked if start < write.time < end)
    return {
        "Writes/s": len(times) / (end - start),
        "Longest write gap (ms)": 1000 * max(b - a for a, b in itertools.pairwise([start, *times, end])),
        "Worst session, surviving server (ms)": 1000 * max(surviving),
        "Worst session, stopped server (ms)": 1000 * max(displaced),
        "Disconnects": lines.count("disconnected"),
        "Lost": sum(write.name not in stored for write in acked),
        "Expired": lines.count("expired"),
    }


def measure(subject: str, libraries: dict[str, list[str]]) -> dict[str, dict[str, float]]:
    with ensemble(command(subject), 3) as servers, contextlib.ExitStack() as stack:
        hosts = [f"127.0.0.1:{server.port}" for server in servers]
        logs = {name: servers[0].dir / name for name in libraries}
        clients = []
        for name, argv in libraries.items():
            arguments = [*argv, ",".join(hosts), str(SESSIONS), str(RATE_PER_LIBRARY)]
            client = subprocess.Popen(arguments, stdin=subprocess.PIPE, stdout=stack.enter_context(logs[name].open("w")))
            stack.callback(client.kill)
            clients.append(client)
        deadline = time.monotonic() + 60
        while not all("ack " in log.read_text() for log in logs.values()):
            if time.monotonic() > deadline:
                sys.exit(f"the clients could not write to {subject}")
            time.sleep(0.1)
        time.sleep(WARM_UP_SECONDS)
        stops = restart_all(servers)
        end = time.monotonic()
        for client in clients:
            client.communicate(timeout=60)
            if client.returncode:
                sys.exit(f"a client exited with status {client.returncode}")
        lists = [set(subprocess.check_output([*libraries["kazoo"], host], text=True).split()) for host in hosts]
        return {name: summarise(log, stops, end, set.intersection(*lists)) for name, log in logs.items()}


def main() -> None:
    if any(argument.startswith("-") for argument in sys.argv[1:]):
        sys.exit(__doc__)
    libraries = writers()
    subjects = sys.argv[1:] or ["3.9.5", binary()]
    rows = [(subject, *row) for subject in subjects for row in measure(subject, libraries).items()]
    columns = ["Server", "Client", *rows[0][2]]
    print("| " + " | ".join(columns) + " |\n" + "|---" * len(columns) + "|")
    for subject, library, row in rows:
        print(f"| {Path(subject).name} | {library} | " + " | ".join(f"{value:.0f}" for value in row.values()) + " |")
    if any(row["Lost"] or row["Expired"] for _, _, row in rows):
        sys.exit("writes were lost or sessions expired")


if __name__ == "__main__":
    main()
