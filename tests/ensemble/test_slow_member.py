"""A member that the quorum does not need slows no writer, serves no old data, and catches up by itself.

No check depends on a rate: the slow member simply cannot have received what the others have committed.
"""

import contextlib
import os
import re
import time
from pathlib import Path

import pytest

from harness import wire
from harness.checks import equal, is_refused, wait
from harness.cluster import Cluster

pytestmark = pytest.mark.needs("network")

MIB = 1 << 20
# A syncLimit of 3 s.
SETTINGS = "tickTime=500", "syncLimit=6", "initLimit=120", "maxSessionTimeout=600000", "forceSync=no"
LIMIT_MIB = 96
LINK_RATE = 500_000
VALUE = os.urandom(100_000)


@pytest.fixture
def cluster(scope):
    """Without ZooKeeper as the leader, which runs out of heap here."""
    return Cluster(scope)


def start(cluster, *settings, **options):
    servers = cluster.configure("ooo", *SETTINGS, *settings, own_hosts=True, memory_limit_mib=LIMIT_MIB, **options).start()
    writer = servers[2].client(timeout_ms=600_000)
    writer.create("/value")
    return servers, writer


def write(writer, mebibytes):
    for _ in range(mebibytes):
        writer.pipeline([wire.set_data("/value", VALUE)] * (MIB // len(VALUE)))


def snapshots_sent(leader):
    return leader.log.read_text().count("sent a snapshot")


def check_caught_up(server, writer):
    writer.call(wire.set_data("/value", b"last"))
    expected = writer.call(wire.get_data("/value"))

    def has_last_write():
        with contextlib.suppress(wire.RequestFailed):
            return server.client().call(wire.get_data("/value")) == expected

    wait("the slow member to catch up", has_last_write)


def write_until(writer, what, condition):
    wait(what, lambda: write(writer, 1) or condition())


@pytest.mark.parametrize("observers", [0, 1], ids=["follower", "observer"])
def test_a_lagging_member_sends_its_clients_away_and_gets_one_snapshot(cluster, observers):
    # The leader replaces a backlog that has not grown for half of syncLimit. The checks must finish before that.
    servers, writer = start(cluster, "syncLimit=16", observers=observers)
    leader, slow = servers[2], servers[3 if observers else 0]
    reader = slow.client(timeout_ms=600_000)
    before = snapshots_sent(leader)

    with cluster.slow_member(slow, link_rate=LINK_RATE):
        # Its link would need six minutes for this.
        write(writer, 2 * LIMIT_MIB)
        write_until(writer, "the member to stop serving", lambda: not slow.mode())

        slow.logs("more than syncLimit behind the leader")
        assert "caught up with the leader" in slow.query("srvr")
        wait("its client to be closed", lambda: is_refused(lambda: reader.exists("/")))
        assert is_refused(slow.client)
        assert leader.peak_mib() < LIMIT_MIB

        check_caught_up(slow, writer)
        equal(snapshots_sent(leader), before + 1)


@pytest.mark.parametrize("lags", [False, True], ids=["prompt", "lagging"])
def test_a_member_is_not_ready_before_it_has_the_writes_that_followed_its_snapshot(cluster, lags):
    (slow, _, leader), writer = start(cluster, f"syncLimit={6 if lags else 600}")
    slow.stop()
    writer.pipeline([wire.create(f"/node-{n}", VALUE) for n in range(30)])
    write(writer, 20)
    before, received = snapshots_sent(leader), slow.log.read_text().count("Getting a snapshot")

    slow.host.limit_download([leader.host], 20_000)
    slow.start()
    wait("the snapshot", lambda: slow.log.read_text().count("Getting a snapshot") > received)
    # The leader's first grants then precede the writes.
    time.sleep(1)
    write(writer, 2)
    equal(snapshots_sent(leader), before)
    last_zxid = re.search(r"Zxid: \w+", leader.query("srvr"))[0]

    def is_ready():
        status = slow.query("srvr")
        assert "Mode:" not in status or last_zxid in status
        return "Mode:" in status

    def has_warned():
        return "more than syncLimit behind" in slow.log.read_text()

    slow.host.change_download_rate(2 * LINK_RATE)
    if lags:
        write_until(writer, "the warning", has_warned)
        return

    wait("the member to serve", is_ready)
    assert not has_warned()


def test_a_backlog_that_the_leader_still_has_in_memory_is_replaced_by_a_snapshot_too(cluster):
    slow, _, leader = cluster.configure("ooo", *SETTINGS, "initLimit=20", own_hosts=True).start()
    writer = leader.client(timeout_ms=600_000)
    writer.create("/value")
    before = snapshots_sent(leader)

    with cluster.slow_member(slow, link_rate=LINK_RATE):
        # As a DIFF, this would exceed initLimit at each attempt.
        write(writer, 25)
        check_caught_up(slow, writer)

    assert snapshots_sent(leader) > before


@pytest.mark.parametrize("kind", ["o", pytest.param("j", marks=pytest.mark.needs("zookeeper"))], ids=["oxkeeper", "zookeeper"])
def test_a_backlog_beyond_the_memory_comes_from_the_log(cluster, kind):
    cluster.configure(f"{kind}oo", *SETTINGS, "syncLimit=600", "snapCount=200", own_hosts=True)
    slow, _, leader = cluster.servers
    leader.configure(f"memoryLimitInMb={LIMIT_MIB}")
    cluster.start()

    writer, reader = leader.client(timeout_ms=600_000), slow.client(timeout_ms=600_000)
    writer.create("/value")
    before = snapshots_sent(leader)

    with cluster.slow_member(slow, link_rate=LINK_RATE):
        write(writer, LIMIT_MIB)

    # Its client has stayed connected.
    reader.sync()
    equal(reader.call(wire.get_data("/value")), writer.call(wire.get_data("/value")))
    equal(snapshots_sent(leader), before)
    leader.logs("from the log")
    assert leader.peak_mib() < LIMIT_MIB


def test_writes_resume_when_the_quorum_needs_a_lagging_member(cluster):
    (slow, other, leader), writer = start(cluster)

    with cluster.slow_member(slow, link_rate=LINK_RATE):
        write(writer, 2 * LIMIT_MIB)
        write_until(writer, "the member to stop serving", lambda: not slow.mode())
        other.stop()

        wait("a write", lambda: leader.client().call(wire.set_data("/value", b"")))
        check_caught_up(slow, leader.client())


@pytest.mark.parametrize(
    "requests",
    [[wire.set_data("/value", VALUE)], [wire.create("/item", VALUE), wire.delete("/item")]],
    ids=["sets", "queue"],
)
def test_a_failover_does_not_wait_for_a_backlog_that_is_larger_than_the_tree(cluster, requests):
    slow, other, leader = cluster.configure("ooo", *SETTINGS, "syncLimit=600", own_hosts=True).start()
    writer = leader.client(timeout_ms=600_000)
    writer.create("/value")

    with cluster.slow_member(slow, link_rate=LINK_RATE):
        for _ in range(25):
            writer.pipeline(requests * 10)
        leader.stop()

        wait("its request", lambda: "arrive slowly; requesting a snapshot" in slow.log.read_text())
        wait("a new leader", other.leads)
        check_caught_up(slow, other.client())


def test_a_slow_quorum_disconnects_no_client_behind_an_observer_master(cluster):
    # These links queue 750 ms and drop packets, so TCP stalls for up to 3 s, which must not count as lag.
    cluster.configure("ooo", *SETTINGS, "syncLimit=14", "observerMasterPort=2191", observers=1, own_hosts=True)
    first, second, leader, observer = cluster.start()
    writers = [leader.client(timeout_ms=600_000) for _ in range(8)]
    reader = observer.client(timeout_ms=600_000)
    writers[0].create("/value")

    # The smallest window takes one and a half times syncLimit. One connection would get only three quarters of it.
    writes = [wire.set_data("/value", VALUE[:10_000])] * 13
    with cluster.slow_member(first, link_rate=100_000), cluster.slow_member(second, link_rate=100_000):
        for writer in writers:
            writer.send(writes)
        assert {writer.result() for writer in writers for _ in writes} == {0}

    assert reader.exists("/value")


@pytest.mark.parametrize("kind", ["o", pytest.param("j", marks=pytest.mark.needs("zookeeper"))], ids=["oxkeeper", "zookeeper"])
def test_a_follower_waits_for_the_snapshot_of_another_that_the_quorum_needs(cluster, kind):
    slow, first, second, waiting, leader = cluster.configure(f"ooo{kind}o", *SETTINGS, own_hosts=True).start()
    slow.stop()
    writer = leader.client(timeout_ms=600_000)
    writer.create("/value")
    writer.pipeline([wire.create(f"/node-{n}", VALUE) for n in range(40)])
    writer.pipeline([wire.set_data("/value", b"")] * 600)
    first.stop()
    second.stop()
    wait("the outage", lambda: not leader.mode() and not waiting.mode())

    # The snapshot takes more than twice syncLimit.
    slow.host.limit_download([leader.host], LINK_RATE)
    before = slow.log.read_text().count("Getting a snapshot")
    slow.start()

    wait("the member to serve", slow.mode)
    equal(slow.log.read_text().count("Getting a snapshot"), before + 1)


def test_a_lease_connection_opens_although_its_dial_takes_more_than_half_a_second(cluster):
    *_, leader = cluster.configure("ooo", *SETTINGS, "syncLimit=20", round_trip=0.6).start()

    def has_lease_thread():
        with contextlib.suppress(OSError):
            return any(name.read_text() == "lease-in\n" for name in Path(f"/proc/{leader.process.pid}/task").glob("*/comm"))

    wait("a lease connection", has_lease_thread)


@pytest.mark.needs("zookeeper")
def test_zookeeper_can_lead_a_member_that_has_lagged(cluster):
    slow, zookeeper, leader = cluster.configure("ojo", *SETTINGS, own_hosts=True).start()
    writer = leader.client(timeout_ms=600_000)
    writer.create("/value")

    with cluster.slow_member(slow, link_rate=LINK_RATE):
        write(writer, 20)
        wait("the member to stop serving", lambda: not slow.mode())
        leader.stop()

    wait("a new leader", zookeeper.leads)
    check_caught_up(slow, zookeeper.client())


@pytest.mark.needs("zookeeper")
def test_a_zookeeper_leader_that_needs_a_slow_member_is_not_asked_for_a_snapshot(cluster):
    slow, other, leader = cluster.configure("ooj", *SETTINGS, own_hosts=True).start()
    writer = leader.client(timeout_ms=600_000)
    writer.create("/value")
    slow.stop()
    write(writer, 4)
    other.stop()

    slow.host.limit_download([leader.host], LINK_RATE)
    slow.start()

    wait("the member to serve", slow.mode)
    assert "requesting a snapshot" not in slow.log.read_text()


@pytest.mark.needs("cc")
def test_reads_do_not_fill_the_memory_of_a_member_with_a_slow_disk(cluster):
    cluster.configure("ooo", *SETTINGS, "syncLimit=600", "forceSync=yes", sync_delay=0, memory_limit_mib=LIMIT_MIB)
    slow, _, leader = cluster.start()
    writer, reader = leader.client(timeout_ms=600_000), slow.client(timeout_ms=600_000)
    writer.create("/value")

    with cluster.slow_member(slow, sync_delay=2):
        for _ in range(2 * LIMIT_MIB):
            write(writer, 1)
            assert reader.exists("/")

    check_caught_up(slow, writer)
    assert slow.peak_mib() < LIMIT_MIB
