#!/usr/bin/env python3
"""Measures how much data Oxkeeper and ZooKeeper hold under a cgroup's memory limit, and their peaks when full.

Needs a JDK and the right to create a cgroup. The servers keep their data under TMPDIR, which must not be a tmpfs.
docs/BENCHMARKS.md has the method. A peak is the cgroup's highest anonymous memory during a phase.
"""

import argparse
import itertools
import json
import os
import shutil
import signal
import sys
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor, wait
from dataclasses import asdict, dataclass, field
from http.client import HTTPException
from pathlib import Path

from applications import cpu_seconds
from figures import number, table
from harness import wire
from harness.admin import ROOT, digest
from harness.cgroup import MemoryCgroup
from harness.environment import BINARY
from harness.launcher import Argv, Scope, Server, command, form_ensemble, start_all
from tools import REFERENCE, TARGET, announce, take_snapshot

MIB = 1 << 20
PRODUCTS = {"oxkeeper": "Oxkeeper", "zookeeper": "ZooKeeper"}
PHASES = ["Snapshot under writes", "Restart", "Resynchronisation"]
SETTINGS = [f"maxSessionTimeout={wire.SESSION_MS}", "initLimit=60", "syncLimit=30"]
# ZooKeeper keeps its last 500 requests in memory, so larger multis would cost it capacity.
MULTI_BYTES = 4000
DIRECTORY_BYTES = 1_000_000
DIRECTORY_NODES = 1000
# A server thrashes if it needs this much CPU time to grow by 1 %.
THRASHING_SECONDS = 5
RESPONSE_TIMEOUT = 20
SAMPLE_SECONDS = 0.005
# At its capacity ZooKeeper is out of memory, so its peaks are measured with this share of the data.
ZOOKEEPER_LOAD = 0.9


@dataclass
class Cell:
    product: str
    limit_mib: int
    value_bytes: int
    nodes: int = 0
    end: str = ""
    # None if the server failed.
    peaks_mib: dict[str, int | None] = field(default_factory=dict)


class Directories:
    """Writes one directory at a time. The requests are encoded once, because Python would cost more than the server."""

    PLACEHOLDER = "/########"

    def __init__(self, value_bytes: int) -> None:
        self.nodes = max(1, min(DIRECTORY_NODES, DIRECTORY_BYTES // max(value_bytes, 1)))
        paths = [f"{self.PLACEHOLDER}/node-{n:04}" for n in range(self.nodes)]
        value = b"x" * value_bytes

        self.creates = [wire.create(self.PLACEHOLDER), *self.group([wire.create(path, value) for path in paths])]
        self.updates = self.group([wire.set_data(path, value) for path in paths])

    @staticmethod
    def group(writes: list[wire.Operation]) -> list[wire.Operation]:
        size = MULTI_BYTES // len(writes[0][1])
        if size < 2:
            return writes
        return [wire.multi(wire.MULTI, writes[start : start + size]) for start in range(0, len(writes), size)]

    def send(self, client: wire.Client, requests: list[wire.Operation], number: int) -> None:
        client.pipeline((code, body.replace(self.PLACEHOLDER.encode(), b"/%08d" % number)) for code, body in requests)


def heap_mib(limit_mib: int) -> int:
    """The rest is for the JVM's classes, compiled code, stacks and card tables, and for the kernel."""
    return limit_mib - 96 - limit_mib // 64


class LimitedServer(Server):
    def __init__(self, scope: Scope, program: Argv, limit_mib: int, myid: int = 1) -> None:
        self.cgroup = MemoryCgroup(scope, limit_mib)
        super().__init__(scope, *SETTINGS, program=self.cgroup.wrap(program), myid=myid)

        self.variables["ZK_SERVER_HEAP"] = str(heap_mib(limit_mib))
        self.variables["SERVER_JVMFLAGS"] = "-XX:+UseSerialGC -XX:+ExitOnOutOfMemoryError"
        self.configure("admin.snapshot.enabled=true", f"DigestAuthenticationProvider.superDigest={digest('root')}")

    def writer(self) -> wire.Client:
        client = self.client()
        client.socket.settimeout(RESPONSE_TIMEOUT)
        return client


def fill(server: LimitedServer, load: Directories, directories_max: int | None = None) -> tuple[int, str]:
    """Starts the server. Returns the number of complete directories, and why there are no more."""
    start_all([server])
    client = server.writer()
    stat = Path(f"/proc/{server.process.pid}/stat")
    count = 0
    next_step = 0.0
    deadline = 0.0

    while count != directories_max:
        if count >= next_step:
            next_step = count * 1.01
            deadline = cpu_seconds(stat) + THRASHING_SECONDS
        elif cpu_seconds(stat) > deadline:
            return count, "thrashes"

        try:
            load.send(client, load.creates, count)
        except wire.RequestFailed:
            return count, "refuses"
        except TimeoutError:
            return count, "thrashes"
        except OSError:
            return count, "killed" if server.process.wait(RESPONSE_TIMEOUT) == -signal.SIGKILL else "exits"
        count += 1

    return count, "complete"


def peak_mib(servers: list[LimitedServer], work: Callable[[], object]) -> int | None:
    peak = 0
    with ThreadPoolExecutor() as pool:
        result = pool.submit(work)
        while wait([result], SAMPLE_SECONDS).not_done:
            peak = max(peak, *(server.cgroup.anonymous_bytes() for server in servers))

    try:
        result.result()
    except (OSError, RuntimeError, HTTPException) as error:
        print(f"failed: {error}", file=sys.stderr)
        return None
    return peak // MIB


def snapshot_under_writes(server: LimitedServer, load: Directories, count: int) -> None:
    """Rewrites the newest nodes first, which a snapshot reaches last."""
    client = server.writer()
    numbers = itertools.cycle(reversed(range(count)))
    with ThreadPoolExecutor() as pool:
        snapshot = pool.submit(take_snapshot, server, ROOT["Authorization"], timeout=120)
        while not snapshot.done():
            load.send(client, load.updates, next(numbers))
        snapshot.result()


def peaks(server: LimitedServer, peer: LimitedServer, load: Directories, count: int) -> Iterator[int | None]:
    yield peak_mib([server], lambda: snapshot_under_writes(server, load, count))

    server.stop()
    yield peak_mib([server], lambda: start_all([server]))

    # Both members load the whole tree, and then one receives it again.
    server.stop()
    shutil.copytree(server.data / "version-2", peer.data / "version-2", ignore=shutil.ignore_patterns(".*"))
    form_ensemble([server, peer])
    for member in (server, peer):
        member.configure("forceSnapshotSync=true")
    yield peak_mib([server, peer], lambda: start_all([server, peer]))


def measure(cell: Cell, program: Argv, with_peaks: bool) -> None:
    load = Directories(cell.value_bytes)
    with Scope("capacity") as scope:
        server = LimitedServer(scope, program, cell.limit_mib)
        count, cell.end = fill(server, load)
        cell.nodes = count * load.nodes
        if not with_peaks:
            return

        if cell.product == "zookeeper":
            server.stop()
            shutil.rmtree(server.data / "version-2")
            count, _ = fill(server, load, int(count * ZOOKEEPER_LOAD))

        peer = LimitedServer(scope, program, cell.limit_mib, myid=2)
        cell.peaks_mib = dict(zip(PHASES, peaks(server, peer, load, count), strict=True))


def describe_capacity(cell: Cell | None) -> str:
    if cell is None:
        return ""
    data = f", {number(cell.nodes * cell.value_bytes / MIB)} MiB" if cell.value_bytes else ""
    return f"{number(cell.nodes)} znodes{data} ({cell.end})"


def markdown(cells: list[Cell]) -> str:
    rows: dict[tuple[int, int], dict[str, Cell]] = {}
    for cell in cells:
        rows.setdefault((cell.limit_mib, cell.value_bytes), {})[cell.product] = cell

    capacity_rows = []
    peak_rows = []
    for (limit_mib, value_bytes), by_product in sorted(rows.items()):
        labels = [f"{limit_mib} MiB", f"{value_bytes:,} B"]
        capacity_rows.append(labels + [describe_capacity(by_product.get(product)) for product in PRODUCTS])
        for product, cell in sorted(by_product.items()):
            if cell.peaks_mib:
                texts = ["failed" if peak is None else f"{peak} MiB" for peak in cell.peaks_mib.values()]
                peak_rows.append([*labels, PRODUCTS[product], *texts])

    tables = [table(["Limit", "Value", *PRODUCTS.values()], capacity_rows)]
    if peak_rows:
        tables.append(table(["Limit", "Value", "Server", *PHASES], peak_rows))
    return "\n\n".join(tables)


def run(options: argparse.Namespace) -> None:
    builds = {"oxkeeper": options.binary, "zookeeper": options.zookeeper}
    programs = {product: command(announce(builds[product])) for product in options.products}
    options.json.parent.mkdir(parents=True, exist_ok=True)

    results = []
    for limit_mib, value_bytes, product in itertools.product(options.limits, options.sizes, options.products):
        cell = Cell(product, limit_mib, value_bytes)
        measure(cell, programs[product], value_bytes in options.peak_sizes)
        print(cell, file=sys.stderr)

        results.append(asdict(cell))
        options.json.write_text(json.dumps(results, indent=1))


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    add = parser.add_argument
    add("--products", nargs="+", choices=PRODUCTS, default=list(PRODUCTS))
    add("--limits", nargs="+", type=int, default=[256, 384, 1024], metavar="MIB")
    add("--sizes", nargs="+", type=int, default=[0, 1000, 32_000, 1_000_000], metavar="BYTES")
    add("--peak-sizes", nargs="*", type=int, default=[32_000], metavar="BYTES", help="which sizes also get their peaks")
    add("--binary", default=BINARY, help="the Oxkeeper binary")
    add("--zookeeper", default=REFERENCE, metavar="VERSION")
    add("--json", type=Path, default=TARGET / "capacity.json", help="where to save the results")
    add("--render", nargs="+", type=Path, metavar="JSON", help="only print saved results; later files replace equal cells")
    options = parser.parse_args()

    if min(options.limits) < 128:
        parser.error("--limits must be at least 128")
    if not all(0 <= size <= DIRECTORY_BYTES for size in options.sizes):
        parser.error(f"--sizes must be between 0 and {DIRECTORY_BYTES}")
    for file in options.render or ([options.binary] if "oxkeeper" in options.products else []):
        if not os.path.isfile(file):
            parser.error(f"{file} is not a file")
    return options


def main() -> None:
    options = parse_options()
    # A terminated run must stop its servers and remove its cgroups too.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    if not options.render:
        run(options)

    files = options.render or [options.json]
    print(markdown([Cell(**fields) for file in files for fields in json.loads(file.read_text())]))


if __name__ == "__main__":
    main()
