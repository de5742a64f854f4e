"""Writes that no window bounds by their own size keep the leader within its memory limit, and leave no hole."""

import concurrent.futures
import contextlib
import itertools
import re
import select
import signal
import threading

import pytest

from harness import wire
from harness.checks import equal, is_refused, note_metric, wait
from harness.cluster import Cluster
from harness.ports import raise_file_limit

pytestmark = pytest.mark.needs("network")

SETTINGS = "tickTime=500", "syncLimit=600", "initLimit=120", "maxSessionTimeout=600000", "forceSync=no"
LIMIT_MIB = 64
FLOOD_WARNING = "it forwards more requests than"
TINY_WRITE = wire.set_data("/value", bytes(8))


def start(scope, layout, *settings):
    cluster = Cluster(scope).configure(layout, *SETTINGS, *settings, own_hosts=True)
    leader = cluster.servers[-1]
    leader.configure(f"memoryLimitInMb={LIMIT_MIB}")
    cluster.start()
    leader.client().create("/value")
    return cluster


@contextlib.contextmanager
def paused(servers):
    for server in servers:
        server.freeze()
    try:
        yield
    finally:
        for server in servers:
            server.process.send_signal(signal.SIGCONT)


@contextlib.contextmanager
def slow_quorum(cluster, link_rate):
    first, second, _ = cluster.servers
    with cluster.slow_member(first, link_rate=link_rate), cluster.slow_member(second, link_rate=link_rate):
        yield


def results_until_closed(client, requests):
    def send():
        with contextlib.suppress(OSError):
            client.send(requests)

    results = []
    with concurrent.futures.ThreadPoolExecutor() as pool:
        pool.submit(send)
        try:
            while len(results) < len(requests):
                results.append(client.result())
        except ConnectionError:
            # ZooKeeper may close only its own direction, which leaves the sender blocked.
            client.shut_down()
    return results


def version(client):
    client.sync()
    stat = client.call(wire.operation(wire.EXISTS, "/value", b"\0"))
    return wire.stat(stat).version


def start_with_zookeeper_follower(scope, outstanding_limit=6000):
    """With four voters, nothing commits while the other two followers are paused.

    A slow link would not do: it also delays the TCP acknowledgements of ZooKeeper's requests, which then arrive
    hardly faster than they commit. Each follower gets a third of globalOutstandingLimit.
    """
    return start(scope, "jooo", f"globalOutstandingLimit={outstanding_limit}", "admin.enableServer=true").servers


@pytest.mark.needs("zookeeper")
def test_a_pipeline_through_a_zookeeper_follower_loses_its_connection_and_leaves_no_hole(scope):
    zookeeper, *others, leader = start_with_zookeeper_follower(scope)
    writer, bystander = zookeeper.client(timeout_ms=600_000), zookeeper.client(timeout_ms=600_000)
    requests = [(wire.SET_DATA, "/value", 300_000, bytes(300_000), -1)] * 200

    with concurrent.futures.ThreadPoolExecutor() as pool:
        with paused(others):
            pipeline = pool.submit(results_until_closed, writer, requests)
            wait("the leader's warning", lambda: "no memory to queue it" in leader.log.read_text())
            bystander.send([wire.create("/other", bytes(100_000))])
        acknowledged = pipeline.result().count(0)

    equal(bystander.result(), 0)
    assert leader.peak_mib() < LIMIT_MIB
    assert 0 < acknowledged < len(requests)
    metric = "oxkeeper_forwarded_writes_rejected_total"
    equal(note_metric(metric, int(re.search(rf"\n{metric} (\d+)", leader.request("/metrics").body.decode())[1])), 1)
    equal(version(zookeeper.client(resume=writer, timeout_ms=600_000)), acknowledged)


@pytest.mark.needs("zookeeper")
def test_a_small_multi_through_a_zookeeper_follower_counts_with_its_parts(scope):
    zookeeper, *others, leader = start_with_zookeeper_follower(scope)
    writer = zookeeper.client(timeout_ms=600_000)
    parts = [wire.set_data("/value", b"")] * 140
    requests = [wire.multi(wire.MULTI, parts)] * 1000
    assert len(requests[0][1]) < 4096

    with concurrent.futures.ThreadPoolExecutor() as pool:
        with paused(others):
            pipeline = pool.submit(results_until_closed, writer, requests)
            wait("the proposals", lambda: leader.mntr("proposal_count") > len(requests))
        acknowledged = pipeline.result().count(0)

    leader.logs("no memory to queue it")
    assert leader.peak_mib() < LIMIT_MIB
    assert 0 < acknowledged < len(requests)
    equal(version(zookeeper.client(resume=writer, timeout_ms=600_000)), acknowledged * len(parts))


@pytest.mark.needs("zookeeper")
def test_a_batch_of_small_writes_does_not_pay_for_uploaders_on_a_zookeeper_follower(scope):
    zookeeper, *others, leader = start_with_zookeeper_follower(scope)
    bystander, *uploaders = (zookeeper.client(timeout_ms=600_000) for _ in range(101))
    before = leader.mntr("proposal_count")

    with paused(others):
        for uploader in uploaders:
            uploader.send([wire.set_data("/value", bytes(300_000))])
        wait("the uploads", lambda: leader.mntr("proposal_count") >= before + len(uploaders))
        count = bystander.send([wire.set_data("/value", bytes(1000))] * 100)
        wait("the batch", lambda: leader.mntr("proposal_count") >= before + len(uploaders) + count)

    leader.logs("no memory to queue it")
    equal({bystander.result() for _ in range(count)}, {0})


def flood_paused_quorum(others, leader, writers, requests):
    """Returns the number of writes that succeeded."""
    total = leader.mntr("proposal_count") + len(writers) * len(requests)
    with concurrent.futures.ThreadPoolExecutor(len(writers)) as pool:
        with paused(others):
            pipelines = pool.map(lambda writer: results_until_closed(writer, requests), writers)
            wait("the proposals", lambda: leader.mntr("proposal_count") >= total)
        return sum(results.count(0) for results in pipelines)


@pytest.mark.needs("zookeeper")
def test_small_writes_through_a_zookeeper_follower_with_a_long_queue_keep_the_limit(scope):
    zookeeper, *others, leader = start_with_zookeeper_follower(scope, outstanding_limit=100_000)
    writers = [zookeeper.client(timeout_ms=600_000) for _ in range(40)]

    # From about 20,000 writes, their denials alone count as a flood.
    acknowledged = flood_paused_quorum(others, leader, writers, [wire.set_data("/value", bytes(3900))] * 350)

    assert leader.peak_mib() < LIMIT_MIB
    assert acknowledged > 0
    equal(version(zookeeper.client()), acknowledged)


@pytest.mark.needs("zookeeper")
@pytest.mark.parametrize(("entries", "writes"), [(3000, 30), (180, 200)], ids=["large", "below_4_kib"])
def test_acls_through_a_zookeeper_follower_count_with_their_decoded_size(scope, entries, writes):
    zookeeper, *others, leader = start_with_zookeeper_follower(scope, outstanding_limit=100_000)
    writers = [zookeeper.client(timeout_ms=600_000) for _ in range(30)]
    acl = wire.acl((31, "world", "anyone"), *[(1, "digest", f"{n:x}:x") for n in range(entries)])

    acknowledged = flood_paused_quorum(others, leader, writers, [wire.operation(7, "/value", acl + wire.jute(-1))] * writes)

    assert leader.peak_mib() < LIMIT_MIB
    assert acknowledged > 0


def check_flood_is_disconnected(learner, its_server, leader, others, sessions, write=TINY_WRITE, nodes=3500):
    bulk = leader.client(timeout_ms=600_000)
    bulk.pipeline(wire.create(f"/node-{n}", bytes(10_000)) for n in range(nodes))
    writers = [learner.client(timeout_ms=600_000) for _ in range(sessions)]

    def send():
        with contextlib.suppress(OSError):
            for writer in writers:
                writer.send([TINY_WRITE] + [write] * (90_000 // sessions))

    with concurrent.futures.ThreadPoolExecutor() as pool, paused(others):
        pool.submit(send)
        its_server.logs(FLOOD_WARNING)
        # ZooKeeper may close only its own direction, which leaves the sender blocked.
        for writer in writers:
            writer.shut_down()

    wait("the learner to serve again", lambda: version(learner.client()) == version(bulk) > 0)
    # A cgroup would also charge the sockets' buffers.
    assert max(its_server.peak_mib(), leader.peak_mib()) < LIMIT_MIB - 4


@pytest.mark.needs("zookeeper")
@pytest.mark.parametrize(("sessions", "is_local"), [(1, False), (900, False), (1, True)], ids=["one", "many", "local"])
def test_a_zookeeper_follower_that_floods_the_leader_with_tiny_writes_is_disconnected(scope, sessions, is_local):
    raise_file_limit()
    settings = "globalOutstandingLimit=300000", "maxClientCnxns=0", f"localSessionsEnabled={str(is_local).lower()}"
    zookeeper, *others, leader = start(scope, "jooo", *settings).servers

    check_flood_is_disconnected(zookeeper, leader, leader, others, sessions)


@pytest.mark.needs("zookeeper")
def test_a_zookeeper_follower_that_floods_the_leader_with_failing_writes_is_disconnected(scope):
    zookeeper, *others, leader = start_with_zookeeper_follower(scope, outstanding_limit=300_000)

    check_flood_is_disconnected(zookeeper, leader, leader, others, sessions=1, write=wire.create("/value"), nodes=2400)

    # With 35,000 errors in flight, a cgroup kills the leader when the quorum resumes.
    assert leader.mntr("proposal_count") < 2400 + 27_000


@pytest.mark.needs("zookeeper")
def test_a_zookeeper_observer_that_floods_its_master_with_tiny_writes_is_disconnected(scope):
    *followers, leader, observer = start_with_zookeeper_observer(scope, "oooo", "globalOutstandingLimit=300000").servers
    master, *others = sorted(followers, key=lambda follower: follower.mntr("synced_observers"), reverse=True)

    check_flood_is_disconnected(observer, master, leader, others, sessions=1)


@pytest.mark.needs("zookeeper")
def test_a_flood_of_one_observer_leaves_the_masters_other_observer_connected(scope):
    settings = *SETTINGS, "observerMasterPort=2191", "globalOutstandingLimit=300000"
    cluster = Cluster(scope).configure("oo", *settings, observers=2, observer_kind="j", own_hosts=True)
    master, leader, flooding, other = cluster.servers
    master.configure(f"memoryLimitInMb={LIMIT_MIB}")
    cluster.start()
    leader.client().create("/value")
    writer, bystander = (observer.client(timeout_ms=600_000) for observer in (flooding, other))

    with concurrent.futures.ThreadPoolExecutor() as pool, paused([leader]):
        pool.submit(writer.send, [TINY_WRITE] * 90_000)
        master.logs(FLOOD_WARNING)
        writer.shut_down()
        enqueue(other, bystander, [TINY_WRITE] * 100)

    equal({bystander.result() for _ in range(100)}, {0})


@pytest.mark.needs("zookeeper")
def test_a_zookeeper_follower_with_the_default_limit_is_no_flood_on_a_nearly_full_leader(scope):
    raise_file_limit()
    zookeeper, *others, leader = start(scope, "jooo", "maxClientCnxns=0").servers
    leader.client(timeout_ms=600_000).pipeline(wire.create(f"/node-{n}", bytes(10_000)) for n in range(3500))
    writers = [zookeeper.client(timeout_ms=600_000) for _ in range(3000)]
    total = leader.mntr("proposal_count") + len(writers)

    with paused(others):
        for writer in writers:
            writer.send([TINY_WRITE])
        wait("the proposals", lambda: leader.mntr("proposal_count") >= total)

    equal({writer.result() for writer in writers}, {0})
    assert FLOOD_WARNING not in leader.log.read_text()


def start_with_a_fence(scope):
    """Returns a ZooKeeper follower, the full leader, and a client of the follower whose write was denied."""
    cluster = Cluster(scope).configure("joo", *SETTINGS, "globalOutstandingLimit=100000", own_hosts=True)
    for server in cluster.servers[1:]:
        server.configure(f"memoryLimitInMb={LIMIT_MIB}")
    zookeeper, _, leader = cluster.start()
    bulk = leader.client(timeout_ms=600_000)
    bulk.pipeline([wire.create("/value", b"x"), wire.create("/padding", bytes(1000))])
    assert any(bulk.one(wire.create(f"/node-{n}", bytes(50_000))) for n in range(40 * LIMIT_MIB))

    # The owner of an ephemeral node is denied, not refused, once it has used up its share of the reserve.
    denied = zookeeper.client(timeout_ms=600_000)
    denied.create("/lock", ephemeral=True)
    assert is_refused(lambda: [denied.one(wire.create(f"/share-{n}", bytes(3500))) for n in range(2000)])
    denied.disconnect()
    return zookeeper, leader, denied


def begin_resuming(server, client):
    resumed = server.client(wait=False, resume=client, timeout_ms=600_000)
    resumed.socket.settimeout(300)
    return resumed


def enqueue(zookeeper, client, requests):
    """The follower has read them when it returns, and a slow link keeps them in its queue."""
    total = zookeeper.mntr("packets_received") + client.send(requests)
    wait("the follower to read them", lambda: zookeeper.mntr("packets_received") >= total)


@pytest.mark.needs("zookeeper")
def test_a_fence_outlasts_a_long_queue_of_a_zookeeper_follower(scope):
    zookeeper, leader, denied = start_with_a_fence(scope)
    denied = begin_resuming(zookeeper, denied)
    denied.await_session()
    other = zookeeper.client(timeout_ms=600_000)

    leader.host.limit_download([zookeeper.host], 2_000_000)
    enqueue(zookeeper, other, [wire.set_data("/missing", bytes(700_000))] * 12)
    enqueue(zookeeper, denied, [wire.create("/denied", bytes(3500))])
    enqueue(zookeeper, other, [wire.set_data("/padding", bytes(1000))] * 12_000)
    with contextlib.suppress(OSError):
        denied.run([wire.set_data("/value", b"y")])
    denied.disconnect()

    resumed = begin_resuming(zookeeper, denied)
    resumed.await_session()
    equal(version(resumed), 0)
    assert not resumed.exists("/denied")


@pytest.mark.needs("zookeeper")
def test_a_client_whose_old_connection_ends_during_a_fence_gets_its_session(scope):
    zookeeper, leader, denied = start_with_a_fence(scope)
    old = leader.client(resume=denied, timeout_ms=600_000)
    other = zookeeper.client(timeout_ms=600_000)
    before = leader.mntr("proposal_count")

    leader.host.limit_download([zookeeper.host], 2_000_000)
    enqueue(zookeeper, other, [wire.set_data("/padding", bytes(1000))] * 12_000)
    resumed = begin_resuming(zookeeper, old)
    # Its handshake overtakes the queue, but not the socket.
    wait("most of the queue", lambda: leader.mntr("proposal_count") > before + 8000)
    old.disconnect()

    resumed.await_session()
    equal(resumed.one(wire.set_data("/value", b"y")), 0)


@pytest.mark.needs("zookeeper")
@pytest.mark.needs("cc")
def test_a_writer_on_a_zookeeper_follower_leaves_a_slow_leaders_disk_to_the_others_too(scope):
    settings = [setting for setting in SETTINGS if setting != "forceSync=no"]
    cluster = Cluster(scope).configure("joo", *settings, sync_delay=0)
    zookeeper, follower, leader = cluster.servers
    leader.configure("memoryLimitInMb=256")
    cluster.start()
    heavy, *quiet = (server.client(timeout_ms=600_000) for server in (zookeeper, follower, leader))
    heavy.create("/value")
    leader.set_sync_delay(0.5)
    is_over = threading.Event()

    def write():
        while not is_over.is_set():
            heavy.pipeline([wire.set_data("/value", bytes(100_000))] * 100)

    with concurrent.futures.ThreadPoolExecutor() as pool:
        writes = pool.submit(write)
        try:
            wait("several times the disk's queue", lambda: leader.mntr("proposal_count") > 800)
            for client in quiet * 3:
                before = leader.mntr("proposal_count")
                equal(client.one(wire.set_data("/value", b"")), 0)

                # The disk's queue holds up to 640 of them.
                overtaken_by = leader.mntr("proposal_count") - before
                assert overtaken_by < 2000
        finally:
            is_over.set()
        writes.result()


def start_with_zookeeper_observer(scope, layout="ooo", *settings):
    cluster = Cluster(scope)
    cluster.configure(layout, *SETTINGS, *settings, "observerMasterPort=2191", observers=1, observer_kind="j", own_hosts=True)
    voters = cluster.servers[:-1]
    for voter in voters:
        voter.configure(f"memoryLimitInMb={LIMIT_MIB}")
    cluster.start()
    voters[-1].client().create("/value")
    return cluster


@pytest.mark.needs("zookeeper")
def test_a_pipeline_through_a_zookeeper_observer_is_stopped_like_one_through_a_follower(scope):
    *followers, leader, observer = start_with_zookeeper_observer(scope, "oooo").servers
    writer, bystander = observer.client(timeout_ms=600_000), observer.client(timeout_ms=600_000)
    requests = [(wire.SET_DATA, "/value", 300_000, bytes(300_000), -1)] * 200
    _master, *others = sorted(followers, key=lambda follower: follower.mntr("synced_observers"), reverse=True)

    with concurrent.futures.ThreadPoolExecutor() as pool:
        with paused(others):
            pipeline = pool.submit(results_until_closed, writer, requests)
            wait("the leader's warning", lambda: "no memory to queue it" in leader.log.read_text())
            bystander.send([wire.create("/other", bytes(1000))])
        acknowledged = pipeline.result().count(0)

    equal(bystander.result(), 0)
    assert max(voter.peak_mib() for voter in (*followers, leader)) < LIMIT_MIB
    assert 0 < acknowledged < len(requests)
    equal(version(observer.client(resume=writer, timeout_ms=600_000)), acknowledged)


@pytest.mark.needs("zookeeper")
def test_an_observer_master_with_a_slow_link_to_the_leader_keeps_its_limit(scope):
    cluster = start_with_zookeeper_observer(scope)
    first, second, leader, observer = cluster.servers
    writer, bystander = observer.client(timeout_ms=600_000), observer.client(timeout_ms=600_000)
    requests = [(wire.SET_DATA, "/value", 300_000, bytes(300_000), -1)] * 400

    leader.host.limit_download([first.host, second.host], 5_000_000)
    acknowledged = results_until_closed(writer, requests).count(0)

    equal(bystander.one(wire.create("/other", bytes(100_000))), 0)
    assert max(first.peak_mib(), second.peak_mib()) < LIMIT_MIB
    assert 0 < acknowledged < len(requests)
    equal(version(observer.client(resume=writer, timeout_ms=600_000)), acknowledged)


@pytest.mark.needs("zookeeper")
@pytest.mark.parametrize("count", [100, 400], ids=["fits", "exceeds"])
def test_followers_keep_their_limit_in_a_burst_of_a_zookeeper_leader(scope, count):
    cluster = Cluster(scope).configure("ooj", *SETTINGS, "observerMasterPort=2191", observers=1, own_hosts=True)
    *followers, leader, observer = cluster.servers
    for follower in followers:
        follower.configure(f"memoryLimitInMb={LIMIT_MIB}")
    cluster.start()
    writer, reader = leader.client(timeout_ms=600_000), observer.client(timeout_ms=600_000)
    writer.create("/value")

    def has_logged(text):
        return any(text in follower.log.read_text() for follower in followers)

    # All proposals precede the first COMMIT, because no follower acknowledges one meanwhile.
    with cluster.slow_member(observer, link_rate=500_000), concurrent.futures.ThreadPoolExecutor() as pool:
        with paused(followers):
            pipeline = pool.submit(results_until_closed, writer, [wire.set_data("/value", bytes(300_000))] * count)
            wait("the proposals", lambda: leader.mntr("proposal_count") > count)
        acknowledged = pipeline.result().count(0)

    if count == 100:
        equal((acknowledged, version(reader)), (count, count))
    else:
        assert has_logged("proposed and not committed")
        wait("a write", lambda: followers[0].client().call(wire.set_data("/value", b"")))
    assert max(follower.peak_mib() for follower in followers) < LIMIT_MIB


@pytest.mark.needs("zookeeper")
def test_a_follower_keeps_its_limit_in_a_diff_of_acls(scope):
    """The DIFF would fit, but decoded it takes five times its size."""
    cluster = Cluster(scope).configure("ojj", *SETTINGS)
    follower = cluster.servers[0]
    follower.configure(f"memoryLimitInMb={LIMIT_MIB}")
    writer = cluster.start()[2].client(timeout_ms=600_000)
    writer.create("/value")
    follower.client().sync()
    follower.stop()

    acl = wire.acl(*[(31, "ip", f"127.0.0.{n}") for n in range(20)])
    churn = wire.multi(wire.MULTI, [wire.create("/node", acl=acl), wire.delete("/node")] * 80)
    # ZooKeeper sends up to 500 transactions from memory.
    for _ in range(450):
        writer.call(churn)
    writer.call(wire.set_data("/value", b""))

    follower.start()
    wait("the follower", follower.mode)
    equal(version(follower.client()), 1)
    assert follower.peak_mib() < LIMIT_MIB


def start_full(scope, observers=0):
    """`/value` has the largest size and `/small` 200 bytes, so overwriting them needs no room."""
    cluster = Cluster(scope)
    cluster.configure("ooo", *SETTINGS, "admin.enableServer=true", observers=observers, own_hosts=True, memory_limit_mib=LIMIT_MIB)
    bulk = cluster.start()[2].client(timeout_ms=600_000)
    bulk.pipeline([wire.create("/value", bytes(1_000_000)), wire.create("/small", bytes(200))])

    assert any(bulk.one(wire.create(f"/node-{n}", bytes(500_000))) for n in range(2 * LIMIT_MIB))
    return cluster


def waits(server):
    return server.request("/metrics").by_label("oxkeeper_request_waits_total")


def test_pipelines_of_small_writes_leave_the_buffers_to_a_quiet_client(scope):
    cluster = start_full(scope)
    leader = cluster.servers[2]
    quiet = leader.client(timeout_ms=600_000)
    crowd = [leader.client(timeout_ms=600_000) for _ in range(40)]
    requests = [wire.set_data("/small", bytes(200))] * 1000

    with slow_quorum(cluster, 1_000_000), concurrent.futures.ThreadPoolExecutor(len(crowd)) as pool:
        pipelines = pool.map(lambda client: results_until_closed(client, requests), crowd)
        wait("the pipelines to wait", lambda: sum(waits(leader).values()) >= len(crowd))

        quiet.call(wire.set_data("/value", bytes(900_000)))
        quiet.call(wire.get_data("/value"))
        equal(waits(leader)["buffers"], 0)
        equal({len(results) for results in pipelines}, {len(requests)})


@pytest.mark.parametrize(("connections", "reads"), [(2000, 0), (41, 1)], ids=["idle_connections", "reads_between_writes"])
def test_a_pipeline_of_small_writes_keeps_its_share(scope, connections, reads):
    raise_file_limit()
    cluster = start(scope, "ooo")
    leader = cluster.servers[2]
    clients = [leader.client(timeout_ms=600_000) for _ in range(connections)]
    small, crowd = clients[0], clients[1:41]
    large = [wire.set_data("/value", bytes(100_000))] * 10
    small.create("/small")

    with slow_quorum(cluster, 8_000_000), concurrent.futures.ThreadPoolExecutor(len(crowd)) as pool:
        results = pool.map(lambda client: results_until_closed(client, large), crowd)
        wait("the crowd to write", lambda: leader.mntr("proposal_count") > len(clients) + len(crowd))

        # Together they weigh as much as one of the crowd's writes.
        step = [wire.set_data("/small", bytes(200))] + [wire.get_data("/small")] * reads
        count = small.send(step * (200 // len(step)))
        zxids = [int.from_bytes(small.read_frame()[4:12], "big") for _ in range(count)][:: len(step)]
        turns = 1 + sum(later > earlier + 1 for earlier, later in itertools.pairwise(zxids))
        assert turns <= 5
        equal({len(each) for each in results}, {len(large)})


def test_a_small_write_does_not_wait_for_the_large_ones_that_fill_the_window(scope):
    cluster = Cluster(scope).configure("ooo", *SETTINGS, "admin.enableServer=true", own_hosts=True)
    first, second, leader = cluster.start()
    *large, small = (leader.client(timeout_ms=600_000) for _ in range(25))
    small.create("/value")

    for follower in first, second:
        follower.freeze()
    for client in large:
        client.send([wire.set_data("/value", bytes(900_000))])
    wait("a full window", lambda: waits(leader)["window"])

    small.send([wire.create("/small")])
    wait("its proposal", lambda: any(b"/small" in log.read_bytes() for log in leader.dir.rglob("log.*")))


@pytest.mark.parametrize("reads", [0, 1])
def test_a_stalled_quorum_does_not_block_an_upload_for_which_there_is_memory(scope, reads):
    """kazoo gives up on a blocked send after its session timeout divided by the number of servers."""
    *followers, leader = Cluster(scope).configure("ooo", *SETTINGS, own_hosts=True, memory_limit_mib=2048).start()
    writer = leader.client(timeout_ms=132_000)
    writer.create("/value")
    requests = [wire.set_data("/value", bytes(100_000))] + [wire.get_children("/")] * reads

    def can_send(timeout):
        return select.select([], [writer.socket], [], timeout)[1]

    count = 0
    with paused(followers):
        while can_send(timeout=1):
            count += writer.send(requests)
            assert count < 4000, "the server has read the whole upload"
        assert can_send(timeout=20)

    equal({writer.result() for _ in range(count)}, {0})


@pytest.mark.parametrize("reads", [0, 1])
def test_a_paused_follower_decodes_its_backlog_of_multis_within_its_limit(scope, reads):
    follower, _, leader = start_full(scope).servers
    writer, reader = leader.client(timeout_ms=600_000), follower.client(timeout_ms=600_000)

    follower.freeze()
    for _ in range(400):
        writer.call(wire.multi(wire.MULTI, [wire.set_data("/value", b"")] * 1000))

    # A read takes the backlog from the socket itself.
    reader.send([wire.get_data("/small")] * reads)
    follower.process.send_signal(signal.SIGCONT)
    for _ in range(reads):
        equal(reader.result(), 0)

    equal(version(reader), 400_000)
    assert follower.peak_mib() < LIMIT_MIB


def test_a_light_writer_is_not_closed_for_the_large_writes_of_a_crowd(scope):
    cluster = start_full(scope)
    leader = cluster.servers[2]
    light, large = leader.client(timeout_ms=600_000), wire.set_data("/value", bytes(900_000))
    light.call(large)
    small = wire.set_data("/small", bytes(200))
    is_over, was_closed = threading.Event(), threading.Event()

    def write_and_reconnect():
        while not is_over.is_set():
            try:
                client = leader.client(timeout_ms=3000)
                while not is_over.is_set():
                    client.call(large)
            except ConnectionError:
                was_closed.set()

    with slow_quorum(cluster, 4_000_000), concurrent.futures.ThreadPoolExecutor(30) as pool:
        crowd = [pool.submit(write_and_reconnect) for _ in range(30)]
        try:
            wait("one of the crowd to be closed", lambda: light.call(small) and was_closed.is_set())
            for _ in range(30):
                light.call(small)
        finally:
            is_over.set()
        for writer in crowd:
            writer.result()


@pytest.mark.full
@pytest.mark.parametrize("slow", ["followers", "observers", "lagging observers"])
def test_a_full_leader_keeps_its_limit_while_fifteen_members_write_the_largest_values(scope, slow):
    cluster = start_full(scope, observers=12)
    first, second, leader, *observers = cluster.servers
    value = bytes(1_000_000)
    writers = [server.client(timeout_ms=600_000) for server in cluster.servers]

    for member in (first, second) if slow == "followers" else observers:
        member.host.limit_download([leader.host], 2_000_000)
    if slow == "lagging observers":
        writers[2].pipeline([wire.set_data("/value", value)] * 16)

    with concurrent.futures.ThreadPoolExecutor(len(writers)) as pool:
        results = pool.map(lambda writer: writer.one(wire.set_data("/value", value)), writers)
        equal(list(results), [0] * len(writers))

    assert leader.peak_mib() < LIMIT_MIB


@pytest.mark.needs("zookeeper")
def test_no_write_follows_a_denied_one_through_a_congested_zookeeper_observer(scope):
    cluster = start_with_zookeeper_observer(scope)
    first, second, leader, observer = cluster.servers
    paths = (f"/node-{n}" for n in itertools.count())
    small = bytes(3500)

    bulk = leader.client(timeout_ms=600_000)
    bulk.call(wire.create("/other", small))
    bulk.call(wire.set_data("/value", small))
    owner = observer.client(timeout_ms=600_000)
    owner.create("/owner", ephemeral=True)
    for size in 500_000, 50_000:
        while bulk.one(wire.create(next(paths), bytes(size))) == 0:
            pass

    # The owner uses up its share of the reserve, so each further create is denied.
    with contextlib.suppress(ConnectionError):
        while owner.one(wire.create(next(paths), small)) == 0:
            pass
    owner.drop()
    owner = observer.client(resume=owner, timeout_ms=600_000)

    for follower in first, second:
        follower.host.limit_download([observer.host], 2_000_000)

    # Overwrites need no room. The first ones fill the socket, and the last ones wait in ZooKeeper's queue.
    before = version(owner)
    for _ in range(4):
        earlier, later = [wire.set_data("/other", small)] * 400, [wire.set_data("/value", small)] * 600
        results = results_until_closed(owner, [*earlier, wire.create(next(paths), small), *later])
        equal(results.count(0), len(earlier))

        owner.drop()
        owner = observer.client(resume=owner, timeout_ms=600_000)
        equal(version(owner), before)

    # The client also reconnects before the denial can have reached the master.
    for follower in first, second:
        follower.host.unlimit_download()
        follower.host.limit_download([leader.host, observer.host], 1_000_000)
    bulk.send([wire.set_data("/node-0", bytes(500_000))] * 2)
    owner.send([wire.create(next(paths), small), *later])
    owner.drop()
    equal(version(observer.client(resume=owner, timeout_ms=600_000)), before)


@pytest.mark.parametrize("index", [0, 2], ids=["follower", "leader"])
def test_a_pipeline_whose_acls_expand_waits_like_one_of_large_values(scope, index):
    cluster = start(scope, "ooo")
    writers = [cluster.servers[index].client(timeout_ms=600_000) for _ in range(2)]
    for writer in writers:
        for user in range(20):
            writer.exchange(-4, *wire.auth("digest", f"{user:01000}:secret"))
    requests = [(wire.SET_ACL, "/value", 1, 31, "auth", "", -1)] * 900

    with slow_quorum(cluster, 4_000_000), concurrent.futures.ThreadPoolExecutor() as pool:
        for results in pool.map(lambda writer: results_until_closed(writer, requests), writers):
            equal(results, [0] * len(requests))

    assert cluster.servers[2].peak_mib() < LIMIT_MIB
