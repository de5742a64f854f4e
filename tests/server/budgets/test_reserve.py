"""Coordination continues on a server whose memory is full."""

import itertools
import struct
import time

import pytest

from harness.admin import PROMETHEUS, Server
from harness.certificates import certificate, stores
from harness.checks import equal, wait
from harness.ports import free_port
from harness.wire import CREATE_CONTAINER, NO_NODE, NODE_EXISTS, SET_DATA, auth, delete, sized

from .load import EPHEMERAL, REFUSED, Pipeline, by_role, create, exhaust_reserve, get, multi, put, trio, watch
from .test_budget import metric

SMALL = "memoryLimitInMb=32\nmaxClientCnxns=0\nforceSync=no"
VALUE = 100_000
BAD_VERSION = -103
NOT_TRIED = -2
CONTAINER = 4


def fill(server):
    client = Pipeline(server)
    client.until_refused(lambda n: create(f"/{n}", VALUE), 1)
    return client


@pytest.fixture(params=["standalone", "follower"])
def full(request, scope):
    server = Server(scope, SMALL).start().ready() if request.param == "standalone" else trio(scope, SMALL)[1]
    fill(server)
    return server


def test_ordinary_errors_come_first_and_refusals_are_paced(full):
    client = Pipeline(full)
    stale_update = SET_DATA, "/0", sized(bytes(2 * VALUE)), 7
    equal(client.run([create("/0", VALUE), create("/no/node", VALUE), stale_update]), [NODE_EXISTS, NO_NODE, BAD_VERSION])
    equal(client.run([create("/a"), create("/a", VALUE), delete("/a"), create("/a", VALUE)]), [0, NODE_EXISTS, 0, REFUSED])

    response = client.exchange(1000, *multi(create("/a", VALUE), create("/0"), delete("/1")))
    equal(struct.unpack_from(">12xi9xi9xi9xi", response), (0, 0, NODE_EXISTS, NOT_TRIED))

    start = time.monotonic()
    equal({client.one(create("/a", VALUE)) for _ in range(20)}, {REFUSED})
    assert time.monotonic() - start > 0.25


def test_runaway_sessions_leave_the_reserve_to_others(full):
    Pipeline(full).until_refused(lambda n: create(f"/persistent-{n}"), 20)
    Pipeline(full).until_closed(lambda n: create(f"/ephemeral-{n}", flags=EPHEMERAL), 20)

    # Together these exceed the whole reserve.
    client = Pipeline(full)
    equal(client.one(create("/lock")), 0)
    for _ in range(200):
        equal(client.one(create("/lock/holder", 3000, flags=EPHEMERAL)), 0)
        equal(client.one(delete("/lock/holder")), 0)


def test_containers_beyond_the_share_close_the_connection(full):
    def container(n):
        _, *body = create(f"/lock-{n}", flags=CONTAINER)
        return CREATE_CONTAINER, *body

    assert Pipeline(full).until_closed(container, 1).count(0) > 100


def test_a_lock_with_the_creators_acl_does_not_use_up_the_share(full):
    client = Pipeline(full)
    equal(client.one(auth("digest", "ann:secret")), 0)
    creator = 1, 31, "auth", ""

    for _ in range(1200):
        equal(client.one(create("/lock", acl=creator, flags=EPHEMERAL)), 0)
        equal(client.one(delete("/lock")), 0)


def test_an_exhausted_reserve_closes_the_connection_before_its_next_write(full):
    # A recipe that has run for a while is still no bulk writer.
    client = Pipeline(full, timeout_ms=600_000)
    for n in range(40):
        equal(client.run([create(f"/p{n}"), create(f"/p{n}/lock", flags=EPHEMERAL), delete(f"/p{n}/lock")]), [0, 0, 0])

    exhaust_reserve(full)
    equal(client.run([create("/0"), create("/data", 10)]), [NODE_EXISTS, REFUSED])

    for request in (create("/parent"), create("/lock", 1000, flags=EPHEMERAL)):
        with pytest.raises(ConnectionError):
            client.run([request, delete("/0")])

        client = Pipeline(full, resume=client)
        equal(client.one(get("/0")), 0)


@pytest.mark.parametrize("wrap", [lambda request: request, multi], ids=["create", "multi"])
def test_a_follower_closes_the_connection_when_only_the_leader_denies_a_write(scope, wrap):
    _, first, second = trio(scope, SMALL)
    fill(first)
    client = Pipeline(first, timeout_ms=600_000)
    client.until_closed(lambda n: create(f"/first-{n}", 1000, flags=EPHEMERAL), 1)

    # Unlike the leader, this follower has charged the session nothing.
    Pipeline(second).sync()
    client = Pipeline(second, resume=client)
    with pytest.raises(ConnectionError):
        for n in range(10_000):
            lock = create(f"/second-{n}", 1000, flags=EPHEMERAL)
            equal(client.run([wrap(lock), get("/"), delete("/absent")]), [0, 0, NO_NODE])

    equal(Pipeline(second, resume=client).one(get("/first-0")), 0)


def test_a_pipelined_read_without_memory_for_its_watch_gets_no_response(full):
    client = Pipeline(full)
    equal(client.one(create("/empty")), 0)

    with pytest.raises(ConnectionError):
        for n in range(10_000):
            equal(client.run([put("/empty", 0), watch(f"/{n:05000}")]), [0, NO_NODE])

    equal(Pipeline(full, resume=client).one(watch("/0")), 0)


@pytest.mark.needs("openssl")
@pytest.mark.parametrize("unified", ["false", "true"])
def test_plain_connections_are_not_charged_for_tls(scope, unified):
    tls = f"secureClientPort={free_port()}\nsecureClientPortAddress=127.0.0.1\nclient.portUnification={unified}"
    metrics = f"{PROMETHEUS}\nmetricsProvider.httpPort={free_port()}"
    server = Server(scope, SMALL, tls, stores(certificate(scope, "server"), "ssl"), metrics).start().ready()
    charged = 'oxkeeper_memory_used_bytes{part="connections"}'

    client = Pipeline(server)
    equal(metric(server, charged), 4096)

    client.drop()
    wait("the refund", lambda: metric(server, charged) == 0)


def test_equally_full_members_keep_their_leader(scope):
    servers = trio(scope, SMALL, "memoryLimitInMb=160")
    leader = servers[0]

    # Its connections leave the leader's tree a little less than the others'.
    clients = [fill(leader), *(Pipeline(leader) for _ in range(8))]
    names = itertools.count()
    for n, client in enumerate(clients):
        equal(client.one(delete(f"/{n}")), 0)
        client.until_refused(lambda _: create(f"/more-{next(names)}", 5000), 1)

        # On a busy machine the leader's resident memory can reach the backstop, and the members are then not equally full.
        if by_role(servers)[0] is not leader:
            leader.logs("MiB are resident")
