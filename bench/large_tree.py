#!/usr/bin/env python3
"""Measures snapshots, failover, recovery and memory with a large tree of 100-byte znodes and default settings.

Data goes to TMPDIR. Exits with status 1 if `snapshots` misses a target.
"""

import argparse
import mmap
import re
import select
import shutil
import struct
import sys
import tempfile
import time
from collections import deque
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager, suppress
from itertools import pairwise
from pathlib import Path

import tools
from harness import wire
from harness.launcher import Server, command, ensemble
from tools import await_snapshots, in_mode, is_snapshotting, load, p99, peak_mib

# The targets: snapshot bytes per log byte, and the slowdown of a restart and of the write p99.
BYTES_MAX, RESTART_MAX, P99_MAX = 2, 2, 3
RATE = 5000
FAST_SETS = "--op set --pipeline 16 --size 100 --root /sets"
SET_RESPONSE = struct.Struct(">16xi68x")
# Per znode and server. The disk must hold a snapshot, its successor and the log between them.
DISK_BYTES, MEMORY_BYTES = 450, 230
WAIT_SECS = 1800


def files(server: Server, kind: str) -> dict[int, Path]:
    """Logs or finished snapshots, by ascending zxid."""
    paths = (server.data / "version-2").glob(f"{kind}.*")
    return dict(sorted((int(path.name.split(".")[1], 16), path) for path in paths))


def newest_snapshot(server: Server) -> int:
    """The zxid of the newest snapshot, finished or not."""
    names = " ".join(path.name for path in (server.data / "version-2").iterdir())
    # A listing can miss a file that is being renamed.
    return max((int(zxid, 16) for zxid in re.findall(r"snapshot\.([0-9a-f]+)", names)), default=0)


def log_bytes(server: Server, after: int, through: int) -> int:
    """The bytes of the records in this range of zxids. File sizes would include preallocated space."""
    total = 0
    for path in files(server, "log").values():
        with open(path, "rb") as file, mmap.mmap(file.fileno(), 0, prot=mmap.PROT_READ) as log:
            offset = 16
            while offset + 32 <= len(log):
                length, zxid = struct.unpack_from(">8xi12xq", log, offset)
                if not length:
                    break
                total += length + 13 if after < zxid <= through else 0
                offset += length + 13
    return total


def purge(servers: list[Server]) -> None:
    """Keeps one snapshot and its logs. `oxkeeper cleanup` keeps three, which would need far more disk space."""
    for server in servers:
        snapshots, logs = files(server, "snapshot"), files(server, "log")
        newest = max(snapshots, default=0)
        obsolete = [snapshots[zxid] for zxid in snapshots if zxid < newest]
        obsolete += [logs[zxid] for zxid, following in pairwise(logs) if following <= newest]
        for path in obsolete:
            path.unlink()


def row(name: str, value: str) -> None:
    print(f"| {name} | {value} |", flush=True)


@contextmanager
def filled(binary: str, size: int, nodes: int) -> Iterator[list[Server]]:
    """Servers with a full tree that write no snapshot."""
    with ensemble(command(binary), size, tools.ADMIN_SERVER) as servers, ThreadPoolExecutor(1) as pool:
        print(f"| {nodes:,} znodes on {size} server{'s' * (size > 1)} | |\n|---|---|")
        with closing(wire.Client(servers[0].port)) as client:
            client.call(wire.create("/paced"))
        fill = pool.submit(tools.fill, servers, nodes)
        while not fill.done():
            purge(servers)
            time.sleep(0.2)
        row("Fill", f"{fill.result()['ops']:,.0f} creates/s")
        await_snapshots(servers, WAIT_SECS)
        purge(servers)
        yield servers


def paced_sets(server: Server, until: Callable[[], bool]) -> list[float]:
    """Sends RATE sets a second, and returns each latency in milliseconds from the time that the set was due.

    Unlike oxkeeper-load, this ends on a condition, so it can cover exactly one snapshot.
    """
    request, received = wire.frame(wire.set_data("/paced", bytes(100))), bytearray()
    latencies: list[float] = []
    pending: deque[float] = deque()
    with closing(wire.Client(server.port)) as client:
        due = time.monotonic()
        next_check, deadline, sending = due + 0.01, due + WAIT_SECS, True
        while sending or pending:
            now, waiting = time.monotonic(), len(pending)
            if now > deadline:
                raise RuntimeError(f"the measurement is still running after {WAIT_SECS} s")
            while sending and due <= now:
                pending.append(due)
                due += 1 / RATE
            if len(pending) > waiting:
                client.socket.sendall(request * (len(pending) - waiting))
            if sending and now >= next_check:
                sending, next_check = not until(), now + 0.02
            if select.select([client.socket], [], [], max(0, due - time.monotonic()) if sending else 0.1)[0]:
                if not (data := client.socket.recv(1 << 16)):
                    raise ConnectionError(f"the server on port {server.port} closed the connection")
                received += data
                now, whole = time.monotonic(), len(received) - len(received) % SET_RESPONSE.size
                for (error,) in SET_RESPONSE.iter_unpack(received[:whole]):
                    if error:
                        raise RuntimeError(f"a set failed with error {error}")
                    latencies.append((now - pending.popleft()) * 1e3)
                del received[:whole]
    return latencies


def summary(latencies: list[float]) -> str:
    return f"p99 {p99(latencies):,.1f} ms, longest {max(latencies):,.0f} ms, over {len(latencies) / RATE:.1f} s"


def write_until_snapshot(server: Server) -> int:
    """Writes at full speed until the server starts a snapshot, and returns that snapshot's zxid."""
    previous, deadline = newest_snapshot(server), time.monotonic() + WAIT_SECS
    with tools.background_load([server], f"{FAST_SETS} --secs {WAIT_SECS}") as writer:
        while (zxid := newest_snapshot(server)) <= previous:
            if writer.poll() is not None or time.monotonic() > deadline:
                raise RuntimeError(f"the writes ended before a snapshot started:\n{server.log_tail()}")
            time.sleep(0.01)
    return zxid


def snapshots(binary: str, nodes: int, secs: float) -> bool:
    """One server: snapshot bytes per log byte, restart with the longest log, write p99 during a snapshot"""
    # At 5,000 sets a second, one cycle from snapshot to snapshot takes many minutes. The policy counts bytes and
    # transactions, not time, so writing at full speed between snapshots shortens the cycle without changing it.
    with filled(binary, 1, nodes) as [server]:
        first = write_until_snapshot(server)
        during = paced_sets(server, lambda: not is_snapshotting(server))
        end = time.monotonic() + secs
        without = paced_sets(server, lambda: time.monotonic() > end or newest_snapshot(server) > first)
        second = newest_snapshot(server)
        if second == first:
            second = write_until_snapshot(server)
        server.stop()
        # A small snapshot may have finished before the kill.
        for zxid, path in files(server, "snapshot").items():
            if zxid > first:
                path.unlink()
        snapshot, log = files(server, "snapshot")[first].stat().st_size, log_bytes(server, first, second)
        longest = server.restart(WAIT_SECS)
        await_snapshots([server], WAIT_SECS)
        tools.take_snapshot(server)
        fresh = server.restart(WAIT_SECS)
    slowdown = p99(during) / p99(without)
    row("One cycle", f"{snapshot / 2**20:,.0f} MiB of snapshot, {log / 2**20:,.0f} MiB of log")
    row("Snapshot bytes per log byte", f"{snapshot / log:.2f} (target: at most {BYTES_MAX})")
    row("Restart from a fresh snapshot", f"{fresh:.2f} s")
    row("Restart with the whole cycle's log", f"{longest:.2f} s, {longest / fresh:.2f} x (target: at most {RESTART_MAX})")
    row(f"{RATE:,} sets/s without a snapshot", summary(without))
    row(f"{RATE:,} sets/s during a snapshot", f"{summary(during)}; p99 {slowdown:.1f} x (target: at most {P99_MAX})")
    return snapshot <= BYTES_MAX * log and longest <= RESTART_MAX * fresh and slowdown <= P99_MAX


def write_rate(servers: list[Server], secs: float) -> None:
    measured = load(servers, f"{FAST_SETS} --secs {secs} --warmup {secs / 10}")
    row("Sets, 50 connections with 16 in flight", f"{measured['ops']:,.0f}/s, p99 {measured['p99_us'] / 1e3:.1f} ms")


def write_gap(leader: Server, follower: Server) -> float:
    """Kills the leader, and returns the longest time in seconds between two writes of a follower's client."""
    client, request = wire.Client(follower.port), wire.set_data("/paced", bytes(100))
    client.call(request)
    # A large process takes a while to exit, so `stop` would wait through part of the gap.
    leader.process.kill()
    killed = last = time.monotonic()
    gap, writes_after_exit = 0.0, 0
    while writes_after_exit < 100:
        try:
            client.call(request)
        except OSError:
            if time.monotonic() - killed > 60:
                raise
            client.disconnect()
            time.sleep(0.005)
            with suppress(OSError):
                client.connect()
                client.await_session()
            continue
        now = time.monotonic()
        gap, last = max(gap, now - last), now
        writes_after_exit += leader.process.poll() is not None
    client.close()
    return gap


def node_count(server: Server) -> int:
    return int(re.findall(r"Node count: (\d+)", server.query("srvr"))[0])


def three(binary: str, nodes: int, secs: float) -> bool:
    """Three servers: write rate, failover, an empty member joining under load, peak memory"""
    with filled(binary, 3, nodes) as servers, ThreadPoolExecutor(1) as pool:
        write_rate(servers, secs)
        await_snapshots(servers, WAIT_SECS)
        purge(servers)
        victim = in_mode(servers, "leader")
        survivors = [server for server in servers if server is not victim]
        row("Peak memory, leader", f"{peak_mib(victim.process.pid):,.0f} MiB")
        row("Peak memory, follower", f"{max(peak_mib(server.process.pid) for server in survivors):,.0f} MiB")
        row("Leader killed: longest write gap on a follower", f"{write_gap(victim, survivors[0]) * 1e3:,.0f} ms")
        for server in survivors:
            server.wait()
        leader, follower = in_mode(survivors, "leader"), in_mode(survivors, "follower")
        shutil.rmtree(victim.data / "version-2")
        victim.start()
        join = pool.submit(victim.wait, "srvr", "Mode: follower", WAIT_SECS)
        try:
            latencies = paced_sets(follower, join.done)
        except BaseException:
            victim.stop()  # Ends the pool's wait.
            raise
        row("An empty member joins", f"{join.result():.1f} s")
        if node_count(victim) != node_count(leader):
            raise RuntimeError(f"the new member has {node_count(victim)} znodes, and the leader {node_count(leader)}")
        row(f"{RATE:,} sets/s meanwhile", summary(latencies))
        row("Peak memory, the leader that it joined", f"{peak_mib(leader.process.pid):,.0f} MiB")
        row("Peak memory, the new member", f"{peak_mib(victim.process.pid):,.0f} MiB")
    return True


def single(binary: str, nodes: int, secs: float) -> bool:
    """One server: fill rate, write rate, restart, peak memory"""
    with filled(binary, 1, nodes) as [server]:
        write_rate([server], secs)
        row("Peak memory", f"{peak_mib(server.process.pid):,.0f} MiB")
        before = node_count(server)
        last = int(re.findall(r"Zxid: (\w+)", server.query("srvr"))[0], 16)
        server.stop()
        replayed = last - max(files(server, "snapshot"))
        row("Restart after kill -9", f"{server.restart(WAIT_SECS):.1f} s, replaying {replayed:,} transactions")
        if node_count(server) != before:
            raise RuntimeError(f"the server has {node_count(server)} znodes after the restart, and had {before}")
        row("Peak memory of the restart", f"{peak_mib(server.process.pid):,.0f} MiB")
    return True


# The function, its number of servers and its default number of znodes.
SCENARIOS = {"snapshots": (snapshots, 1, 3 * 10**6), "three": (three, 3, 10**7), "single": (single, 1, 5 * 10**7)}


def check_room(znodes: int) -> None:
    directory = tempfile.gettempdir()
    memory = int(re.findall(r"MemAvailable:\s*(\d+)", Path("/proc/meminfo").read_text())[0]) * 1024
    for what, free, needed in (
        (f"space in {directory} (TMPDIR)", shutil.disk_usage(directory).free, znodes * DISK_BYTES + 10**9),
        ("memory", memory, znodes * MEMORY_BYTES),
    ):
        if free < needed:
            sys.exit(f"bench/large_tree.py needs {needed / 1e9:.1f} GB of {what} and has {free / 1e9:.1f}; lower --nodes")


def main() -> None:
    listed = "\n".join(f"  {name:10} {run.__doc__} ({nodes:,})" for name, (run, _, nodes) in SCENARIOS.items())
    parser = argparse.ArgumentParser(
        description=__doc__, epilog=f"scenarios:\n{listed}", formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("scenario", choices=SCENARIOS)
    parser.add_argument("--nodes", type=int, help="default: the scenario's, in parentheses below")
    parser.add_argument("--secs", type=float, default=10, help="of each timed write load (default: 10)")
    args = parser.parse_args()
    run, size, nodes = SCENARIOS[args.scenario]
    nodes = nodes if args.nodes is None else args.nodes
    if nodes < 1 or not args.secs > 0:
        parser.error("--nodes and --secs must be above 0")
    check_room(size * nodes)
    sys.exit(not run(tools.build(), nodes, args.secs))


if __name__ == "__main__":
    main()
