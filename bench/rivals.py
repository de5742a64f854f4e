"""Three servers of Oxkeeper and three of a warmed-up ZooKeeper, for benchmarks in which they take turns."""

import argparse
import contextlib
import math
import os
import signal
import sys
from collections.abc import Iterator, Sequence
from typing import NamedTuple

from harness.checks import wait
from harness.environment import BINARY
from harness.launcher import Server, command, ensemble
from tools import REFERENCE, TOOLS, announce, await_snapshots, build_tools, install, load, purge

# One load can invalidate code that was compiled for another, so they alternate.
WARM_UP_TURN_SECONDS = 5


class Side(NamedTuple):
    servers: list[Server]
    is_oxkeeper: bool

    def settle(self) -> None:
        """Keeps what one round has left behind from slowing the next."""
        wait("the watches to go", lambda: all("zk_watch_count\t0\n" in each.query("mntr") for each in self.servers))
        await_snapshots(self.servers)
        purge(self.servers)


def parse_options(parser: argparse.ArgumentParser) -> argparse.Namespace:
    add = parser.add_argument
    add("--binary", default=BINARY, help="Oxkeeper (default: OXKEEPER_BIN, or the release build)")
    add("--reference", default=REFERENCE, help="a ZooKeeper version or an Oxkeeper binary (default: %(default)s)")
    add("--rounds", type=int, default=5, help="per workload and product (default: %(default)s)")
    add("--secs", type=float, default=5, help="length of a round (default: %(default)s)")
    add("--warm-up", type=float, default=180, metavar="SECS", help="ZooKeeper's warm-up (default: %(default)s)")
    options = parser.parse_args()

    if options.rounds < 1 or not 0 < options.secs < math.inf or not 0 <= options.warm_up < math.inf:
        parser.error("--rounds and --secs must be positive, and --warm-up must not be negative")
    if not os.path.isfile(options.binary):
        parser.error(f"{options.binary} is not a file; build it with `cargo build --release -p oxkeeper`")
    return options


def warm_up(side: Side, loads: Sequence[str], seconds: float) -> None:
    print(f"Warming ZooKeeper up for {seconds:.0f} s", file=sys.stderr)
    for turn in range(math.ceil(seconds / WARM_UP_TURN_SECONDS)):
        load(side.servers, f"{loads[turn % len(loads)]} --secs {WARM_UP_TURN_SECONDS} --warmup 0")
        side.settle()


@contextlib.contextmanager
def start(options: argparse.Namespace, loads: Sequence[str]) -> Iterator[list[Side]]:
    """Oxkeeper comes first. `loads` are the load generator's arguments for the warm-up."""
    subjects = [announce(options.binary), announce(options.reference)]
    build_tools()
    if not (TOOLS / "oxkeeper-load").is_file():
        sys.exit(f"{TOOLS} has no oxkeeper-load; correct or unset OXKEEPER_BENCH_TOOLS")
    install(options.reference)

    # An interrupted run must stop its servers too.
    for name in (signal.SIGHUP, signal.SIGINT, signal.SIGTERM):
        signal.signal(name, lambda number, _: sys.exit(128 + number))

    with contextlib.ExitStack() as stack:
        sides = [Side(stack.enter_context(ensemble(command(each), 3)), os.path.isfile(each)) for each in subjects]
        if not sides[1].is_oxkeeper:
            warm_up(sides[1], loads, options.warm_up)
        yield sides
