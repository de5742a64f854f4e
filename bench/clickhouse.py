#!/usr/bin/env python3
"""Times a KeeperMap scan by ClickHouse (chDB), with and without keeperExtensions.

    tests/python --with clickhouse bench/clickhouse.py target/release/oxkeeper [--rows N] [--runs N] [--servers N]
"""

import argparse
import os
import statistics
import time

from harness.clickhouse import clickhouse, fill, requests, scan
from harness.launcher import Scope, command, ensemble


def measure(binary: str, size: int, rows: int, runs: int, enabled: str) -> float:
    with ensemble(command(binary), size, f"keeperExtensions={enabled}") as servers, Scope("clickhouse") as scope:
        query = clickhouse(scope, servers)
        fill(query, "map", rows)
        scan(query, "map", rows)
        before, times = requests(servers), []
        for _ in range(runs):
            start = time.perf_counter()
            scan(query, "map", rows)
            times.append(1000 * (time.perf_counter() - start))
        count, median = (requests(servers) - before - size) // runs, statistics.median(times)
        print(
            f"ClickHouse {query('SELECT version()')}, keeperExtensions={enabled}: {rows} rows in {median:.0f} ms"
            f" (median; {min(times):.0f} to {max(times):.0f}), {count} requests"
        )
        return median


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("binary")
    parser.add_argument("--rows", type=int, default=50_000)
    parser.add_argument("--runs", type=int, default=9)
    parser.add_argument("--servers", type=int, default=1)
    options = parser.parse_args()
    if not os.path.isfile(options.binary) or min(options.rows, options.runs, options.servers) < 1:
        parser.error("expected the path of an Oxkeeper binary, and positive numbers")
    off, on = (measure(options.binary, options.servers, options.rows, options.runs, key) for key in ("false", "true"))
    print(f"with the extensions, the scan takes {on / off:.0%} of the time")


if __name__ == "__main__":
    main()
