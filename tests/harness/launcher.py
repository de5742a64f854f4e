"""Runs Oxkeeper and ZooKeeper processes. Every Python test and benchmark starts its servers here."""

import contextlib
import http.client
import json
import os
import re
import shutil
import signal
import socket
import ssl
import subprocess
import tempfile
import time
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any, NamedTuple, Self, TypeVar

from harness.checks import TIMEOUT, wait
from harness.ports import HOST, free_port
from harness.wire import Client

ROOT = Path(__file__).resolve().parents[2]
# For JVMs that live only seconds: they start faster and use less memory.
QUICK_JVM = "-XX:TieredStopAtLevel=1 -XX:+UseSerialGC"

Argv = Sequence[str | Path]
AnyServer = TypeVar("AnyServer", bound="Server")


def command(server: str) -> list[str]:
    """The command for a ZooKeeper version or the path of an Oxkeeper binary, without the configuration file."""
    if os.path.isfile(server):
        return [os.path.abspath(server), "server"]
    return [str(ROOT / "tests/reference/zookeeper"), server]


def query(address: tuple[str, int], word: str, timeout: float = 60) -> str:
    """The response to a four-letter word. An empty word only connects."""
    with socket.create_connection(address, timeout) as connection, connection.makefile(errors="replace") as response:
        connection.sendall(word.encode())
        return response.read() if word else ""


class Response(NamedTuple):
    status: int
    headers: http.client.HTTPMessage | bytes
    body: bytes

    @property
    def json(self) -> Any:
        return json.loads(self.body)

    def expect(self, status: int, text: str = "") -> Self:
        assert self.status == status and text.encode() in self.body, f"{self.status} {self.body[:300]!r}"
        return self

    def by_label(self, metric: str) -> dict[str, float]:
        """The values of a Prometheus metric that has one label."""
        samples = re.findall(rf'\n{metric}{{\w+="(\w+)"}} (\S+)', self.body.decode())
        return {label: float(value) for label, value in samples}


class Scope(contextlib.ExitStack):
    """A temporary directory. Leaving the scope kills the processes in it and removes it."""

    def __init__(self, name: str, parent: str | None = None) -> None:
        super().__init__()
        self.dir = Path(self.enter_context(tempfile.TemporaryDirectory(prefix=f"oxkeeper-{name}-", dir=parent)))
        self.processes: list[Process] = []

    def print_logs(self) -> None:
        for process in self.processes:
            print(f"---- {process.log}\n{process.log_tail()}", flush=True)

    def copy_logs(self, directory: Path) -> None:
        directory.mkdir(parents=True, exist_ok=True)
        for process in self.processes:
            if process.log.exists():
                shutil.copy(process.log, directory / ".".join(process.log.relative_to(self.dir).parts))

    def stop_processes(self) -> None:
        for process in self.processes:
            if hasattr(process, "process"):
                process.stop()


class Process:
    """A restartable process with its own working directory and log."""

    def __init__(self, scope: Scope, name: str, argv: Argv = ()) -> None:
        self.scope, self.argv = scope, argv
        self.variables: dict[str, str] = {}
        self.popen_options: dict[str, Any] = {}
        self.dir = scope.dir / name
        self.log = self.dir / "log"
        self.dir.mkdir()
        scope.processes.append(self)

    def start(self, argv: Argv = ()) -> Self:
        """Without `argv`, runs the previous command again."""
        self.argv = argv or self.argv
        options: dict[str, Any] = {"cwd": self.dir, "env": os.environ | self.variables, **self.popen_options}
        with open(self.log, "a") as log:
            self.process = subprocess.Popen(self.argv, stdin=subprocess.DEVNULL, stdout=log, stderr=log, **options)
        self.scope.callback(self.stop)
        return self

    def stop(self, how: signal.Signals = signal.SIGKILL, timeout: float = TIMEOUT) -> int:
        """Returns the exit status."""
        self.process.send_signal(how)
        return self.process.wait(timeout)

    def freeze(self) -> None:
        """Waits for the stop, because threads keep running until one of them handles the signal."""
        self.process.send_signal(signal.SIGSTOP)
        os.waitid(os.P_PID, self.process.pid, os.WSTOPPED | os.WEXITED | os.WNOWAIT)

    def memory_kib(self) -> dict[str, int]:
        """The sizes in /proc/PID/status."""
        kib: dict[str, int] = {}

        def read() -> bool:
            assert self.process.poll() is None, f"the process of {self.log} has exited"
            status = Path(f"/proc/{self.process.pid}/status").read_text()
            kib.update((name, int(size)) for name, size in re.findall(r"(\w+):\s+(\d+) kB", status))
            return bool(kib)

        # The kernel reports none while a server re-executes itself after a restore.
        wait("the memory use", read)
        return kib

    def peak_mib(self) -> int:
        """The most memory that was resident, without the program's pages, which the kernel can drop."""
        kib = self.memory_kib()
        return (kib["VmHWM"] - kib["RssFile"]) >> 10

    def log_tail(self) -> str:
        """The last lines, without Java stack frames."""
        lines = self.log.read_text(errors="replace").splitlines() if self.log.exists() else []
        return "\n".join([f"  {line}" for line in lines if not line.startswith("\tat ")][-15:])


class Server(Process):
    """A server with free ports. `lines` is its zoo.cfg, in which a later line overrides an earlier one."""

    def __init__(self, scope: Scope, *lines: str, program: Argv = (), myid: int = 1, data: str = "data") -> None:
        self.port, self.secure_port, self.admin_port = free_port(), free_port(), free_port()
        self.quorum_port, self.election_port = free_port(), free_port()
        super().__init__(scope, str(self.port))
        self.program, self.myid = program, myid
        self.hostname = HOST
        self.tls: ssl.SSLContext | None = None
        self.config, self.data = self.dir / "zoo.cfg", self.dir / data
        self.data.mkdir(exist_ok=True)
        (self.data / "myid").write_text(f"{myid}\n")
        self.lines = [
            "tickTime=2000\ninitLimit=10\nsyncLimit=5\n4lw.commands.whitelist=*",
            f"dataDir={self.data}\nclientPortAddress={HOST}\nclientPort={self.port}",
            f"admin.serverAddress={HOST}\nadmin.serverPort={self.admin_port}",
            *lines,
        ]

    @property
    def address(self) -> str:
        return HOST

    def member(self, host: str | None = None) -> str:
        """Its line in the membership."""
        return f"server.{self.myid}={host or self.hostname}:{self.quorum_port}:{self.election_port}"

    def snapshots(self) -> set[Path]:
        """Without those that are still being written."""
        return {path for path in self.data.glob("version-2/snapshot.*") if path.suffix != ".tmp"}

    def configure(self, *lines: str) -> None:
        """Adds `lines`, writes zoo.cfg and makes `program` the command of the next start."""
        self.lines += lines
        by_key = {line.partition("=")[0]: line for line in "\n".join(self.lines).splitlines()}
        self.config.write_text("".join(f"{line}\n" for line in by_key.values()))
        self.argv = [*self.program, self.config]

    def query(self, word: str, timeout: float = 60) -> str:
        return query((self.address, self.port), word, timeout)

    def mntr(self, name: str) -> float:
        return float(dict(line.split("\t") for line in self.query("mntr").splitlines())[f"zk_{name}"])

    def logs(self, text: str) -> None:
        """Waits for the text. A thread writes the log, so a line can appear after the effect that it reports."""
        wait(f"{text!r} in the log", lambda: text in self.log.read_text())

    def mode(self, timeout: float = 60) -> str | None:
        """None while the server does not serve."""
        match = re.search("Mode: (.*)", self.query("srvr", timeout))
        return match[1] if match else None

    def leads(self) -> bool:
        with contextlib.suppress(OSError):
            return self.mode(timeout=5) == "leader"
        return False

    def request(
        self,
        path: str,
        headers: Mapping[str, str | bytes] | None = None,
        method: str = "GET",
        body: str | bytes | None = None,
        port: int | None = None,
        timeout: float = TIMEOUT,
    ) -> Response:
        """An HTTP request, by default to the AdminServer."""
        port = port or self.admin_port
        connection: http.client.HTTPConnection
        if self.tls:
            connection = http.client.HTTPSConnection(self.address, port, timeout=timeout, context=self.tls)
        else:
            connection = http.client.HTTPConnection(self.address, port, timeout=timeout)
        try:
            connection.request(method, path, body, headers or {})
            response = connection.getresponse()
            return Response(response.status, response.headers, response.read())
        finally:
            connection.close()

    def client(self, **options: Any) -> Client:
        """A new session, whose connection ends with the scope."""
        client = Client(self.port, host=self.address, **options)
        self.scope.callback(client.drop)
        return client

    def wait(self, word: str = "srvr", expected: str = "Mode:", timeout: float = TIMEOUT) -> float:
        """Returns the seconds until the response to `word` contained `expected`; by default, until the server serves."""
        start = time.monotonic()
        while self.process.poll() is None and time.monotonic() - start < timeout:
            # A starting ZooKeeper may accept a connection and never respond on it.
            with contextlib.suppress(OSError):
                if expected in self.query(word, timeout=5):
                    return time.monotonic() - start
            time.sleep(0.01)
        raise RuntimeError(f"{self.argv[0]} is not ready (exit status {self.process.poll()}):\n{self.log_tail()}")

    def ready(self) -> Self:
        self.wait()
        return self

    def restart(self, timeout: float = TIMEOUT) -> float:
        """Kills the process and returns the seconds until it serves again."""
        self.stop()
        self.start()
        return self.wait(timeout=timeout)


def connect_string(servers: Sequence[Server]) -> str:
    return ",".join(f"{server.address}:{server.port}" for server in servers)


def form_ensemble(
    servers: Sequence[Server], host: str | None = None, observers: int = 0, client_ports: bool = False
) -> None:
    """Lists all servers in each one's zoo.cfg, the last ones as observers. Peers dial `host`, or else each `hostname`."""
    roles = [""] * (len(servers) - observers) + [":observer"] * observers
    members = [
        server.member(host) + role + (f";{HOST}:{server.port}" if client_ports else "")
        for server, role in zip(servers, roles, strict=True)
    ]
    for server in servers:
        server.configure(*members)


def start_all(servers: Sequence[AnyServer], argv: Argv = ()) -> list[AnyServer]:
    """Starts all before it waits for any, because members serve only with a quorum. `argv` replaces their program."""
    for server in servers:
        server.start([*argv, server.config] if argv else ())
    return [server.ready() for server in servers]


def await_leader(servers: Sequence[AnyServer], interval: float = 0.2) -> AnyServer:
    deadline = time.monotonic() + TIMEOUT
    while time.monotonic() < deadline:
        for server in servers:
            if server.leads():
                return server
        time.sleep(interval)
    raise AssertionError("no leader was elected")


@contextlib.contextmanager
def ensemble(program: Argv, size: int = 1, settings: str = "", host: str = HOST) -> Iterator[list[Server]]:
    """Servers that serve. `settings` adds zoo.cfg lines and may use {secure_port} and {admin_port}. Peers dial `host`."""
    with Scope("ensemble") as scope:
        servers = [Server(scope, "maxClientCnxns=0", program=program, myid=n + 1) for n in range(size)]
        if size > 1:
            form_ensemble(servers, host)
        for server in servers:
            server.configure(
                f"admin.enableServer={str('{admin_port}' in settings).lower()}",
                settings.format(secure_port=server.secure_port, admin_port=server.admin_port),
            )
        yield start_all(servers)
