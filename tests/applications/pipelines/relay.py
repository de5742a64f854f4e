"""Records on which connection, and in which order, a client sends its requests.

The libraries do not reveal that: they queue requests across a reconnect, and Go's calls race with each other.
"""

import contextlib
import itertools
import queue
import socket
import struct
import threading
from dataclasses import dataclass, field

from harness import wire
from harness.ports import HOST
from harness.relay import in_background, listen, shut_down

SET_WATCHES2 = 105
OPS = {wire.CREATE: "create", wire.CREATE2: "create", wire.SET_DATA: "set", wire.DELETE: "delete", wire.GET_DATA: "get"}


@dataclass
class Connection:
    server: object
    # The operation and the path of each request.
    requests: list = field(default_factory=list)
    set_watches_packets: int = 0
    may_respond: threading.Event = field(default_factory=threading.Event)

    def record(self, frame):
        (opcode,) = struct.unpack_from(">i", frame, 8)
        if opcode in (wire.SET_WATCHES, SET_WATCHES2):
            self.set_watches_packets += 1
            self.may_respond.set()
        elif opcode in OPS:
            (length,) = struct.unpack_from(">i", frame, 12)
            is_watch = opcode == wire.GET_DATA and frame[-1]
            self.requests.append(("watch" if is_watch else OPS[opcode], frame[16 : 16 + length].decode()))


def resumes_session(handshake):
    return struct.unpack_from(">q", handshake, 20) != (0,)


class Relay:
    """Passes each connection to the next running member. While `is_open` is clear, requests wait here.

    With `awaits_watches`, the responses after a reconnect wait until the client has sent its first setWatches. Go's
    library reads responses while it builds those packets, and puts their newer zxid into the remaining ones. It then
    misses events on any server, ZooKeeper included. It has built all packets by the time that it sends one.
    """

    def __init__(self, scope, servers, awaits_watches):
        self.awaits_watches = awaits_watches
        self.servers = itertools.cycle(servers)
        self.connections = []
        self.is_open = threading.Event()
        self.is_open.set()
        scope.callback(self.is_open.set)

        self.address = f"{HOST}:{listen(scope, self.serve)}"

    def serve(self, client):
        self.is_open.wait()
        server = next(self.servers)
        if server.process.poll() is not None:
            server = next(self.servers)

        with client, socket.create_connection((HOST, server.port)) as member:
            for end in client, member:
                end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, True)

            connection = Connection(server)
            self.connections.append(connection)

            frames = queue.SimpleQueue()
            in_background(self.forward_requests, frames, member)
            in_background(self.forward_responses, member, client, connection)

            try:
                self.read_requests(client, connection, frames)
            finally:
                frames.put(None)
                connection.may_respond.set()
                shut_down(member)

    def read_requests(self, client, connection, frames):
        with client.makefile("rb") as stream:
            for n in itertools.count():
                header = stream.read(4)
                length = int.from_bytes(header, "big")
                frame = header + stream.read(length)
                if len(frame) < 4 + length:
                    return

                # The first frame is the handshake.
                if n > 0:
                    connection.record(frame)
                elif not (self.awaits_watches and resumes_session(frame)):
                    connection.may_respond.set()
                frames.put(frame)

    def forward_requests(self, frames, member):
        while frame := frames.get():
            self.is_open.wait()
            member.sendall(frame)

    def forward_responses(self, member, client, connection):
        with contextlib.suppress(OSError):
            # The response to the handshake.
            header = member.recv(4, socket.MSG_WAITALL)
            client.sendall(header + member.recv(int.from_bytes(header, "big"), socket.MSG_WAITALL))

            while data := member.recv(1 << 16):
                connection.may_respond.wait()
                client.sendall(data)
        shut_down(client, socket.SHUT_WR)
