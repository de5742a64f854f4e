"""Clients leave while their writes wait for a stalled disk. A closeSession behind those writes must take effect."""

import contextlib
import fcntl
import select
import ssl
import termios

import pytest

from harness import wire
from harness.certificates import certificate, stores
from harness.checks import equal, wait
from harness.cluster import Cluster

pytestmark = pytest.mark.needs("strace")

SETTINGS = "tickTime=500", "maxSessionTimeout=600000", "maxClientCnxns=0"
# Together they exceed the first window of writes several times.
WRITES = [wire.set_data("/value", bytes(100_000))] * 40
CLOSE = (wire.CLOSE_SESSION, b"")


def leave_in_a_stall(scope, requests, timeout_ms, clients=1, memory_limit_mib=2048, uploads=0, settings=()):
    """Returns the server and its stall, once all requests have arrived and the owners of the locks are gone."""
    [server] = Cluster(scope).configure("o", *SETTINGS, *settings, memory_limit_mib=memory_limit_mib).start()
    owners = [server.client(timeout_ms=timeout_ms) for _ in range(clients)]
    owners[0].create("/value")
    for n, owner in enumerate(owners):
        owner.create(f"/value/lock{n}", ephemeral=True)

    # These never finish, and so fill the buffers.
    for _ in range(uploads):
        server.client(timeout_ms=600_000).socket.sendall(wire.frame(wire.set_data("/value", bytes(500_000)))[:-1])

    stall = server.stall_disk()
    for owner in owners:
        owner.send(requests)
    wait("the requests to arrive", lambda: all(map(has_sent_all, owners)))
    assert not select.select([owner.socket for owner in owners], [], [], 0)[0], "they have arrived only after the stall"
    for owner in owners:
        owner.disconnect()
    return server, stall


def has_sent_all(client):
    return fcntl.ioctl(client.socket, termios.TIOCOUTQ, bytes(4)) == bytes(4)


def writes_at_release(server):
    other = server.client(timeout_ms=600_000)
    wait("the locks to go", lambda: not other.children("/value"))
    return wire.stat(other.call(wire.operation(wire.EXISTS, "/value", b"\0"))).version


def test_a_close_behind_waiting_writes_takes_effect(scope):
    """The Go and C clients wait about a second for its response, and then close the socket."""
    server, stall = leave_in_a_stall(scope, [*WRITES, CLOSE], timeout_ms=30_000)
    stall.stop()

    equal(writes_at_release(server), len(WRITES))
    equal(server.mntr("stale_sessions_expired"), 0)


def test_a_close_behind_more_than_the_sockets_hold_is_read_at_once(scope):
    """With this timeout, a server that only kept the send moving would read nothing for 100 s."""
    server, stall = leave_in_a_stall(scope, [*WRITES * 4, CLOSE], timeout_ms=600_000)
    stall.stop()

    equal(writes_at_release(server), 4 * len(WRITES))


def test_a_close_is_read_beyond_the_connections_own_limit_if_the_servers_is_higher(scope):
    """A connection has at most 1,024 requests in flight, whereas ZooKeeper would read on."""
    writes = [wire.set_data("/value", b"x")] * 1100 + WRITES * 2
    server, stall = leave_in_a_stall(scope, [*writes, CLOSE], timeout_ms=600_000, settings=["globalOutstandingLimit=5000"])
    stall.stop()

    equal(writes_at_release(server), len(writes))


@pytest.mark.parametrize(("value_bytes", "growth_mib"), [(1000, 20), (500_000, 110)])
def test_a_stall_reads_only_a_part_of_a_long_pipeline(scope, value_bytes, growth_mib):
    """Each of its requests would renew the session, long after the client has frozen."""
    [server] = Cluster(scope).configure("o", *SETTINGS, memory_limit_mib=8192).start()
    client = server.client(timeout_ms=600_000)
    client.create("/value")
    before_mib = server.peak_mib()
    stall = server.stall_disk()

    client.socket.settimeout(3)
    with contextlib.suppress(TimeoutError):
        client.send([wire.set_data("/value", bytes(value_bytes))] * (150_000_000 // value_bytes))
    assert server.peak_mib() < before_mib + growth_mib
    stall.stop()


def test_a_close_takes_effect_without_memory_to_read_ahead(scope):
    # They fit in a socket's receive buffer.
    writes = [wire.set_data("/value", bytes(10_000))] * 6
    server, stall = leave_in_a_stall(scope, [*writes, CLOSE], timeout_ms=600_000, clients=300, memory_limit_mib=64)
    stall.stop()

    equal(writes_at_release(server), 300 * len(writes))


def test_a_reset_ends_the_connection_without_memory_to_read_ahead(scope):
    writes = [wire.set_data("/value", bytes(10_000))] * 6
    server, stall = leave_in_a_stall(scope, writes, timeout_ms=600_000, clients=50, memory_limit_mib=64, uploads=40)
    stall.stop()

    # A connection that went on with its writes would end as "closed by the client".
    wait("the resets to be noticed", lambda: server.log.read_text().count("Connection reset by peer") > 40)


def test_a_reset_without_a_close_ends_the_connection_during_the_stall(scope):
    """Its writes would renew the session, and it would count against maxClientCnxns."""
    server, stall = leave_in_a_stall(scope, WRITES, timeout_ms=12_000)
    wait("the connection to end", lambda: "Connection reset by peer" in server.log.read_text())
    stall.stop()

    assert 0 < writes_at_release(server) < len(WRITES)


@pytest.mark.needs("openssl")
def test_resets_behind_tls_records_end_their_connections_during_the_stall(scope):
    """One read can meet both the last records and the reset, which the kernel reports only once."""
    cluster = Cluster(scope).configure("o", *SETTINGS, memory_limit_mib=2048)
    [server] = cluster.servers
    server.configure(f"secureClientPortAddress={server.address}", f"secureClientPort={server.secure_port}")
    server.configure("ssl.clientAuth=none", stores(certificate(scope, "server"), "ssl"))
    cluster.start()
    server.client().create("/value")

    tls = ssl.create_default_context(cafile=scope.dir / "server.crt")
    writers = [wire.Client(server.secure_port, tls=tls, timeout_ms=600_000) for _ in range(30)]
    stall = server.stall_disk()
    for writer in writers:
        writer.send(WRITES[:10])
        writer.disconnect()

    wait("the resets to be noticed", lambda: server.log.read_text().count("Connection reset by peer") == len(writers))
    stall.stop()
