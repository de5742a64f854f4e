"""Servers with an AdminServer, and requests to it."""

import base64
import hashlib
import socket
from typing import Any, Self

from harness import launcher
from harness.checks import TIMEOUT, note_metric, wait
from harness.environment import OXKEEPER, ZOOKEEPER
from harness.launcher import QUICK_JVM, Argv, Response, Scope
from harness.ports import HOST

ROOT = {"Authorization": "digest root:secret"}
PROMETHEUS = f"metricsProvider.className=PrometheusMetricsProvider\nmetricsProvider.httpHost={HOST}"


class Server(launcher.Server):
    def __init__(self, scope: Scope, *lines: str, program: Argv = OXKEEPER, myid: int = 1) -> None:
        defaults = "admin.rateLimiterIntervalInMS=0\ninitLimit=30\nsyncLimit=15\nmaxSessionTimeout=600000\npreAllocSize=64"
        super().__init__(scope, defaults, *lines, program=program, myid=myid, data=".")
        self.files = self.data / "version-2"

    def start(self, argv: Argv = (), **variables: str) -> Self:
        """Starts with the current `lines` and an empty log, so that `logs` sees only this run."""
        if not argv:
            self.configure()
        flags = QUICK_JVM if self.program == ZOOKEEPER else ""
        self.variables = {"JAVA_TOOL_OPTIONS": "", "SERVER_JVMFLAGS": flags} | variables
        self.log.unlink(missing_ok=True)
        return super().start(argv)

    def ready(self) -> Self:
        wait("a serving server", lambda: self.command("ruok").json["error"] is None)
        return self

    def await_transaction(self, path: str) -> None:
        """Waits until this server has logged a write to `path`. A response shows only that a quorum has."""
        wait(
            f"{path} in the transaction log",
            lambda: any(path.encode() in log.read_bytes() for log in self.files.glob("log.*")),
        )

    def command(self, name: str, *arguments: Any, **options: Any) -> Response:
        return self.request(f"/commands/{name}", *arguments, **options)

    def snapshot(self) -> bytes:
        return self.command("snapshot", ROOT).expect(200).body

    def restore(self, snapshot: bytes) -> Response:
        return self.command("restore", ROOT, "POST", snapshot)

    def metric(self, name: str) -> Any:
        value = self.command("monitor").json[name]
        if self.program == OXKEEPER and isinstance(value, int):
            note_metric(name, value)
        return value

    def connect(self) -> socket.socket:
        return self.scope.enter_context(socket.create_connection((HOST, self.admin_port), TIMEOUT))

    def raw(self, request: bytes, half_close: bool = False) -> Response:
        connection = self.connect()
        connection.sendall(request)
        if half_close:
            connection.shutdown(socket.SHUT_WR)
        head, _, body = connection.makefile("rb").read().partition(b"\r\n\r\n")
        return Response(int(head.split()[1]), head, body)


def ensemble(scope: Scope, voters: int, *lines: str, observers: int = 0, program: Argv = OXKEEPER) -> list[Server]:
    servers = [Server(scope, *lines, program=program, myid=n + 1) for n in range(voters + observers)]
    launcher.form_ensemble(servers, observers=observers, client_ports=True)
    return servers


def digest(user: str) -> str:
    return f"{user}:{base64.b64encode(hashlib.sha1(f'{user}:secret'.encode()).digest()).decode()}"
