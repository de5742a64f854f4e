#!/usr/bin/env python3
"""Compares the latency and the CPU time of three servers with those of a warmed-up ZooKeeper, at fixed rates."""

import argparse
from collections import defaultdict

import rivals
from figures import spread, table
from tools import Measurements, load

LOADS = {
    "1,000 requests/s, 10 % writes": "--op mix:90 --rate 1000",
    "5,000 requests/s, 50 % writes": "--op mix:50 --rate 5000",
    "10 sessions with 1,000 in flight, 50 % writes": "--op mix:50 --conns 10 --pipeline 1000",
}
# Each with its name in the load generator's output, and a divisor.
COLUMNS = {
    "Requests/s": ("ops", 1),
    "Median ms": ("p50_us", 1000),
    "p99 ms": ("p99_us", 1000),
    "Server CPU µs/op": ("server_cpu_us_per_op", 1),
}


def cells(rounds: list[Measurements]) -> list[str]:
    return [spread([each[name] / divisor for each in rounds]) for name, divisor in COLUMNS.values()]


def main() -> None:
    options = rivals.parse_options(argparse.ArgumentParser(description=__doc__))
    results: dict[tuple[str, str], list[Measurements]] = defaultdict(list)

    with rivals.start(options, [*LOADS.values(), "--op mix:50 --pipeline 4"]) as sides:
        products = ["Oxkeeper", "Reference" if sides[1].is_oxkeeper else "ZooKeeper"]
        for _ in range(options.rounds):
            for name, arguments in LOADS.items():
                for product, side in zip(products, sides, strict=True):
                    results[name, product].append(load(side.servers, f"{arguments} --secs {options.secs} --warmup 1"))
                    side.settle()

    print(table(["Load", "Product", *COLUMNS], ([*key, *cells(rounds)] for key, rounds in results.items())))


if __name__ == "__main__":
    main()
