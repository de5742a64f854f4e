"""A minimal ZooKeeper client. Unlike a library, it never pings, retries or reconnects by itself."""

import errno
import mmap
import socket
import ssl
import struct
from collections.abc import Iterable
from itertools import islice
from typing import NamedTuple

from harness.checks import TIMEOUT
from harness.ports import HOST

CREATE, DELETE, GET_DATA, SET_DATA, GET_CHILDREN, MULTI, MULTI_READ = 1, 2, 4, 5, 8, 14, 22
SET_WATCHES, GET_EPHEMERALS, GET_ALL_CHILDREN_NUMBER, CLOSE_SESSION = 101, 103, 104, -11
EXISTS = 3
SET_ACL = 7
SYNC = 9
PING = 11
CREATE2, CREATE_CONTAINER, CREATE_TTL = 15, 19, 21
AUTH, SASL = 100, 102
EVENT_XID = -1
PING_XID = -2
NO_NODE = -101
NODE_EXISTS = -110
# The client sends no pings, so it asks for the longest session that the server allows.
SESSION_MS = 3_600_000
OPEN_ACL = struct.pack(">iii5si6s", 1, 31, 5, b"world", 6, b"anyone")
# Skipped responses are read into this buffer, which holds the largest one. Untouched pages take no memory.
BUFFER = memoryview(mmap.mmap(-1, 129 << 20, flags=mmap.MAP_PRIVATE))

Field = int | str | bytes
# An opcode and its encoded body.
Operation = tuple[int, bytes]
# An opcode and its fields. Every Operation is one.
Request = tuple[Field, ...]


class SessionExpired(RuntimeError):
    """The server refused to resume the session."""


class RequestFailed(RuntimeError):
    """The response has an error code."""


class Stat(NamedTuple):
    mzxid: int
    mtime: int
    version: int


def stat(body: bytes) -> Stat:
    """Decodes the end of a response to exists, getData or setData."""
    return Stat(*struct.unpack(">8xq8xqi32x", body[-68:]))


def sized(data: bytes) -> bytes:
    return struct.pack(">i", len(data)) + data


def jute(*fields: Field) -> bytes:
    """Encodes 32-bit integers and strings. Bytes are taken as already encoded."""

    def encode(field: Field) -> bytes:
        if isinstance(field, str):
            return sized(field.encode())
        return struct.pack(">i", field) if isinstance(field, int) else field

    return b"".join(map(encode, fields))


def strings(encoded: bytes) -> list[str]:
    """Decodes consecutive strings."""
    decoded = []
    while encoded:
        end = 4 + int.from_bytes(encoded[:4], "big")
        decoded.append(encoded[4:end].decode())
        encoded = encoded[end:]
    return decoded


def operation(code: int, path: str, rest: bytes = b"") -> Operation:
    return code, sized(path.encode()) + rest


def acl(*entries: tuple[int, str, str]) -> bytes:
    """Each entry has permissions, a scheme and an ID."""
    return jute(len(entries), *(jute(*entry) for entry in entries))


def auth(scheme: str, credential: str) -> Operation:
    return AUTH, jute(0, scheme, credential)


def create(path: str, data: bytes = b"", ephemeral: bool = False, acl: bytes = OPEN_ACL, flags: int = 0) -> Operation:
    return operation(CREATE, path, sized(data) + acl + struct.pack(">i", flags | ephemeral))


def delete(path: str) -> Operation:
    return operation(DELETE, path, struct.pack(">i", -1))


def get_data(path: str) -> Operation:
    return operation(GET_DATA, path, b"\0")


def set_data(path: str, data: bytes) -> Operation:
    return operation(SET_DATA, path, sized(data) + struct.pack(">i", -1))


def get_children(path: str) -> Operation:
    return operation(GET_CHILDREN, path, b"\0")


def multi(code: int, operations: Iterable[Operation]) -> Operation:
    parts = b"".join(struct.pack(">i?i", kind, False, -1) + body for kind, body in operations)
    return code, parts + struct.pack(">i?i", -1, True, -1)


def set_watches(paths: list[str], exist: bool) -> Operation:
    """Data watches on existing nodes, or watches on missing ones. The zxid is so high that none fires at once."""
    watches, none = struct.pack(">i", len(paths)) + b"".join(sized(path.encode()) for path in paths), bytes(4)
    return SET_WATCHES, struct.pack(">q", 1 << 62) + (none + watches if exist else watches + none) + none


def frame(request: Operation) -> bytes:
    code, body = request
    return struct.pack(">iii", len(body) + 8, 1, code) + body


class Client:
    """One session. `resume` takes over another client's session and leaves its connection open."""

    def __init__(
        self,
        port: int,
        wait: bool = True,
        *,
        host: str = HOST,
        source: str | None = None,
        resume: "Client | None" = None,
        timeout_ms: int = SESSION_MS,
        tls: ssl.SSLContext | None = None,
    ) -> None:
        self.port = port
        self.host = host
        self.source = source
        self.timeout_ms = timeout_ms
        self.tls = tls

        self.session: int = resume.session if resume else 0
        self.password: bytes = resume.password if resume else bytes(16)
        # The old connection may still send requests.
        self.xid: int = resume.xid + 1000 if resume else 0
        self.pings = 0

        self.connect()
        if wait:
            self.await_session()

    def connect(self) -> None:
        """Requests the session without waiting for the response."""
        self.socket = socket.socket()
        self.socket.settimeout(TIMEOUT)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, True)
        if self.source:
            self.socket.bind((self.source, 0))
        if self.tls:
            self.socket = self.tls.wrap_socket(self.socket, server_hostname=self.host)

        self.input = self.socket.makefile("rb")
        self.socket.connect((self.host, self.port))
        self.send_frame(struct.pack(">iqiqi16s?", 0, 0, self.timeout_ms, self.session, 16, self.password, False))

    def await_session(self) -> None:
        session, password = struct.unpack_from(">8xq4x16s", self.read_frame())
        if session == 0:
            raise SessionExpired(f"the session on port {self.port} has expired")

        self.session = session
        self.password = password

    def drop(self) -> None:
        """Closes the connection and leaves the session open."""
        self.input.close()
        self.socket.close()

    def shut_down(self, how: int = socket.SHUT_WR) -> None:
        """Wakes the threads that are blocked on the socket, unless a reset by the server already has."""
        try:
            self.socket.shutdown(how)
        except OSError as error:
            if error.errno != errno.ENOTCONN:
                raise

    def disconnect(self) -> None:
        """Like `drop`, but with a reset. That leaves no port in TIME_WAIT, which repeated reconnects would exhaust."""
        if not self.input.closed:
            self.socket.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        self.drop()

    def close(self) -> None:
        self.call((CLOSE_SESSION, b""))
        self.disconnect()

    # Frames

    def read(self, size: int) -> bytes:
        data = self.input.read(size)
        self.check_length(len(data), size)
        return data

    def check_length(self, received: int, expected: int) -> None:
        if received < expected:
            raise ConnectionError(f"the server on port {self.port} closed the connection")

    def read_frame(self) -> bytes:
        return self.read(int.from_bytes(self.read(4), "big"))

    def send_frame(self, *fields: Field) -> None:
        self.socket.sendall(sized(jute(*fields)))

    def exchange(self, *fields: Field) -> bytes:
        self.send_frame(*fields)
        return self.read_frame()

    # Requests that may fail. These return error codes.

    def send(self, requests: Iterable[Request]) -> int:
        """Returns the number of requests. `xid` is then that of the last one."""
        frames = [sized(jute(xid, *request)) for xid, request in enumerate(requests, self.xid + 1)]
        self.xid += len(frames)
        self.socket.sendall(b"".join(frames))
        return len(frames)

    def result(self, expected_xid: int | None = None) -> int:
        """Skips watch events and counts ping responses."""
        while True:
            xid, error = struct.unpack_from(">i8xi", self.read_frame())
            if xid == PING_XID:
                self.pings += 1
            elif xid != EVENT_XID:
                assert expected_xid in (None, xid), f"response {xid} overtook {expected_xid}"
                return int(error)

    def run(self, requests: Iterable[Request]) -> list[int]:
        return [self.result() for _ in range(self.send(requests))]

    def one(self, request: Request) -> int:
        return self.run([request])[0]

    # Requests that must succeed

    def check_error(self, error: int) -> None:
        if error:
            raise RequestFailed(f"a request to port {self.port} failed with error {error}")

    def call(self, request: Operation) -> bytes:
        """Returns the body of the response."""
        self.socket.sendall(frame(request))
        response = self.read_frame()
        self.check_error(struct.unpack_from(">i", response, 12)[0])
        return response[16:]

    def skip_response(self, at_least: int = 0) -> None:
        """Allocates nothing for the body, which must have `at_least` bytes."""
        length, error = struct.unpack(">i12xi", self.read(20))
        size = length - 16
        self.check_length(self.input.readinto(BUFFER[:size]), size)

        self.check_error(error)
        if size < at_least:
            raise RuntimeError(f"port {self.port} responded with {size} bytes instead of {at_least}")

    def pipeline(self, requests: Iterable[Operation]) -> None:
        """Discards the responses."""
        remaining = iter(requests)
        while batch := list(islice(remaining, 1000)):
            self.socket.sendall(b"".join(map(frame, batch)))
            for _ in batch:
                self.skip_response()

    def create(self, path: str, data: str = "", ephemeral: bool = False) -> None:
        self.check_error(self.one(create(path, data.encode(), ephemeral)))

    def exists(self, path: str, watch: bool = False) -> bool:
        error = self.one((EXISTS, path, bytes([watch])))
        if error == NO_NODE:
            return False

        self.check_error(error)
        return True

    def children(self, path: str) -> list[str]:
        return sorted(strings(self.call(get_children(path))[4:]))

    def sync(self) -> None:
        self.check_error(self.one((SYNC, "/")))

    def protect_root(self, *entries: tuple[int, str, str]) -> None:
        self.check_error(self.one((SET_ACL, "/", acl(*entries), -1)))
