#!/usr/bin/env python3
"""What the incident commands cost: the instructions of the accounting, and the speed and side effects of `changes`."""

import argparse
import re
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor
from statistics import median
from threading import Event

from harness.launcher import Server, command, ensemble
from harness.ports import HOST
from tools import await_snapshots, build, load

CALLGRIND = ["valgrind", "--fair-sched=yes", "--tool=callgrind", "--callgrind-out-file=callgrind.out"]
# Keeps every log, as a server without autopurge does.
LOG_SETTINGS = "autopurge.purgeInterval=0"


def instructions(binary: str, settings: str, operation: str, requests: int) -> int:
    with ensemble([*CALLGRIND, *command(binary)], 1, settings) as (server,):
        load([server], f"--op {operation} --pipeline 16 --requests {requests}")
        server.process.terminate()
        server.process.wait(120)
        return int(re.findall(r"(?m)^totals: (\d+)", (server.dir / "callgrind.out").read_text())[0])


def accounting(binary: str, reference: str | None) -> None:
    sides = [(binary, ""), (reference, "") if reference else (binary, "incidentCommands=false")]
    for operation, requests in (("get", 400_000), ("set", 100_000)):
        # The difference between two runs cancels out the start-up.
        on, off = (
            (instructions(*side, operation, requests) - instructions(*side, operation, 0)) / requests for side in sides
        )
        print(f"{operation}-16: {on:,.0f} instructions per request against {off:,.0f}, {100 * (on / off - 1):+.1f} %")


def scan(binary: str, server: Server, *arguments: str) -> float:
    start = time.perf_counter()
    argv = [binary, "cli", "--quiet", "--server", f"{HOST}:{server.port}", "changes", *arguments]
    subprocess.run(argv, check=True, capture_output=True)
    return time.perf_counter() - start


def p99(binary: str, server: Server, operation: str, is_scanning: bool) -> float:
    stopped = Event()

    def scan_until_stopped() -> None:
        while is_scanning and not stopped.is_set():
            scan(binary, server, "/absent")

    with ThreadPoolExecutor(1) as pool:
        scanner = pool.submit(scan_until_stopped)
        try:
            return load([server], f"--op {operation} --rate 5000 --size 100 --secs 2 --warmup 0.2")["p99_us"] / 1000
        finally:
            stopped.set()
            scanner.result()


def changes(binary: str, transactions: int, rounds: int) -> None:
    for size in (100, 1024):
        with ensemble(command(binary), 1, LOG_SETTINGS) as (server,):
            load([server], f"--op set --pipeline 16 --root /set --size {size} --requests {transactions}")
            await_snapshots([server])
            for arguments in (["/absent"], ["-R", "/set"]):
                rate = transactions / median(scan(binary, server, *arguments) for _ in range(3))
                print(f"changes {' '.join(arguments)}, values of {size} bytes: {rate:,.0f} transactions/s")
            for operation in ("get", "set") if size == 100 else ():
                pairs = [[p99(binary, server, operation, side) for side in (False, True)] for _ in range(rounds)]
                idle, busy = (median(side) for side in zip(*pairs, strict=True))
                print(f"p99 of 5,000 {operation}s/s: {idle:.2f} ms, during scans {busy:.2f} ms, {busy / idle:.2f} x")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("part", choices=["accounting", "changes"], help="accounting needs valgrind")
    parser.add_argument("--reference", help="compare with this binary instead of incidentCommands=false")
    parser.add_argument("--transactions", type=int, default=3_000_000)
    parser.add_argument("--rounds", type=int, default=7)
    args = parser.parse_args()
    if args.part == "accounting":
        accounting(build(), args.reference)
    else:
        changes(build(), args.transactions, args.rounds)


if __name__ == "__main__":
    main()
