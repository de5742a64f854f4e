"""Servers with an AdminServer, and minimal HTTP and ZooKeeper clients."""

import base64
import collections
import hashlib
import http.client
import importlib
import json
import os
import pathlib
import signal
import socket
import struct
import subprocess
import sys
import time
import traceback

sys.path.append(str(pathlib.Path(__file__).resolve().parents[2] / "bench"))
import launcher
from launcher import HOST, QUICK_JVM

BINARY = os.path.abspath(os.environ["OXKEEPER_BIN"])
OXKEEPER, ZOOKEEPER = [BINARY, "server"], launcher.command("3.9.5")
TIMEOUT = 90
ROOT = {"Authorization": "digest root:secret"}
Scope, free_port = launcher.Scope, launcher.free_port


def run_test(name, test):
    with Scope("admin") as scope:
        try:
            test(scope)
        except Exception as error:  # noqa: BLE001 - any error fails the test
            print(f"FAIL {name}: {error}", flush=True)
            traceback.print_tb(error.__traceback__)
            scope.print_logs()
            return False
    print(f"ok {name}", flush=True)
    return True


def run_tests(suite, modules, lacks=lambda module, name: None):
    """Runs the tests whose names contain a word of the command line, and exits."""
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    results = []
    for module in modules.split():
        for function, test in vars(importlib.import_module(f"test_{module}")).items():
            name = f"{suite} {module}: {function.removeprefix('test_')}"
            if not function.startswith("test_") or not any(word in name for word in sys.argv[1:] or [""]):
                continue
            if missing := lacks(module, name):
                print(f"skip {name}: needs {missing}")
            else:
                results.append(run_test(name, test))
    sys.exit(0 if all(results) else 1)


def wait(what, check):
    deadline = time.monotonic() + TIMEOUT
    while time.monotonic() < deadline:
        try:
            if check():
                return
        except (OSError, http.client.HTTPException):
            pass
        time.sleep(0.05)
    raise AssertionError(f"timed out waiting for {what}")


def equal(actual, expected):
    assert actual == expected, f"expected {expected!r}, got {actual!r}"


class Response(collections.namedtuple("Response", "status headers body")):
    @property
    def json(self):
        return json.loads(self.body)

    def expect(self, status, text=""):
        assert self.status == status and text.encode() in self.body, f"{self.status} {self.body[:300]}"
        return self


class Server(launcher.Server):
    def __init__(self, scope, *lines, program=OXKEEPER, myid=1):
        defaults = "admin.rateLimiterIntervalInMS=0\ninitLimit=30\nsyncLimit=15\nmaxSessionTimeout=600000\npreAllocSize=64"
        super().__init__(scope, defaults, *lines, program=program, myid=myid, data=".")
        self.files, self.tls = self.data / "version-2", None

    def start(self, argv=(), **variables):
        """Starts with the current `lines` and an empty log, so that `logs` sees only this run."""
        if not argv:
            self.configure()
        flags = QUICK_JVM if self.program == ZOOKEEPER else ""
        self.variables = {"JAVA_TOOL_OPTIONS": "", "SERVER_JVMFLAGS": flags} | variables
        self.log.unlink(missing_ok=True)
        super().start(argv)
        return self

    def ready(self):
        wait("a serving server", lambda: self.command("ruok").json["error"] is None)
        return self

    def logs(self, text):
        wait(f"{text!r} in the log", lambda: text in self.log.read_text())

    def request(self, path, headers=None, method="GET", body=None, port=None):
        if self.tls:
            connection = http.client.HTTPSConnection(HOST, port or self.admin_port, timeout=TIMEOUT, context=self.tls)
        else:
            connection = http.client.HTTPConnection(HOST, port or self.admin_port, timeout=TIMEOUT)
        try:
            connection.request(method, path, body, headers or {})
            response = connection.getresponse()
            return Response(response.status, response.headers, response.read())
        finally:
            connection.close()

    def command(self, name, *arguments, **options):
        return self.request(f"/commands/{name}", *arguments, **options)

    def snapshot(self):
        return self.command("snapshot", ROOT).expect(200).body

    def restore(self, snapshot):
        return self.command("restore", ROOT, "POST", snapshot)

    def metric(self, name):
        return self.command("monitor").json[name]

    def connect(self, port=None):
        return self.scope.enter_context(socket.create_connection((HOST, port or self.admin_port), TIMEOUT))

    def raw(self, request, half_close=False):
        connection = self.connect()
        connection.sendall(request)
        if half_close:
            connection.shutdown(socket.SHUT_WR)
        head, _, body = connection.makefile("rb").read().partition(b"\r\n\r\n")
        return Response(int(head.split()[1]), head, body)

    def client(self, *session_and_password):
        return Client(self.connect(self.port), *session_and_password)


def ensemble(scope, voters, *lines, observers=0, program=OXKEEPER):
    roles = ["participant"] * voters + ["observer"] * observers
    servers = [Server(scope, *lines, program=program, myid=n) for n in range(1, len(roles) + 1)]
    members = [f"{server.member()}:{role};{HOST}:{server.port}" for server, role in zip(servers, roles, strict=True)]
    for server in servers:
        server.lines += members
    return servers


def start_all(servers):
    return [server.ready() for server in [server.start() for server in servers]]


def certificate(scope, name):
    """A PEM file with a key and its self-signed certificate."""
    command = f"""openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout - -days 2
        -subj /CN={name} -addext subjectAltName=IP:{HOST}"""
    path = scope.dir / f"{name}.pem"
    path.write_bytes(subprocess.run(command.split(), check=True, capture_output=True).stdout)
    return path


def stores(path, prefix="ssl.quorum"):
    return f"{prefix}.keyStore.location={path}\n{prefix}.trustStore.location={path}"


def digest(user):
    return f"{user}:{base64.b64encode(hashlib.sha1(f'{user}:secret'.encode()).digest()).decode()}"


def jute(*fields):
    def encode(field):
        if isinstance(field, str):
            return encode(len(field.encode())) + field.encode()
        return struct.pack(">i", field) if isinstance(field, int) else field

    return b"".join(map(encode, fields))


class Client:
    """Sends no pings, so that packet counts are the same in every run."""

    def __init__(self, connection, session=0, password=bytes(16)):
        self.connection, self.input, self.xid = connection, connection.makefile("rb"), 0
        response = self.exchange(0, bytes(8), 600000, struct.pack(">q", session), 16, password, b"\0")
        self.session, self.password = struct.unpack_from(">q4x16s", response, 8)

    def exchange(self, *fields):
        frame = jute(*fields)
        self.connection.sendall(jute(len(frame), frame))
        return self.input.read(*struct.unpack(">i", self.input.read(4)))

    def call(self, opcode, *fields):
        self.xid += 1
        return struct.unpack_from(">i", self.exchange(self.xid, opcode, *fields), 12)[0]

    def create(self, path, data="", ephemeral=False):
        equal(self.call(1, path, data, 1, 31, "world", "anyone", int(ephemeral)), 0)

    def exists(self, path, watch=False):
        return self.call(3, path, bytes([watch])) == 0

    def protect_root(self, *acl):
        equal(self.call(7, "/", len(acl), *[field for entry in acl for field in entry], -1), 0)
