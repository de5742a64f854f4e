"""A server whose disk is far behind leaves its peers' input in the socket. No live session expires because of that."""

import concurrent.futures
import signal
import time

import pytest

from harness import wire
from harness.checks import equal, is_refused, wait
from harness.cluster import Cluster

pytestmark = pytest.mark.needs("network", "zookeeper", "cc")

SETTINGS = "tickTime=500", "syncLimit=600", "initLimit=120", "maxSessionTimeout=600000"
TIMEOUT_S = 6


# Of 100 kB each. Together they exceed the memory for writes of a server with 64 MiB.
WRITES = 400


def start(scope, layout, *settings, limit_mib=64, **options):
    cluster = Cluster(scope).configure(layout, *SETTINGS, *settings, sync_delay=0, **options)
    for server, kind in zip(cluster.servers, layout + options.get("observer_kind", "o")):
        if kind == "o":
            server.configure(f"memoryLimitInMb={limit_mib}")
    return cluster.start()


def check_session_survives(stalled, owners_server, writers_server, beside=lambda: None):
    """Stalls a disk for two session timeouts, under writes that exceed its queue. Returns whether that held them up."""
    writer = writers_server.client(timeout_ms=600_000)
    writer.create("/value")

    def write():
        for _ in range(WRITES):
            equal(writer.one(wire.set_data("/value", bytes(100_000))), 0)

    owner = owners_server.client(timeout_ms=TIMEOUT_S * 1000)
    owner.create("/lock", ephemeral=True)

    def stay_active():
        assert owner.exists("/lock")
        beside()
        time.sleep(0.2)

    stalled.set_sync_delay(2 * TIMEOUT_S + 2)
    with concurrent.futures.ThreadPoolExecutor() as pool:
        writes = pool.submit(write)
        try:
            end = time.monotonic() + 2 * TIMEOUT_S
            while time.monotonic() < end:
                stay_active()
            were_held_up = not writes.done()
        finally:
            stalled.set_sync_delay(0)

        while not writes.done():
            stay_active()
        writes.result()

    writer.sync()
    assert writer.exists("/lock")
    return were_held_up


@pytest.mark.parametrize("observers", [0, 1], ids=["follower", "observer"])
def test_a_stalled_learner_of_zookeeper_stays_current_while_it_has_memory(scope, observers):
    servers = start(scope, "ooj", limit_mib=256, observers=observers)
    stalled, leader = servers[-1 if observers else 0], servers[2]
    client, writer = (server.client(timeout_ms=600_000) for server in (stalled, leader))
    writer.create("/value")

    stalled.set_sync_delay(600)
    for _ in range(850):
        equal(writer.one(wire.set_data("/value", bytes(100_000))), 0)
    writer.create("/last")

    wait("the last write to arrive", lambda: client.exists("/last"))
    client.create("/own", "x" * 100_000)


@pytest.mark.needs("strace")
@pytest.mark.parametrize("way", ["alone", "behind_a_write", "restored"])
def test_watches_wait_for_the_memory_of_a_stalled_followers_backlog(scope, way):
    follower, _, leader = start(scope, "ooj", "admin.enableServer=true", limit_mib=256)
    watcher, writer = (server.client(timeout_ms=600_000) for server in (follower, leader))
    writer.create("/value")

    stall = follower.stall_disk()
    for _ in range(850):
        writer.call(wire.set_data("/value", bytes(100_000)))
    writer.create("/last")
    wait("the last write to arrive", lambda: watcher.exists("/last"))

    def set_watches():
        """Each batch takes 1.5 MB, and all fit only without the backlog. A restore may take more."""
        for batch in range(120 if way == "restored" else 90):
            paths = [f"/{batch}-{n}" + "x" * 20_000 for n in range(50)]
            if way == "restored":
                equal(watcher.one(wire.set_watches(paths, exist=True)), 0)
            else:
                writes = [wire.set_data("/value", b"")] * (way == "behind_a_write")
                results = watcher.run(writes + [wire.operation(wire.EXISTS, path, b"\1") for path in paths])
                equal(results[len(writes) :], [wire.NO_NODE] * len(paths))

    def has_waited():
        """The watcher's own write may find the disk's queue full first."""
        waits = follower.request("/metrics").by_label("oxkeeper_request_waits_total")
        return waits["buffers"] + waits["window"] * (way == "behind_a_write")

    with concurrent.futures.ThreadPoolExecutor() as pool:
        watching = pool.submit(set_watches)
        wait("a watch to wait", lambda: watching.done() or has_waited())
        stall.stop()
        watching.result()
    assert has_waited()


@pytest.mark.parametrize(("value_bytes", "writes", "batch_max"), [(100_000, 300, 50), (10, 5000, 1000)])
def test_a_slow_sync_covers_more_than_the_logs_buffer_or_max_batch_size(scope, value_bytes, writes, batch_max):
    follower, _, leader = start(scope, "ooj", limit_mib=128)
    writer = leader.client(timeout_ms=600_000)
    writer.create("/value")

    follower.set_sync_delay(3)

    def has_long_batch():
        writer.pipeline([wire.set_data("/value", bytes(value_bytes))] * writes)
        follower.client(timeout_ms=600_000).sync()
        return follower.mntr("max_sync_processor_batch_size") > batch_max

    wait("a long batch", has_long_batch)
    follower.set_sync_delay(0)
    writer.create("/last")

    follower.restart()
    assert follower.client().exists("/last")
    equal(follower.mntr("wounded"), 0)


def check_stop_abandons_backlog(stalled, leader, writes):
    client, writer = (server.client(timeout_ms=600_000) for server in (stalled, leader))
    writer.create("/value")

    stalled.set_sync_delay(5)
    writer.pipeline([wire.set_data("/value", bytes(100_000))] * writes)
    writer.create("/last")
    wait("the last write to arrive", lambda: client.exists("/last"))

    stalled.process.terminate()
    wait("the warning", lambda: "stopping although the transaction log is" in stalled.log.read_text())
    stalled.set_sync_delay(0)
    equal(stalled.process.wait(60), 0)

    stalled.start().ready()
    assert stalled.client().exists("/last")
    equal(stalled.mntr("wounded"), 0)


def test_a_stop_does_not_wait_for_the_backlog_of_zookeepers_observer(scope):
    *_, leader, observer = start(scope, "ooj", limit_mib=256, observers=1)
    check_stop_abandons_backlog(observer, leader, 850)


def test_a_stop_does_not_wait_for_the_backlog_of_a_follower(scope):
    follower, _, leader = start(scope, "ooo", limit_mib=4096)
    check_stop_abandons_backlog(follower, leader, 550)


def test_a_stop_logs_the_backlog_up_to_the_newest_snapshot(scope):
    *_, leader, observer = start(scope, "ooj", "snapCount=1000", limit_mib=256, observers=1)
    writer = leader.client(timeout_ms=600_000)
    writer.create("/value")

    before = observer.snapshots()
    observer.set_sync_delay(3)
    writer.pipeline([wire.set_data("/value", bytes(80_000))] * 1100)
    wait("a snapshot", lambda: observer.snapshots() - before)

    observer.process.terminate()
    wait("the stop", lambda: "stopping" in observer.log.read_text())
    observer.set_sync_delay(0)
    equal(observer.process.wait(60), 0)

    observer.start().ready()
    equal(list(observer.data.glob("version-2/replaced-*")), [])


def test_on_a_zookeeper_follower_of_a_stalled_leader(scope):
    zookeeper, _, leader = start(scope, "joo")
    assert check_session_survives(leader, zookeeper, zookeeper), "the leader should have stopped reading"


def test_on_a_stalled_follower_of_zookeeper(scope):
    follower, _, leader = start(scope, "ooj")
    check_session_survives(follower, follower, leader)


@pytest.mark.parametrize(("layout", "kind"), [("ooo", "j"), ("ooj", "j"), ("ooj", "o")])
def test_on_an_observer_of_a_stalled_master(scope, layout, kind):
    *followers, leader, observer = start(scope, layout, "observerMasterPort=2191", observers=1, observer_kind=kind, own_hosts=True)
    [master] = [follower for follower in followers if follower.mntr("synced_observers")]

    # Reads make the master take more from the leader, until it reads no link at all.
    reader = master.client(timeout_ms=600_000)
    check_session_survives(master, observer, leader, beside=lambda: reader.exists("/"))


@pytest.mark.parametrize("kind", ["o", "j"])
def test_a_stalled_master_sends_its_observers_backlog(scope, kind):
    """The PINGs that renew the observer's sessions come after that backlog."""
    *followers, leader, observer = start(scope, "ooj", "observerMasterPort=2191", observers=1, observer_kind=kind, own_hosts=True)
    [master] = [follower for follower in followers if follower.mntr("synced_observers")]
    client, reader, writer = (server.client(timeout_ms=600_000) for server in (observer, master, leader))
    writer.create("/value")

    master.set_sync_delay(600)
    observer.freeze()
    for _ in range(200):
        writer.call(wire.set_data("/value", bytes(100_000)))
    writer.create("/last")
    wait("the last write to reach the master", lambda: reader.exists("/last"))
    observer.process.send_signal(signal.SIGCONT)

    wait("the last write to reach the observer", lambda: client.exists("/last"))
    master.logs("its backlog is sent from the log")


def check_session_survives_stalled_reads(sender, learner, leader):
    writer = leader.client(timeout_ms=600_000)
    writer.create("/value")
    owner = learner.client(timeout_ms=2 * TIMEOUT_S * 1000)
    owner.create("/lock", ephemeral=True)

    def stay_active():
        assert owner.exists("/lock")
        time.sleep(0.2)

    with sender.stalled_reads():
        learner.freeze()
        writer.pipeline([wire.set_data("/value", bytes(100_000))] * 300)
        writer.create("/last")
        learner.process.send_signal(signal.SIGCONT)

        end = time.monotonic() + 3 * TIMEOUT_S
        while time.monotonic() < end:
            stay_active()
        assert not owner.exists("/last"), "the stalled read should have held up the link"
        assert writer.exists("/lock")

    wait("the backlog to arrive", lambda: owner.exists("/last"))


@pytest.mark.parametrize(("layout", "kind"), [("ooj", "o"), ("ooo", "o"), pytest.param("ooj", "j", marks=pytest.mark.full)])
def test_on_an_observer_whose_master_cannot_read_its_log(scope, layout, kind):
    *followers, leader, observer = start(scope, layout, "observerMasterPort=2191", observers=1, observer_kind=kind, own_hosts=True)
    [master] = [follower for follower in followers if follower.mntr("synced_observers")]
    check_session_survives_stalled_reads(master, observer, leader)


def check_dead_client_expires_despite_stalled_reads(sender, learner, leader):
    writer = leader.client(timeout_ms=600_000)
    writer.create("/value")
    owner = learner.client(timeout_ms=2 * TIMEOUT_S * 1000)
    owner.create("/lock", ephemeral=True)
    reader = learner.client(timeout_ms=600_000)

    with sender.stalled_reads():
        learner.freeze()
        writer.pipeline([wire.set_data("/value", bytes(100_000))] * 300)
        writer.create("/last")
        learner.process.send_signal(signal.SIGCONT)
        assert owner.exists("/lock")
        owner.drop()

        wait("the lock to go", lambda: not writer.exists("/lock"))
        assert not reader.exists("/last"), "the stalled read should have held up the link"


def test_a_dead_client_of_a_follower_expires_although_its_leader_cannot_read_its_log(scope):
    follower, _, leader = start(scope, "ooo")
    check_dead_client_expires_despite_stalled_reads(leader, follower, leader)


def test_a_dead_client_of_an_observer_expires_although_its_master_cannot_read_its_log(scope):
    *followers, leader, observer = start(scope, "ooo", "observerMasterPort=2191", observers=1, observer_kind="o", own_hosts=True)
    [master] = [follower for follower in followers if follower.mntr("synced_observers")]
    check_dead_client_expires_despite_stalled_reads(master, observer, leader)


def test_on_a_zookeeper_follower_whose_leader_cannot_read_its_log(scope):
    zookeeper, _, leader = start(scope, "joo")
    check_session_survives_stalled_reads(leader, zookeeper, leader)


def test_on_a_stalled_observer_behind_a_master_and_zookeeper(scope):
    *_, leader, observer = start(scope, "ooj", "observerMasterPort=2191", observers=1, observer_kind="o", own_hosts=True)
    check_session_survives(observer, observer, leader)


def test_a_stalled_follower_sends_its_clients_away_once_zookeeper_is_gone(scope):
    follower, _, leader = start(scope, "ooj")
    reader, writer = (server.client(timeout_ms=600_000) for server in (follower, leader))
    writer.create("/value")

    follower.set_sync_delay(600)
    for _ in range(WRITES):
        writer.call(wire.set_data("/value", bytes(100_000)))
    assert reader.exists("/")
    leader.stop()

    wait("the client to be closed", lambda: is_refused(lambda: reader.exists("/")))


@pytest.mark.needs("strace")
def test_pings_behind_a_waiting_request_renew_the_session(scope):
    [server] = Cluster(scope).configure("o", *SETTINGS).start()
    owner = server.client(timeout_ms=TIMEOUT_S * 1000)
    owner.create("/lock", ephemeral=True)

    # The addAuth waits for the write, so the pings are not processed.
    stall = server.stall_disk()
    owner.send([wire.set_data("/lock", b""), wire.auth("digest", "ann:secret")])
    for _ in range(2 * TIMEOUT_S * 5):
        owner.send_frame(wire.PING_XID, wire.PING)
        time.sleep(0.2)
    stall.stop()

    # A write is ordered after an expiry.
    equal(server.client().one(wire.set_data("/lock", b"")), 0)
