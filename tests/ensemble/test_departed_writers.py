"""A client leaves while its writes wait for a stalled disk. Only a closeSession makes the server take them all."""

import fcntl
import termios

import pytest

from harness import wire
from harness.checks import equal, wait
from harness.cluster import Cluster

pytestmark = pytest.mark.needs("strace")

# Together they exceed the first window of writes several times.
WRITES = [wire.set_data("/value", bytes(100_000))] * 40
CLOSE = (wire.CLOSE_SESSION, b"")


def leave_in_a_stall(scope, requests, timeout_ms):
    """Returns the server and its stall, once all requests have arrived and the owner of /lock is gone."""
    [server] = Cluster(scope).configure("o", "tickTime=500", "maxSessionTimeout=600000", memory_limit_mib=2048).start()
    owner = server.client(timeout_ms=timeout_ms)
    owner.create("/value")
    owner.create("/lock", ephemeral=True)

    stall = server.stall_disk()
    owner.send(requests)
    wait("the requests to arrive", lambda: fcntl.ioctl(owner.socket, termios.TIOCOUTQ, bytes(4)) == bytes(4))
    owner.disconnect()
    return server, stall


def writes_at_release(server):
    other = server.client(timeout_ms=600_000)
    wait("the lock to go", lambda: not other.exists("/lock"))
    return wire.stat(other.call(wire.operation(wire.EXISTS, "/value", b"\0"))).version


def test_a_close_behind_waiting_writes_takes_effect(scope):
    """The Go and C clients wait about a second for its response, and then close the socket."""
    server, stall = leave_in_a_stall(scope, [*WRITES, CLOSE], timeout_ms=30_000)
    stall.stop()

    equal(writes_at_release(server), len(WRITES))
    equal(server.mntr("stale_sessions_expired"), 0)


def test_a_reset_without_a_close_ends_the_connection_during_the_stall(scope):
    """Its writes would renew the session, and it would count against maxClientCnxns."""
    server, stall = leave_in_a_stall(scope, WRITES, timeout_ms=12_000)
    wait("the connection to end", lambda: "Connection reset by peer" in server.log.read_text())
    stall.stop()

    assert 0 < writes_at_release(server) < len(WRITES)
