#!/usr/bin/env python3
"""Measures the clients of two healthy members before and while the third is slow in its link, disk or CPU.

Needs root, or `unshare -rnm`.
"""

import argparse
import contextlib
import os
import statistics
import time
from concurrent.futures import ThreadPoolExecutor
from typing import Any, NamedTuple

from harness import wire
from harness.cluster import Cluster, Member
from harness.launcher import Scope, command
from tools import REFERENCE, announce, binary

SESSIONS = 20
WARM_UP_SECONDS = 20
FAULTS: dict[str, dict[str, Any]] = {
    "link": {"link_rate": 1_000_000},
    "disk": {"sync_delay": 3},
    "cpu": {"cpu_share": 0.02},
}


class Result(NamedTuple):
    rate: float
    p99_ms: float


def measure(servers: list[Member], args: argparse.Namespace, seconds: float) -> Result:
    """Writes at a fixed rate. A latency counts from when the write was due, so a stall shows in full."""
    request = wire.set_data("/value", os.urandom(args.size))
    start = time.monotonic()

    def session(number: int) -> list[float]:
        latencies: list[float] = []
        with contextlib.suppress(OSError, wire.RequestFailed):
            client = servers[number % len(servers)].client()
            due = start + number / args.rate
            while time.monotonic() < start + seconds:
                time.sleep(max(due - time.monotonic(), 0))
                client.call(request)
                latencies.append(time.monotonic() - due)
                due += SESSIONS / args.rate
            client.close()
        return latencies

    with ThreadPoolExecutor(SESSIONS) as pool:
        latencies = [latency for of_one in pool.map(session, range(SESSIONS)) for latency in of_one]
    p99 = statistics.quantiles(latencies, n=100)[-1] if len(latencies) > 1 else float("inf")
    return Result(len(latencies) / seconds, p99 * 1e3)


def compare(server: str, fault: str, args: argparse.Namespace) -> str:
    with Scope("slow-member") as scope:
        cluster = Cluster(scope, command(server))
        cluster.configure(
            "ooo", own_hosts=True, sync_delay=0, round_trip=args.round_trip / 1e3, loss=args.loss / 100, memory_limit_mib=args.memory
        )
        for member in cluster.servers:
            del member.variables["SERVER_JVMFLAGS"]
        slow, *healthy = cluster.start()

        healthy[0].client().create("/value")
        measure(healthy, args, WARM_UP_SECONDS)
        before = measure(healthy, args, min(args.secs, WARM_UP_SECONDS))
        with cluster.slow_member(slow, **FAULTS[fault]):
            during = measure(healthy, args, args.secs)

    return f"{before.rate:.0f}, {before.p99_ms:.1f} | {during.rate:.0f}, {during.p99_ms:.1f}"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.ArgumentDefaultsHelpFormatter)
    parser.add_argument("--slow", nargs="+", choices=FAULTS, default=list(FAULTS), help="what is slow")
    parser.add_argument("--secs", type=float, default=600, help="for how long")
    parser.add_argument("--round-trip", type=float, default=0, help="between the servers, in ms")
    parser.add_argument("--loss", type=float, default=0, help="between the servers, in percent")
    parser.add_argument("--rate", type=float, default=160, help="sets per second")
    parser.add_argument("--size", type=int, default=50_000, help="bytes per set")
    parser.add_argument("--memory", type=int, default=1024, help="the memory limit or heap, in MiB")
    parser.add_argument("--reference", default=REFERENCE, help="a ZooKeeper version, an Oxkeeper binary or `none`")
    args = parser.parse_args()
    if not (args.secs > 0 and args.rate > 0 and args.round_trip >= 0 and 0 <= args.loss < 100):
        parser.error("--secs and --rate must be above 0, --round-trip at least 0, and --loss between 0 and 100")

    servers = [binary(), *([] if args.reference == "none" else [announce(args.reference)])]
    print("| Slow | Server | Before: sets/s, p99 ms | Meanwhile |\n|---|---|---|---|")
    for fault in args.slow:
        for server in servers:
            print(f"| {fault} | {os.path.basename(server)} | {compare(server, fault, args)} |", flush=True)


if __name__ == "__main__":
    main()
