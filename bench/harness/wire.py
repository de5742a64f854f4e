"""A minimal ZooKeeper client for benchmarks. It sends encoded frames and checks responses without decoding them."""

import mmap
import socket
import struct
from collections.abc import Iterable
from itertools import islice

from launcher import HOST, TIMEOUT

CREATE, DELETE, GET_DATA, SET_DATA, GET_CHILDREN, MULTI, MULTI_READ = 1, 2, 4, 5, 8, 14, 22
SET_WATCHES, GET_EPHEMERALS, GET_ALL_CHILDREN_NUMBER, CLOSE_SESSION = 101, 103, 104, -11
# The client sends no pings, so it asks for the longest session that the server allows.
SESSION_MS = 3_600_000
NEW_SESSION = struct.pack(">qi16x", 0, 16)
OPEN_ACL = struct.pack(">iii5si6s", 1, 31, 5, b"world", 6, b"anyone")
# Every response is read into this buffer, which holds the largest one. Untouched pages take no memory.
BUFFER = memoryview(mmap.mmap(-1, 129 << 20, flags=mmap.MAP_PRIVATE))

Operation = tuple[int, bytes]


def sized(data: bytes) -> bytes:
    return struct.pack(">i", len(data)) + data


def operation(code: int, path: str, rest: bytes = b"") -> Operation:
    return code, sized(path.encode()) + rest


def create(path: str, data: bytes = b"", ephemeral: bool = False) -> Operation:
    return operation(CREATE, path, sized(data) + OPEN_ACL + struct.pack(">i", ephemeral))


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
    """One session. Returned views are valid until the next read by any client of this process."""

    def __init__(self, port: int, wait: bool = True) -> None:
        self.port, self.session = port, NEW_SESSION
        self.connect()
        if wait:
            self.await_session()

    def connect(self) -> None:
        """Requests the session without waiting for the response."""
        self.socket = socket.socket()
        self.socket.settimeout(TIMEOUT)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, True)
        # A reset leaves no port in TIME_WAIT, which repeated reconnects would exhaust.
        self.socket.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        self.input = self.socket.makefile("rb")
        self.socket.connect((HOST, self.port))
        self.socket.sendall(sized(struct.pack(">iqi", 0, 0, SESSION_MS) + self.session))

    def await_session(self) -> None:
        response = self.read_frame()
        if response[4:8] == bytes(4):
            raise RuntimeError(f"the session on port {self.port} has expired")
        self.session = bytes(response[8:36])

    def disconnect(self) -> None:
        """Leaves the session open."""
        self.input.close()
        self.socket.close()

    def close(self) -> None:
        self.call((CLOSE_SESSION, b""))
        self.disconnect()

    def read(self, size: int) -> memoryview:
        view = BUFFER[:size]
        if self.input.readinto(view) < size:
            raise ConnectionError(f"the server on port {self.port} closed the connection")
        return view

    def read_frame(self) -> memoryview:
        return self.read(int.from_bytes(self.read(4), "big"))

    def receive(self, at_least: int = 0) -> memoryview:
        """The body of the next response, which must report success and have `at_least` bytes."""
        response = self.read_frame()
        if error := struct.unpack_from(">i", response, 12)[0]:
            raise RuntimeError(f"a request to port {self.port} failed with error {error}")
        if len(response) - 16 < at_least:
            raise RuntimeError(f"port {self.port} responded with {len(response) - 16} bytes instead of {at_least}")
        return response[16:]

    def call(self, request: Operation) -> memoryview:
        self.socket.sendall(frame(request))
        return self.receive()

    def pipeline(self, requests: Iterable[Operation]) -> None:
        """For requests with small responses."""
        remaining = iter(requests)
        while batch := list(islice(remaining, 1000)):
            self.socket.sendall(b"".join(map(frame, batch)))
            for _ in batch:
                self.receive()
