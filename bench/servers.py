"""Starts servers on loopback and runs the load generator against them."""

import contextlib
import os
import random
import re
import signal
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator, Sequence
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
TARGET = Path(os.environ.get("CARGO_TARGET_DIR", ROOT / "target"))
TOOLS = Path(os.environ.get("OXKEEPER_BENCH_TOOLS", TARGET / "dist"))
# Below the ephemeral range, so that no outgoing connection takes a port before its server binds it.
PORTS = iter(random.sample(range(10000, 30000), 20000))

Measurements = dict[str, float]


def build_tools() -> None:
    """Builds the load generators, unless OXKEEPER_BENCH_TOOLS names their directory."""
    if "OXKEEPER_BENCH_TOOLS" not in os.environ:
        subprocess.run(["cargo", "build", "--profile", "dist", "--quiet", "-p", "oxkeeper-bench"], cwd=ROOT, check=True)


def build() -> str:
    """Builds the tools and returns the binary to measure: OXKEEPER_BIN, or the packaged build."""
    build_tools()
    return os.environ.get("OXKEEPER_BIN") or subprocess.check_output(ROOT / "packaging/build-static", text=True).strip()


def command(server: str) -> list[str]:
    """The command for a ZooKeeper version or the path of an Oxkeeper binary, without the configuration file."""
    if os.path.isfile(server):
        return [os.path.abspath(server), "server"]
    return [str(ROOT / "tests/reference/zookeeper"), server]


def free_port() -> int:
    for port in PORTS:
        with socket.socket() as probe, contextlib.suppress(OSError):
            probe.bind(("127.0.0.1", port))
            return port
    sys.exit("no free port between 10000 and 30000")


class Server:
    """A process with its own directory and ports."""

    def __init__(self, stack: contextlib.ExitStack) -> None:
        self.stack = stack
        self.dir = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="oxkeeper-bench-")))
        self.port, self.secure_port, self.admin_port = free_port(), free_port(), free_port()

    def start(self, argv: Sequence[str | Path]) -> None:
        self.argv = argv
        with open(self.dir / "log", "a") as log:
            self.process = subprocess.Popen(argv, stdout=log, stderr=log, cwd=self.dir)
        self.stack.callback(self.stop)

    def stop(self, how: signal.Signals = signal.SIGKILL) -> None:
        self.process.send_signal(how)
        self.process.wait(120)

    def query(self, word: str) -> str:
        with socket.create_connection(("127.0.0.1", self.port), 60) as connection:
            connection.sendall(word.encode())
            if not word:
                return ""
            return connection.makefile().read()

    def wait(self, word: str = "srvr", expected: str = "Mode:") -> float:
        """Returns the seconds until the response to `word` contained `expected`. An empty word only connects."""
        start = time.monotonic()
        while self.process.poll() is None and time.monotonic() - start < 180:
            with contextlib.suppress(OSError):
                if expected in self.query(word):
                    return time.monotonic() - start
            time.sleep(0.01)
        sys.exit(f"{self.argv[0]} is not ready:\n{(self.dir / 'log').read_text()[-2000:]}")

    def restart(self) -> float:
        """Kills the process and returns the seconds until it serves again."""
        self.stop()
        self.start(self.argv)
        return self.wait()


@contextlib.contextmanager
def ensemble(argv: Sequence[str], size: int = 1, settings: str = "") -> Iterator[list[Server]]:
    """ZooKeeper or Oxkeeper servers. `settings` adds zoo.cfg lines and may use {secure_port} and {admin_port}."""
    with contextlib.ExitStack() as stack:
        servers = [Server(stack) for _ in range(size)]
        members = "".join(f"server.{n + 1}=127.0.0.1:{free_port()}:{free_port()}\n" for n in range(size) if size > 1)
        for number, server in enumerate(servers, 1):
            (server.dir / "data").mkdir()
            (server.dir / "data/myid").write_text(f"{number}\n")
            (server.dir / "zoo.cfg").write_text(
                f"tickTime=2000\ninitLimit=10\nsyncLimit=5\ndataDir={server.dir}/data\nclientPort={server.port}\n"
                f"maxClientCnxns=0\n4lw.commands.whitelist=*\n{members}"
                + ("" if "{admin_port}" in settings else "admin.enableServer=false\n")
                + settings.format(secure_port=server.secure_port, admin_port=server.admin_port)
            )
            server.start([*argv, server.dir / "zoo.cfg"])
        for server in servers:
            server.wait()
        yield servers


def load(servers: Sequence[Server], arguments: str, hosts: str = "", tool: str = "oxkeeper-load") -> Measurements:
    """Runs a load generator, by default against every server, and returns what it measured."""
    hosts = hosts or ",".join(f"127.0.0.1:{s.secure_port if '--tls' in arguments else s.port}" for s in servers)
    pids = ",".join(str(server.process.pid) for server in servers)
    argv = [str(TOOLS / tool), "--hosts", hosts, "--pids", pids, *arguments.split()]
    output = subprocess.check_output(argv, text=True, timeout=600)
    measured = {name: float(value) for name, value in re.findall(r"(\w+)=([-.\d]+)(?=\s|$)", output)}
    if measured.get("errs"):
        sys.exit(f"{measured['errs']:.0f} requests failed: {' '.join(argv)}")
    return measured
