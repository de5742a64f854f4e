"""Tests observer masters and oraclePath with real processes.

A layout has one letter per server: `o` for Oxkeeper, `j` for ZooKeeper. For observer masters, their order is follower,
follower, leader, observer.
"""

import contextlib
import signal
import time

import pytest

from harness import wire
from harness.cluster import Cluster
from harness.launcher import form_ensemble, start_all
from harness.ports import free_port

SESSION_MOVED = -118
SETTINGS = "tickTime=500\ninitLimit=60\nsyncLimit=30\nmaxSessionTimeout=600000\npreAllocSize=64"


def mixed(*layouts):
    return [pytest.param(layout, marks=[pytest.mark.full, pytest.mark.needs("zookeeper")]) for layout in layouts]


def sees(client, path):
    client.sync()
    return client.exists(path)


def configure(scope, layout, settings):
    """Each server has its own loopback address, because all followers use the same observerMasterPort."""
    servers = Cluster(scope).configure(layout, SETTINGS).servers
    for server in servers:
        server.hostname = f"127.0.0.{server.myid}"
        server.configure(settings.format(dir=server.dir))
    form_ensemble(servers, observers=len(layout[3:]))
    return servers


def start(*servers):
    start_all(servers)


def assert_fenced(old, new):
    """After a move, the old connection cannot write, and gets no misleading error."""
    stale = old.client()
    new.client(resume=stale)
    with contextlib.suppress(ConnectionError):
        assert stale.one(wire.create("/stale")) == SESSION_MOVED
    old.wait()
    assert not sees(new.client(), "/stale")


@pytest.mark.parametrize("layout", ["oooo", *mixed("jooo", "ojjo", "oooj", "ojjj")])
def test_observer_masters(scope, layout):
    first, second, leader, observer = configure(scope, layout, f"observerMasterPort={free_port()}")
    start(leader, first)
    direct = leader.client()
    direct.create("/before")
    start(observer)
    assert "zk_observer_master_id\t1\n" in observer.query("mntr")
    assert "zk_synced_observers\t0\n" in leader.query("mntr")
    client, neighbour = observer.client(), first.client()
    assert sees(client, "/before")

    sent = []
    for n, session in enumerate([client, neighbour] * 50):
        for request in (wire.create(f"/{n}"), (wire.SYNC, f"/{n}")):
            session.send([request])
            sent.append((session, session.xid))
    assert all(session.result(xid) == 0 for session, xid in sent)

    # Reads reach the leader only as relayed heartbeats.
    reader = observer.client(timeout_ms=4000)
    for _ in range(25):
        time.sleep(0.2)
        assert reader.exists("/")
    if layout[0] == "o":
        assert_fenced(first, observer)
        assert_fenced(observer, first)

    start(second)
    first.stop()
    direct.create("/during")
    observer.wait("mntr", "zk_observer_master_id\t2\n")
    client = observer.client(resume=client)
    assert sees(client, "/during")
    client.create("/after")
    assert sees(direct, "/after")


def authorise(server, text):
    (server.dir / "oracle.new").write_text(text)
    (server.dir / "oracle.new").replace(server.dir / "oracle")


@pytest.mark.parametrize("layout", ["oo", *mixed("jo", "oj")])
def test_oracle(scope, layout):
    first, second = configure(scope, layout, "oraclePath={dir}/oracle")
    authorise(first, "0\n")
    authorise(second, "0\n")
    start(first, second)
    client = second.client()
    authorise(second, "1\n")
    first.stop()
    client.create("/without-follower")
    start(first)
    assert sees(first.client(), "/without-follower")

    second.stop()
    authorise(second, "0\n")
    first.wait("srvr", "not currently serving")
    authorise(first, "yes\n")
    time.sleep(2)
    assert "not currently serving" in first.query("srvr")
    authorise(first, "1\n")
    first.wait("srvr", "Mode: leader")
    client = first.client(resume=client)
    client.create("/without-leader")
    start(second)
    assert sees(second.client(), "/without-leader")

    second.stop()
    client.create("/alone-again")
    first.freeze()
    authorise(first, "0\n")
    client.send([wire.create("/revoked")])
    first.process.send_signal(signal.SIGCONT)
    with contextlib.suppress(ConnectionError):
        assert client.result(client.xid) != 0, "committed after the oracle revoked its grant"
    first.wait("srvr", "not currently serving")
