"""Builds the binary and the load generators, runs a load generator against servers, and observes them."""

import filecmp
import hashlib
import os
import re
import resource
import shlex
import subprocess
import sys
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

from harness.checks import TIMEOUT
from harness.launcher import ROOT, Server, command

TARGET = Path(os.environ.get("CARGO_TARGET_DIR", ROOT / "target"))
TOOLS = Path(os.environ.get("OXKEEPER_BENCH_TOOLS", TARGET / "dist"))
PGO_BUILDS = ROOT / TARGET / "pgo"
# The ZooKeeper release with which benchmarks compare.
REFERENCE = "3.10.0"
ADMIN_SERVER = "admin.serverPort={admin_port}"

Measurements = dict[str, float]


def build_tools() -> None:
    """Builds the load generators, unless OXKEEPER_BENCH_TOOLS names their directory."""
    if "OXKEEPER_BENCH_TOOLS" not in os.environ:
        subprocess.run(["cargo", "build", "--profile", "dist", "--quiet", "-p", "oxkeeper-bench"], cwd=ROOT, check=True)


def kind_of(path: Path) -> str:
    """A binary does not record how it was optimised, so this compares it with those that packaging/build-pgo keeps."""
    for kept in PGO_BUILDS.glob("*/oxkeeper"):
        if filecmp.cmp(path, kept, shallow=False):
            return f"{kept.parent.name}, profile-guided"
    return "not this checkout's profile-guided build"


def announce(server: str) -> str:
    """Prints which build a ZooKeeper version or the path of an Oxkeeper binary is, and returns its argument."""
    build = f"ZooKeeper {server}"
    if os.path.isfile(server):
        path = Path(server).resolve()
        version = subprocess.getoutput(shlex.join([str(path), "--version"]))
        if not version.startswith("oxkeeper "):
            sys.exit(f"{server} is not an Oxkeeper binary that runs on this machine")
        build = f"{version} ({kind_of(path)}), {path}, SHA-256 {hashlib.sha256(path.read_bytes()).hexdigest()[:12]}"
    elif not re.fullmatch(r"\d+(\.\d+)+", server):
        sys.exit(f"{server} is neither a file nor a ZooKeeper version")
    print(f"Measuring {build}", file=sys.stderr)
    return server


def install(server: str) -> None:
    """Downloads a ZooKeeper version, or exits after the installer has printed why it cannot."""
    if os.path.isfile(server):
        return
    if status := subprocess.call([*command(server), "--classpath"], stdout=subprocess.DEVNULL):
        sys.exit(status)


def binary() -> str:
    """The binary to measure: OXKEEPER_BIN, or the packaged build."""
    given = os.environ.get("OXKEEPER_BIN")
    if given and not os.path.isfile(given):
        sys.exit(f"OXKEEPER_BIN is {given}, which is not a file")
    return announce(given or subprocess.check_output(ROOT / "packaging/build-pgo", text=True).strip())


def build() -> str:
    """Builds the tools and returns the binary to measure."""
    build_tools()
    return binary()


def load_command(servers: Sequence[Server], arguments: str, hosts: str = "", tool: str = "oxkeeper-load") -> list[str]:
    hosts = hosts or ",".join(f"127.0.0.1:{s.secure_port if '--tls' in arguments else s.port}" for s in servers)
    pids = ",".join(str(server.process.pid) for server in servers)
    return [str(TOOLS / tool), "--hosts", hosts, "--pids", pids, *arguments.split()]


def load(
    servers: Sequence[Server],
    arguments: str,
    hosts: str = "",
    tool: str = "oxkeeper-load",
    timeout: float = 600,
    prefix: Sequence[str] = (),
) -> Measurements:
    """Runs a load generator, by default against every server, and returns what it measured."""
    argv = [*prefix, *load_command(servers, arguments, hosts, tool)]
    output = subprocess.check_output(argv, text=True, timeout=timeout)
    measured = {name: float(value) for name, value in re.findall(r"(\w+)=([-.\d]+)(?=\s|$)", output)}
    if measured.get("errs"):
        sys.exit(f"{measured['errs']:.0f} requests failed: {' '.join(argv)}")
    return measured


@contextmanager
def background_load(servers: Sequence[Server], arguments: str) -> Iterator[subprocess.Popen[bytes]]:
    """Runs the load generator until the block ends."""
    with subprocess.Popen(load_command(servers, arguments), stdout=subprocess.DEVNULL) as process:
        try:
            yield process
        finally:
            process.kill()


def fill(servers: Sequence[Server], count: int) -> Measurements:
    """Creates znodes of 100 bytes, 1,000 to a parent."""
    return load(servers, f"--op fill:{count} --pipeline 64 --size 100", timeout=600 + count / 10_000)


def take_snapshot(server: Server, authorization: str = "ip", timeout: float = 1800) -> None:
    """Returns once the snapshot is written. The server needs the settings of ADMIN_SERVER."""
    response = server.request("/commands/snapshot?streaming=false", {"Authorization": authorization}, timeout=timeout)
    if response.status != 200:
        raise RuntimeError(f"the snapshot command failed with status {response.status}: {response.body!r}")


def peak_mib(pid: int) -> float:
    """0 once the process has ended. Unlike `ru_maxrss`, this excludes the interpreter that started it."""
    found = re.search(r"VmHWM:\s*(\d+)", Path(f"/proc/{pid}/status").read_text())
    return int(found[1]) / 1024 if found else 0


def raise_descriptor_limit() -> int:
    limit = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (limit, limit))
    return limit


def p99(samples: Sequence[float]) -> float:
    """The maximum, for up to 100 samples."""
    return sorted(samples)[int(len(samples) * 0.99)]


def in_mode(servers: Sequence[Server], mode: str) -> Server:
    return next(server for server in servers if server.mode() == mode)


def is_snapshotting(server: Server) -> bool:
    """Only Oxkeeper gives an unfinished snapshot a temporary name."""
    return any((server.data / "version-2").glob(".snapshot*"))


def await_snapshots(servers: Sequence[Server], timeout: float = TIMEOUT) -> None:
    """Waits until no server writes a snapshot, so that the set-up does not disturb a measurement."""
    deadline = time.monotonic() + timeout
    while any(map(is_snapshotting, servers)):
        if time.monotonic() > deadline:
            raise RuntimeError(f"a snapshot is still unfinished after {timeout:.0f} s")
        time.sleep(0.05)


def zxid_of(file: Path) -> int:
    return int(file.name.split(".")[1], 16)


def purge(servers: Sequence[Server]) -> None:
    """Keeps two snapshots and their logs. ZooKeeper's autopurge runs at most hourly, which could fill the disk."""
    for server in servers:
        snapshots = sorted(server.data.glob("version-2/snapshot.*"), key=zxid_of)
        oldest_kept = min(map(zxid_of, snapshots[-2:]), default=0)
        logs = [log for log in server.data.glob("version-2/log.*") if zxid_of(log) <= oldest_kept]
        for file in snapshots[:-2] + sorted(logs, key=zxid_of)[:-1]:
            file.unlink()
