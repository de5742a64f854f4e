"""Clients that claim or hold more memory than the server has."""

import gzip
import select
import socket

from harness.admin import Server
from harness.checks import TIMEOUT, equal, wait
from harness.environment import FULL, OXKEEPER
from harness.ports import HOST
from harness.wire import jute

MIB = 1 << 20
# 1 GiB of address space. Each thread takes some, so their number is fixed.
CAPPED = ["sh", "-c", f'ulimit -v {MIB} && exec "$@"', "sh", *OXKEEPER, "-Dzookeeper.nio.numSelectorThreads=2"]


def peak_mib(server):
    return server.memory_kib()["VmHWM"] >> 10


def with_large_dump(scope, *lines):
    """The response to `dump` has 10 MB, more than the socket buffers hold."""
    server = Server(scope, *lines, program=CAPPED).start().ready()
    client = server.client()
    for n in range(20):
        client.create(f"/{n}" + "x" * 500_000, ephemeral=True)
    return server


def unread_dump(server):
    connection = server.scope.enter_context(socket.socket())
    connection.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
    connection.settimeout(TIMEOUT)
    connection.connect((HOST, server.admin_port))
    connection.sendall(b"GET /commands/dump HTTP/1.1\r\nHost: localhost\r\n\r\n")
    equal(connection.recv(1), b"H")
    return connection


def is_reset(connection):
    poll = select.poll()
    poll.register(connection, select.POLLHUP)
    return bool(poll.poll(0))


def test_unread_responses_are_bounded(scope):
    server = with_large_dump(scope, "admin.idleTimeout=0")
    connections = [unread_dump(server) for _ in range(120 if FULL else 12)]
    # Six responses fit in 64 MiB.
    wait("the oldest connections to close", lambda: all(map(is_reset, connections[:-6])))
    assert not any(map(is_reset, connections[-6:]))
    equal(len(*server.command("dump").json["session_id_to_ephemeral_paths"].values()), 20)
    assert peak_mib(server) < 400, peak_mib(server)


def test_unread_responses_time_out(scope):
    connection = unread_dump(with_large_dump(scope, "admin.idleTimeout=1500"))
    wait("the connection to close", lambda: is_reset(connection))


def test_claimed_lengths_are_not_allocated(scope):
    server = Server(scope, program=CAPPED).start().ready()
    allowed_mib = peak_mib(server) + 80
    head, zeros = jute(b"ZKSN", 2, -1, -1, 0), gzip.compress(bytes(MIB)) * (1100 if FULL else 100)
    huge = 2_000_000_000
    data, path, acl_entries = jute(0, "", huge), jute(0, huge), jute(1, 0, 1, huge)
    for claim in (data, path, acl_entries):
        server.restore(gzip.compress(head + claim) + zeros).expect(400, "jute.maxbuffer")
    assert peak_mib(server) < allowed_mib, peak_mib(server)
    server.client().create("/kept")
    server.stop()
    (server.files / "snapshot.1.gz").write_bytes(gzip.compress(head + data) + zeros)
    assert server.start().ready().client().exists("/kept")
    server.logs("wrong checksum")
    assert peak_mib(server) < allowed_mib, peak_mib(server)
