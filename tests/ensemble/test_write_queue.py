"""A client's batch waits in the queue of writes beside a crowd that keeps the queue full."""

import concurrent.futures
import contextlib
import select
import socket
import struct
import threading
import time

import pytest

from harness import wire
from harness.checks import equal, wait
from harness.cluster import Cluster

SETTINGS = "tickTime=500", "syncLimit=600", "maxSessionTimeout=600000", "maxClientCnxns=0", "admin.enableServer=true"
WRITE = wire.set_data("/value", bytes(100_000))
OWN_WRITE = wire.set_data("/own", bytes(100_000))


def start(scope, layout, *settings, memory_limit_mib=2048, **conditions):
    cluster = Cluster(scope).configure(layout, *SETTINGS, *settings, memory_limit_mib=memory_limit_mib, **conditions)
    cluster.start()[-1].client().pipeline([wire.create("/value"), wire.create("/own")])
    return cluster


def version(client, path):
    return wire.stat(client.call(wire.operation(wire.EXISTS, path, b"\0"))).version


def await_queue(server):
    wait("writes to wait", lambda: server.request("/metrics").by_label("oxkeeper_request_waits_total")["window"] > 0)


@contextlib.contextmanager
def writing(crowd):
    """Each of them keeps one write in flight."""

    def write(client):
        with contextlib.suppress(OSError):
            while not is_over.is_set():
                client.one(WRITE)

    is_over = threading.Event()
    with concurrent.futures.ThreadPoolExecutor(len(crowd)) as pool:
        for client in crowd:
            pool.submit(write, client)
        try:
            yield
        finally:
            is_over.set()
            for client in crowd:
                client.shut_down(socket.SHUT_RDWR)


def clients(server, count):
    return [server.client(timeout_ms=600_000) for _ in range(count)]


def results_before_ping(client, requests, pause=0):
    """Returns how many of the requests succeeded before a ping that follows them."""
    client.socket.settimeout(180)
    client.send(requests)
    time.sleep(pause)
    client.send_frame(wire.PING_XID, wire.PING)

    count = 0
    while True:
        xid, error = struct.unpack_from(">i8xi", client.read_frame())
        equal(error, 0)
        if xid == wire.PING_XID:
            return count
        count += 1


def writes_passing_a_batch(server, sender, crowd, batch=(OWN_WRITE,) * 200):
    with writing(crowd):
        await_queue(server)
        before = version(sender, "/value")
        sender.pipeline(batch)
        return version(sender, "/value") - before


@pytest.mark.needs("cc")
def test_a_batch_gets_many_writes_into_each_sync_of_a_slow_disk(scope):
    [server] = start(scope, "o", sync_delay=0).servers
    sender, *crowd = clients(server, 301)
    server.set_sync_delay(0.3)

    # With one of its writes in each sync, more than 10,000 others would pass.
    assert writes_passing_a_batch(server, sender, crowd) < 4000


@pytest.mark.needs("network")
def test_a_batch_keeps_its_share_without_memory_to_read_it_ahead(scope):
    leader = start(scope, "ooo", memory_limit_mib=128, link_rate=8_000_000).servers[2]
    sender, *crowd = clients(leader, 301)

    # A share for only what its socket holds would let more than 2,000 pass.
    assert writes_passing_a_batch(leader, sender, crowd) < 1500


@pytest.mark.needs("network")
def test_the_reads_of_a_batch_do_not_use_up_its_share_of_a_slow_link(scope):
    leader = start(scope, "ooo", link_rate=1_000_000).servers[2]
    sender, *crowd = clients(leader, 31)
    sender.call(OWN_WRITE)
    batch = [wire.set_data("/value", bytes(100)), wire.get_data("/own")] * 100

    # If the responses were charged, it would need over eight rounds of the crowd. The 100 are its own writes.
    assert writes_passing_a_batch(leader, sender, crowd, batch) < 100 + 6 * len(crowd)


@pytest.mark.needs("network")
def test_an_advancing_batch_is_not_read_far_beyond_a_thousand_requests(scope):
    """Each of them would renew the session, long after the client has frozen."""
    leader = start(scope, "ooo", link_rate=1_000_000).servers[2]
    sender = leader.client(timeout_ms=12_000)

    with writing(clients(leader, 30)):
        await_queue(leader)
        sender.socket.settimeout(25)
        with contextlib.suppress(TimeoutError):
            sender.send([wire.set_data("/own", bytes(5000))] * 20_000)

        # Without the bound, 2 MiB more would be read in every second.
        assert leader.request("/metrics").by_label("oxkeeper_memory_ledger_bytes")["buffers"] < 48 << 20


@pytest.mark.needs("network")
@pytest.mark.parametrize("index", [0, 2], ids=["follower", "leader"])
def test_a_slow_batch_is_read_and_its_ping_answered(scope, index):
    """kazoo gives up on a blocked send and on a ping, even if it gets other responses meanwhile."""
    server = start(scope, "ooo", link_rate=500_000).servers[index]
    sender = server.client(timeout_ms=12_000)

    with writing(clients(server, 30)):
        await_queue(server)
        done = results_before_ping(sender, [OWN_WRITE] * 500)

    # The sockets and the first read-ahead hold fewer than 300 of them.
    assert done < 100


@pytest.mark.needs("cc")
def test_writes_of_long_acls_stay_within_the_room_for_writes(scope):
    """A decoded ACL takes about five times the size of its request."""
    cluster = start(scope, "ooo", memory_limit_mib=64, sync_delay=0)
    writers = [client for server in cluster.servers for client in clients(server, 2)]
    acl = wire.acl(*[(31, "ip", f"10.0.0.{host}") for host in range(200)], (31, "world", "anyone"))
    batch = [(wire.SET_ACL, wire.jute("/own", acl, -1))] * 600
    cluster.set_sync_delay(0.3)

    peak = 0
    with concurrent.futures.ThreadPoolExecutor(len(writers)) as pool:
        runs = [pool.submit(writer.run, batch) for writer in writers]
        while concurrent.futures.wait(runs, 0.1).not_done:
            for server in cluster.servers:
                peak = max(peak, server.request("/metrics").by_label("oxkeeper_memory_ledger_bytes")["writes"])

    equal([run.result() for run in runs], [[0] * len(batch)] * len(writers))
    assert 1 << 20 < peak < 26 << 20


@pytest.mark.needs("cc")
def test_a_ping_in_the_socket_overtakes_a_batch_at_the_outstanding_limit(scope):
    [server] = start(scope, "o", "globalOutstandingLimit=2", sync_delay=0).servers
    sender = server.client(timeout_ms=12_000)
    server.set_sync_delay(0.5)

    # The server has read the writes before the ping arrives, and would read again only after the last.
    assert results_before_ping(sender, [wire.set_data("/own", bytes(10))] * 200, pause=1) < 100


@pytest.mark.needs("strace")
def test_a_batch_at_the_outstanding_limit_is_not_read_ahead(scope):
    """ZooKeeper would not read these requests either, and each would renew a frozen client's session."""
    [server] = start(scope, "o", "globalOutstandingLimit=5").servers
    sender = server.client(timeout_ms=12_000)

    server.stall_disk()
    sender.socket.settimeout(3)
    with pytest.raises(TimeoutError):
        sender.send([wire.set_data("/own", bytes(5000))] * 20_000)
    assert server.request("/metrics").by_label("oxkeeper_memory_ledger_bytes")["buffers"] < 1 << 20


@pytest.mark.needs("cc")
def test_a_batch_that_reaches_the_outstanding_limit_is_read_as_fast_as_it_is_served(scope):
    """The Go client gives up on a send that blocks while the server works off what it has read ahead."""
    [server] = start(scope, "o", "globalOutstandingLimit=100", sync_delay=0).servers
    sender = server.client(timeout_ms=600_000)
    write = wire.frame(wire.set_data("/own", bytes(20_000)))
    sent = []

    def send():
        with contextlib.suppress(OSError):
            while True:
                sent.append(sender.socket.sendall(write))

    def sent_after(responses):
        equal({sender.result() for _ in range(responses)}, {0})
        return len(sent)

    # The first window holds about 50 of these writes, and 800 more are read ahead until it has grown.
    server.set_sync_delay(1)
    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        pool.submit(send)
        try:
            before, after = sent_after(400), sent_after(400)
        finally:
            sender.shut_down(socket.SHUT_RDWR)
    assert after - before > 200


@pytest.mark.needs("network")
@pytest.mark.parametrize(("index", "expected"), [(0, 1), (2, 0)], ids=["follower", "leader"])
def test_a_ping_overtakes_a_single_write_only_on_the_leader(scope, index, expected):
    """A follower's own link may be the slow one, so its client must be free to move."""
    # The limit keeps the window small, so that most of the crowd waits in the queue.
    server = start(scope, "ooo", memory_limit_mib=96, link_rate=500_000).servers[index]
    sender = server.client(timeout_ms=24_000)

    with writing(clients(server, 70)):
        await_queue(server)
        # Its second write waits for a whole round. The ping follows after a twelfth of the timeout.
        sender.one(WRITE)
        equal(results_before_ping(sender, [WRITE], pause=3), expected)


@pytest.mark.needs("strace")
def test_a_ping_does_not_overtake_writes_in_a_queue_that_stands_still(scope):
    """Its client would stay on a member that is cut off, until its session has expired."""
    [server] = start(scope, "o").servers
    others = clients(server, 60)
    client = server.client(timeout_ms=24_000)
    write = wire.set_data("/value", bytes(500_000))

    stall = server.stall_disk()
    for other in others:
        other.send([write])
    await_queue(server)
    client.send([write])
    # The queue counts as moving for a twelfth of the timeout.
    time.sleep(4)
    client.send_frame(wire.PING_XID, wire.PING)

    assert not select.select([client.socket], [], [], 4)[0]
    stall.stop()
    equal(client.result(), 0)


@pytest.mark.needs("cc")
def test_a_client_that_has_paused_is_not_closed_for_larger_writes(scope):
    """Both of its writes wait in the queue, like those of a writer that keeps the queue full."""
    [server] = start(scope, "o", memory_limit_mib=64, sync_delay=0).servers
    quiet, *crowd = clients(server, 101)

    def write_all(sync_delay):
        server.set_sync_delay(sync_delay)
        # A read does not end the pause.
        for client in (*crowd, quiet):
            client.exists("/value")
        for client in crowd:
            client.send([wire.set_data("/value", bytes(60_000))])
        quiet.send([wire.set_data("/value", bytes(70_000))])

    write_all(sync_delay=1)
    await_queue(server)
    server.set_sync_delay(0)
    equal({client.result() for client in (*crowd, quiet)}, {0})
    time.sleep(2)

    # These are read after a sixth of their timeout, although there is no room for them.
    large = [server.client(timeout_ms=12_000) for _ in range(100)]
    write_all(sync_delay=6)
    with concurrent.futures.ThreadPoolExecutor(len(large)) as pool:
        for client in large:
            pool.submit(client.send, [wire.set_data("/value", bytes(300_000))])
        wait("evictions", lambda: server.log.read_text().count("memory is short") >= 10)
        server.set_sync_delay(0)
    equal(quiet.result(), 0)
