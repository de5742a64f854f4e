#!/usr/bin/env python3
"""Tests observer masters and oraclePath with real processes.

    OXKEEPER_BIN=target/release/oxkeeper tests/modes/run [LAYOUT...]

A layout has one letter per server: `o` for Oxkeeper, `j` for ZooKeeper. Two servers test the oracle. Four test observer masters,
in the order follower, follower, leader, observer. TEST_FULL=yes adds mixed layouts to the default ones.
"""

import contextlib
import os
import signal
import socket
import struct
import sys
import time
import traceback
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[2] / "bench"))
from launcher import QUICK_JVM, Scope, Server, command, free_port, start_all

CREATE, EXISTS, SYNC = 1, 3, 9
NO_NODE, SESSION_MOVED = -101, -118


def string(text):
    return struct.pack(">i", len(text)) + text.encode()


class Session:
    """A connection that never reconnects by itself, so a test can move its session and keep the old socket."""

    def __init__(self, server, resume=None, timeout_ms=60000):
        self.socket = socket.create_connection(("127.0.0.1", server.port), 60)
        self.stream = self.socket.makefile("rb")
        self.xid = resume.xid + 1000 if resume else 0
        credentials = resume.credentials if resume else struct.pack(">qi16x", 0, 16)
        self.write(struct.pack(">iqi", 0, 0, timeout_ms) + credentials)
        self.credentials = self.read()[8:36]
        assert any(self.credentials[:8]), "the session has expired"

    def write(self, body):
        self.socket.sendall(struct.pack(">i", len(body)) + body)

    def read(self):
        if not (length := self.stream.read(4)):
            raise ConnectionResetError
        return self.stream.read(int.from_bytes(length, "big"))

    def send(self, op, path):
        acl = struct.pack(">ii", 1, 31) + string("world") + string("anyone")
        rest = {CREATE: string("") + acl + bytes(4), EXISTS: b"\0", SYNC: b""}[op]
        self.xid += 1
        self.write(struct.pack(">ii", self.xid, op) + string(path) + rest)
        return self.xid

    def error(self, xid):
        got, _, error = struct.unpack_from(">iqi", self.read())
        assert got == xid, f"response {got} overtook {xid}"
        return error

    def call(self, op, path):
        return self.error(self.send(op, path))

    def sees(self, path):
        assert self.call(SYNC, "/") == 0
        return {0: True, NO_NODE: False}[self.call(EXISTS, path)]


def configure(layout, servers, settings):
    """Each server has its own loopback address, because all followers use the same observerMasterPort."""
    members = [server.member(f"127.0.0.{server.myid}") + ":observer" * (server.myid == 4) for server in servers]
    for kind, server in zip(layout, servers, strict=True):
        server.program = command("3.9.5" if kind == "j" else os.environ["OXKEEPER_BIN"])
        server.configure(
            "tickTime=500\ninitLimit=60\nsyncLimit=30\nmaxSessionTimeout=60000\npreAllocSize=64\nadmin.enableServer=false",
            settings.format(dir=server.dir),
            *members,
        )


def start(*servers):
    start_all(servers)


def assert_fenced(old, new):
    """After a move, the old connection cannot write, and gets no misleading error."""
    stale = Session(old)
    Session(new, resume=stale)
    with contextlib.suppress(ConnectionError):
        assert stale.call(CREATE, "/stale") == SESSION_MOVED
    old.wait()
    assert not Session(new).sees("/stale")


def test_observer_masters(layout, servers):
    first, second, leader, observer = servers
    configure(layout, servers, f"observerMasterPort={free_port()}")
    start(leader, first)
    direct = Session(leader)
    assert direct.call(CREATE, "/before") == 0
    start(observer)
    assert "zk_observer_master_id\t1\n" in observer.query("mntr")
    assert "zk_synced_observers\t0\n" in leader.query("mntr")
    client, neighbour = Session(observer), Session(first)
    assert client.sees("/before")
    requests = [(s, op, f"/{n}-{id(s)}") for n in range(50) for s in (client, neighbour) for op in (CREATE, SYNC)]
    sent = [(session, session.send(op, path)) for session, op, path in requests]
    assert all(session.error(xid) == 0 for session, xid in sent)

    # Reads reach the leader only as relayed heartbeats.
    reader = Session(observer, timeout_ms=4000)
    for _ in range(25):
        time.sleep(0.2)
        assert reader.call(EXISTS, "/") == 0
    if layout[0] == "o":
        assert_fenced(first, observer)
        assert_fenced(observer, first)

    start(second)
    first.stop()
    assert direct.call(CREATE, "/during") == 0
    observer.wait("mntr", "zk_observer_master_id\t2\n")
    client = Session(observer, resume=client)
    assert client.sees("/during")
    assert client.call(CREATE, "/after") == 0
    assert direct.sees("/after")


def authorise(server, text):
    (server.dir / "oracle.new").write_text(text)
    (server.dir / "oracle.new").replace(server.dir / "oracle")


def test_oracle(layout, servers):
    first, second = servers
    configure(layout, servers, "oraclePath={dir}/oracle")
    authorise(first, "0\n")
    authorise(second, "0\n")
    start(first, second)
    client = Session(second)
    authorise(second, "1\n")
    first.stop()
    assert client.call(CREATE, "/without-follower") == 0
    start(first)
    assert Session(first).sees("/without-follower")

    second.stop()
    authorise(second, "0\n")
    first.wait("srvr", "not currently serving")
    authorise(first, "yes\n")
    time.sleep(2)
    assert "not currently serving" in first.query("srvr")
    authorise(first, "1\n")
    first.wait("srvr", "Mode: leader")
    client = Session(first, resume=client)
    assert client.call(CREATE, "/without-leader") == 0
    start(second)
    assert Session(second).sees("/without-leader")

    second.stop()
    assert client.call(CREATE, "/alone-again") == 0
    first.freeze()
    authorise(first, "0\n")
    xid = client.send(CREATE, "/revoked")
    first.process.send_signal(signal.SIGCONT)
    with contextlib.suppress(ConnectionError):
        assert client.error(xid) != 0, "committed after the oracle revoked its grant"
    first.wait("srvr", "not currently serving")


def passes(layout):
    scenario = test_oracle if len(layout) == 2 else test_observer_masters
    name = scenario.__name__.removeprefix("test_")
    with Scope("modes") as scope:
        servers = [Server(scope, myid=n + 1) for n in range(len(layout))]
        try:
            scenario(layout, servers)
        except (AssertionError, OSError, RuntimeError) as error:
            traceback.print_exc()
            scope.print_logs()
            print(f"FAIL {name} {layout}: {error!r}", flush=True)
            return False
    print(f"ok {name} {layout}", flush=True)
    return True


if __name__ == "__main__":
    os.environ["SERVER_JVMFLAGS"] = QUICK_JVM
    mixed = ["jooo", "ojjo", "oooj", "ojjj", "jo", "oj"] if os.environ.get("TEST_FULL") == "yes" else []
    results = [passes(layout) for layout in sys.argv[1:] or ["oooo", "oo", *mixed]]
    sys.exit(not all(results))
