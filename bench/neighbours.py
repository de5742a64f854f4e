#!/usr/bin/env python3
"""Measures the latency of quiet clients while one other client sends costly requests.

Six quiet connections, spread over the servers, take turns with a get and a set, 2 ms apart. The busy client runs in
another process and, in an ensemble, uses a follower. Exits with status 1 if a repeated load raises a quiet p99 above
10 times that of an idle set. An atomic event happens once, and only its longest pause counts.
"""

import argparse
import math
import multiprocessing
import os
import socket
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import cached_property
from itertools import cycle
from multiprocessing.connection import Connection
from typing import NamedTuple

from harness import wire
from harness.checks import TIMEOUT
from harness.launcher import Server, command, ensemble
from harness.ports import HOST
from harness.wire import Client, Operation
from tools import announce, await_snapshots, binary, in_mode, p99, raise_descriptor_limit

RATIO_MAX = 10
QUIET_CONNECTIONS, PAUSE_SECS = 6, 0.002
# The quiet clients also run this long before and after an event, which other members may apply later.
MARGIN_SECS = 0.3
# About 1 MB, the most that one request can carry.
PATHS_PER_REQUEST = 45_000
NO_WATCHES = "zk_watch_count\t0\n"


class Work(NamedTuple):
    """Each call of `step` completes `items` of `unit`."""

    step: Callable[[], object]
    items: int
    unit: str = "requests"


class Latencies(NamedTuple):
    """In milliseconds."""

    get_p99: float
    set_p99: float
    longest: float


def quiet_clients(ports: list[int], pipe: Connection) -> None:
    """One message starts a measurement, and the next ends it."""
    clients = cycle([Client(ports[n % len(ports)]) for n in range(QUIET_CONNECTIONS)])
    next(clients).call(wire.create("/quiet"))
    requests = wire.get_data("/quiet"), wire.set_data("/quiet", b"v")
    # A write makes each member catch up with the creation.
    for _ in range(QUIET_CONNECTIONS):
        next(clients).call(requests[1])
    pipe.send("ready")
    while pipe.recv():
        gets: list[float] = []
        sets: list[float] = []
        while not (sets and pipe.poll()):
            client = next(clients)
            for samples, request in zip((gets, sets), requests):
                time.sleep(PAUSE_SECS)
                start = time.monotonic()
                client.call(request)
                samples.append((time.monotonic() - start) * 1e3)
        pipe.recv()
        pipe.send(Latencies(p99(gets), p99(sets), max(gets + sets)))


@contextmanager
def quiet_process(servers: list[Server]) -> Iterator[Connection]:
    """Starts before the busy client connects, so that it inherits none of that client's sockets."""
    ours, theirs = multiprocessing.Pipe()
    process = multiprocessing.Process(target=quiet_clients, args=([server.port for server in servers], theirs))
    process.start()
    theirs.close()
    try:
        ours.recv()
        yield ours
    finally:
        process.kill()
        process.join()


def repeat(client: Client, request: Operation, in_flight: int, response_bytes: int = 0) -> Work:
    """A multiRead reports errors inside a successful response, so the size is checked too."""
    frames = wire.frame(request) * in_flight

    def step() -> None:
        client.socket.sendall(frames)
        for _ in range(in_flight):
            client.skip_response(response_bytes)

    return Work(step, in_flight)


class Busy:
    """Each load prepares, yields its work and cleans up. Costly state is created on first use and then shared."""

    def __init__(self, server: Server, scale: float) -> None:
        self.server, self.scale, self.client = server, scale, Client(server.port)
        self.children, self.watches, self.megabyte = self.scaled(200_000), self.scaled(10**6), bytes(10**6)
        self.client.call(wire.create("/busy"))

    def scaled(self, count: int) -> int:
        return math.ceil(count * self.scale)

    def populate(self, client: Client, parent: str, count: int, data: bytes = b"", ephemeral: bool = False) -> list[str]:
        paths = [f"{parent}/n{n:010}" for n in range(count)]
        client.call(wire.create(parent))
        client.pipeline(wire.create(path, data, ephemeral) for path in paths)
        return paths

    @cached_property
    def wide(self) -> list[str]:
        return self.populate(self.client, "/wide", self.children)

    @cached_property
    def owner(self) -> Client:
        owner = Client(self.server.port)
        self.populate(owner, "/owned", self.children, ephemeral=True)
        return owner

    @cached_property
    def watcher(self) -> Client:
        watcher = Client(self.server.port)
        for first in range(0, self.watches, PATHS_PER_REQUEST):
            numbers = range(first, min(first + PATHS_PER_REQUEST, self.watches))
            watcher.call(wire.set_watches([f"/none/n{n:010}" for n in numbers], exist=True))
        self.server.wait("mntr", f"zk_watch_count\t{self.watches}\n")
        return watcher

    def word(self, word: str, response_bytes: int) -> Work:
        """Unlike `Server.query`, does not spend CPU on decoding the response."""

        def step() -> None:
            with socket.create_connection((HOST, self.server.port), TIMEOUT) as connection:
                connection.sendall(word.encode())
                received = sum(iter(lambda: connection.recv_into(wire.BUFFER), 0))
            if received < response_bytes:
                raise RuntimeError(f"{word} returned {received} bytes instead of at least {response_bytes}")

        return Work(step, 1)

    def idle(self) -> Iterator[Work]:
        yield Work(lambda: time.sleep(0.05), 0)

    def small_sets(self) -> Iterator[Work]:
        """Sets of 100 bytes, 1,000 in flight"""
        yield repeat(self.client, wire.set_data("/busy", bytes(100)), 1000)

    def listings(self) -> Iterator[Work]:
        """Listings of 200,000 children, 16 in flight"""
        yield repeat(self.client, wire.get_children("/wide"), 16, 15 * len(self.wide))

    def counts(self) -> Iterator[Work]:
        """getAllChildrenNumber of that node, 256 in flight"""
        request, expected = wire.operation(wire.GET_ALL_CHILDREN_NUMBER, "/wide"), len(self.wide)
        if (counted := int.from_bytes(self.client.call(request), "big")) != expected:
            raise RuntimeError(f"getAllChildrenNumber returned {counted} instead of {expected}")
        yield repeat(self.client, request, 256)

    def multi_read_wide(self) -> Iterator[Work]:
        """multiRead with that listing, 16 in flight"""
        request = wire.multi(wire.MULTI_READ, [wire.get_data("/quiet"), wire.get_children("/wide")])
        yield repeat(self.client, request, 16, 15 * len(self.wide))

    def multi_read_large(self) -> Iterator[Work]:
        """multiRead of 32 nodes of 1 MB, 4 in flight"""
        paths = self.populate(self.client, "/large", self.scaled(32), self.megabyte)
        yield repeat(self.client, wire.multi(wire.MULTI_READ, map(wire.get_data, paths)), 4, 10**6 * len(paths))

    def set_watches(self) -> Iterator[Work]:
        """setWatches with 1 MB of paths, 4 in flight"""
        request = wire.set_watches(self.wide[:PATHS_PER_REQUEST], exist=False)
        client = Client(self.server.port)
        yield repeat(client, request, 4)
        client.close()
        self.server.wait("mntr", NO_WATCHES)

    def quota(self) -> Iterator[Work]:
        """Creating and deleting a quota on 200,000 nodes"""
        root, expected = "/zookeeper/quota/wide", f"count={len(self.wide) + 1},".encode()
        limits, stats = f"{root}/zookeeper_limits", f"{root}/zookeeper_stats"
        nodes = {root: b"", limits: b"count=1000000000,bytes=-1", stats: b"count=0,bytes=0"}

        def step() -> None:
            self.client.pipeline(wire.create(path, data) for path, data in nodes.items())
            if expected not in self.client.call(wire.get_data(stats)):
                raise RuntimeError(f"{stats} does not contain {expected.decode()}")
            self.client.pipeline(map(wire.delete, reversed(nodes)))

        yield Work(step, 1)

    def ephemerals(self) -> Iterator[Work]:
        """getEphemerals of a session that owns 200,000, 16 in flight"""
        yield repeat(self.owner, wire.operation(wire.GET_EPHEMERALS, "/"), 16, 22 * self.children)

    def dump(self) -> Iterator[Work]:
        """dump with 200,000 ephemeral nodes"""
        _ = self.owner
        yield self.word("dump", 20 * self.children)

    def close_session(self) -> Iterator[Work]:
        """Closing a session with 200,000 ephemeral nodes"""
        yield Work(self.owner.close, 1)
        self.client.call(wire.delete("/owned"))

    def fire_watches(self) -> Iterator[Work]:
        """A multi that sets 1,000 nodes, each watched by 1,000 connections"""
        paths = self.populate(self.client, "/fire", math.isqrt(self.watches))
        watchers, register = [Client(self.server.port) for _ in paths], wire.set_watches(paths, exist=False)
        for watcher in watchers:
            watcher.call(register)
        change = wire.multi(wire.MULTI, (wire.set_data(path, b"v") for path in paths))
        notification_bytes = sum(32 + len(path) for path in paths)

        def step() -> None:
            self.client.call(change)
            for watcher in watchers:
                if watcher.read(notification_bytes).count(b"/fire/") != len(paths):
                    raise RuntimeError("a watcher received something other than its notifications")

        yield Work(step, 1)
        for watcher in watchers:
            watcher.disconnect()

    def wchp(self) -> Iterator[Work]:
        """wchp with a million watches"""
        _ = self.watcher
        yield self.word("wchp", 30 * self.watches)

    def drop_watches(self) -> Iterator[Work]:
        """Closing a connection with a million watches"""
        watcher = self.watcher

        def step() -> None:
            watcher.disconnect()
            self.server.wait("mntr", NO_WATCHES)

        yield Work(step, 1)

    def reconnects(self) -> Iterator[Work]:
        """10,000 clients drop their connections and resume their sessions"""
        clients = [Client(self.server.port, wait=False) for _ in range(self.scaled(10_000))]
        for client in clients:
            client.await_session()

        def step() -> None:
            for phase in (Client.disconnect, Client.connect, Client.await_session):
                for client in clients:
                    phase(client)

        yield Work(step, len(clients), "sessions")
        for client in clients:
            client.disconnect()

    def large_sets(self) -> Iterator[Work]:
        """Sets of 1 MB, 64 in flight"""
        yield repeat(self.client, wire.set_data("/busy", self.megabyte), self.scaled(64))


# Loads run in this order, because an event consumes the state of the loads before it. Large sets come last, because
# the disk stays busy after them.
ORDER: list[Callable[[Busy], Iterator[Work]]] = [
    *(Busy.idle, Busy.small_sets),
    *(Busy.listings, Busy.counts, Busy.multi_read_wide, Busy.multi_read_large, Busy.set_watches, Busy.quota),
    *(Busy.ephemerals, Busy.dump, Busy.close_session),
    *(Busy.fire_watches, Busy.wchp, Busy.drop_watches),
    *(Busy.reconnects, Busy.large_sets),
]
LOADS = {load.__name__.replace("_", "-"): load for load in ORDER}
EVENTS = {Busy.quota, Busy.close_session, Busy.fire_watches, Busy.drop_watches}


def run_for(work: Work, seconds: float) -> float:
    """Completes at least one step, and returns the seconds per step."""
    start, steps = time.monotonic(), 0
    while not steps or time.monotonic() - start < seconds:
        work.step()
        steps += 1
    return (time.monotonic() - start) / steps


def measure(quiet: Connection, work: Work, seconds: float) -> tuple[Latencies, float]:
    """With 0 seconds, runs one step. Also returns the seconds per step."""
    margin = 0 if seconds else MARGIN_SECS
    quiet.send("start")
    time.sleep(margin)
    step_secs = run_for(work, seconds)
    time.sleep(margin)
    quiet.send("stop")
    return quiet.recv(), step_secs


def compare(servers: list[Server], names: list[str], args: argparse.Namespace) -> float:
    """Prints the table, and returns the highest ratio of a repeated load."""
    worst = idle = 0.0
    with quiet_process(servers) as quiet:
        busy = Busy(in_mode(servers, "follower" if len(servers) > 1 else "standalone"), args.scale)
        if args.server and not os.path.isfile(args.server):
            measure(quiet, next(busy.small_sets()), 5 * args.secs)  # Warms up the JVM.
        print("| Load | Quiet get p99 | Quiet set p99 | Longest pause | Against an idle set | Busy client |")
        print("|---" * 6 + "|")
        for name in names:
            is_event = LOADS[name] in EVENTS
            with contextmanager(LOADS[name])(busy) as work:
                await_snapshots(servers)
                seen, step_secs = measure(quiet, work, 0 if is_event else args.secs)
            idle = idle or seen.set_p99
            if is_event:
                cells = ["", "", f"{seen.longest:,.1f} ms", "", f"done in {step_secs * 1e3:,.0f} ms"]
            else:
                ratio = max(seen.get_p99, seen.set_p99) / idle
                worst = max(worst, ratio)
                rate = work.items / step_secs
                done = f"{rate:,.{0 if rate > 99 else 1}f} {work.unit}/s" if rate else ""
                cells = [*(f"{ms:,.1f} ms" for ms in seen), f"{ratio:,.1f} x", done]
            print(f"| `{name}` | {' | '.join(cells)} |", flush=True)
    return worst


def main() -> None:
    loads = "\n".join(f"  {name:17} {load.__doc__ or 'Always runs, as the baseline'}" for name, load in LOADS.items())
    parser = argparse.ArgumentParser(
        description=__doc__, epilog=f"loads:\n{loads}", formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("loads", nargs="*", help="default: all")
    parser.add_argument("--server", help="a ZooKeeper version or an Oxkeeper binary (default: the packaged build)")
    parser.add_argument("--servers", type=int, choices=[1, 3], default=1)
    parser.add_argument("--secs", type=float, default=5, help="of each repeated load (default: 5)")
    parser.add_argument("--scale", type=float, default=1, help="multiplies the numbers of nodes, watches and clients")
    args = parser.parse_intermixed_args()
    if unknown := set(args.loads) - set(LOADS):
        parser.error(f"no load {', '.join(sorted(unknown))}; --help lists them")
    if not (args.secs > 0 and 0 < args.scale <= 1):
        parser.error("--secs must be above 0, and --scale above 0 and at most 1")
    names = [name for name in LOADS if name == "idle" or name in (args.loads or LOADS)]
    descriptors = raise_descriptor_limit()
    if "reconnects" in names and descriptors < (needed := math.ceil(10_000 * args.scale) + 500):
        parser.error(f"reconnects needs {needed} file descriptors, but `ulimit -Hn` is {descriptors}; lower --scale")
    subject = announce(args.server) if args.server else binary()
    with ensemble(command(subject), args.servers, f"maxSessionTimeout={wire.SESSION_MS}") as servers:
        worst = compare(servers, names, args)
    print(f"\nWorst p99 under a repeated load: {worst:,.1f} x an idle set's. Target: at most {RATIO_MAX} x.")
    sys.exit(worst > RATIO_MAX)


if __name__ == "__main__":
    main()
