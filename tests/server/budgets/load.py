"""A pipelining client, and the load that the tests put on servers."""

import concurrent.futures
import contextlib
import itertools
import socket
import struct

from harness import HOST, TIMEOUT, Client, ensemble, jute, start_all, wait

REFUSED, QUOTA_EXCEEDED = -119, -125
MIB = 1 << 20
OPEN = (1, 31, "world", "anyone")
PING_XID, EVENT_XID = -2, -1


def create(path, size=0, acl=OPEN, flags=0):
    return 1, path, size, bytes(size), *acl, flags


def put(path, size):
    return 5, path, size, bytes(size), -1


def get(path):
    return 4, path, b"\0"


def watch(path):
    return 3, path, b"\1"


def delete(path):
    return 2, path, -1


def multi(*parts):
    return 14, *[field for op, *body in parts for field in (op, b"\0", -1, *body)], -1, b"\1", -1


class Pipeline(Client):
    def __init__(self, server, source=HOST, resume=None, timeout_ms=600000):
        self.connection = server.scope.enter_context(socket.create_connection((HOST, server.port), TIMEOUT, (source, 0)))
        self.connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.input, self.xid, self.pings = self.connection.makefile("rb"), 0, 0
        session, password = (resume.session, resume.password) if resume else (0, bytes(16))
        self.send_frame(0, bytes(8), timeout_ms, struct.pack(">q", session), 16, password, b"\0")
        self.session, self.password = struct.unpack_from(">q4x16s", self.receive(), 8)

    def send_frame(self, *fields):
        frame = jute(*fields)
        self.connection.sendall(jute(len(frame), frame))

    def receive(self):
        if len(length := self.input.read(4)) < 4:
            raise ConnectionResetError
        return self.input.read(*struct.unpack(">i", length))

    def send(self, requests):
        frames = [jute(1, *request) for request in requests]
        self.connection.sendall(b"".join(jute(len(frame), frame) for frame in frames))
        return len(frames)

    def result(self):
        while True:
            xid, error = struct.unpack_from(">i8xi", self.receive())
            self.pings += xid == PING_XID
            if xid not in (PING_XID, EVENT_XID):
                return error

    def run(self, requests):
        """The error codes."""
        return [self.result() for _ in range(self.send(requests))]

    def one(self, request):
        return self.run([request])[0]

    def until_refused(self, request_of, batch, code=REFUSED):
        """Returns the number of the first request that was refused."""
        for start in itertools.count(0, batch):
            assert start < 5_000_000, "nothing was refused"
            errors = self.run(map(request_of, range(start, start + batch)))
            if code in errors:
                return start + errors.index(code)

    def is_closed(self):
        try:
            self.one(get("/"))
        except ConnectionError:
            return True
        return False

    def drop(self):
        self.input.close()
        self.connection.close()


def trio(scope, *lines):
    """The leader is first."""
    return by_role(start_all(ensemble(scope, 3, *lines)))


def by_role(servers):
    wait("a leader", lambda: any("Mode: leader" in server.query("srvr") for server in servers))
    return sorted(servers, key=lambda server: "Mode: leader" not in server.query("srvr"))


def in_parallel(work, items):
    with concurrent.futures.ThreadPoolExecutor(len(items)) as pool:
        return list(pool.map(work, items))


def ignoring_close():
    return contextlib.suppress(ConnectionError)
