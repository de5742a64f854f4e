"""A tree that fills most of the limit is written, sent and replaced without a second copy."""

import concurrent.futures
import itertools
import signal

import pytest

from harness.admin import ROOT, Server, ensemble
from harness.checks import equal, wait
from harness.environment import ZOOKEEPER
from harness.launcher import start_all
from harness.wire import NO_NODE

from .load import MIB, Pipeline, by_role, create, get, put, trio
from .test_budget import LIMITED, VALUE, check_peak, snapshot_while

COUNT = 88 * MIB // VALUE
BATCH = 16
DROPPED = "there is no memory for two trees"


def write_batches(server, request, count=COUNT):
    """Yields after each batch. Updates begin with the nodes that a snapshot reaches last."""
    client = Pipeline(server)
    starts = range(0, count, BATCH)
    for start in starts if request is create else reversed(starts):
        equal(set(client.run(request(f"/{n}", VALUE) for n in range(start, start + BATCH))), {0})
        yield


def write_all(server, request, count=COUNT):
    list(write_batches(server, request, count))


def check_equal_trees(*servers):
    def last_digest(server):
        return server.command("hash").json["digests"][-1:]

    # Digests are recorded at every 128th zxid.
    Pipeline(servers[0]).run([put("/", 0)] * 128)
    wait("equal digests", lambda: all(last_digest(server) == last_digest(servers[0]) for server in servers))
    equal({server.metric("digest_mismatches_count") for server in servers}, {0})


def test_a_follower_with_room_keeps_its_tree_while_it_receives_a_snapshot(scope):
    leader, _, follower = trio(scope, LIMITED, "forceSnapshotSync=true")
    write_all(leader, create, 20 * BATCH)
    follower.stop()

    follower.start().ready().logs("installed the leader's snapshot")
    assert DROPPED not in follower.log.read_text()


def test_a_full_follower_receives_a_snapshot_under_writes(scope):
    leader, other, follower = trio(scope, LIMITED, "forceSnapshotSync=true")
    write_all(leader, create)
    follower.stop()

    updates = itertools.chain.from_iterable(write_batches(leader, put) for _ in itertools.count())
    with concurrent.futures.ThreadPoolExecutor() as pool:
        joining = pool.submit(follower.start().ready)
        while not joining.done():
            next(updates)
        joining.result()

    follower.logs(DROPPED)
    check_equal_trees(leader, follower)
    check_peak(leader, other, follower)


def test_a_stalled_receiver_stops_no_writes_and_loses_nothing(scope):
    leader, _, follower = trio(scope, LIMITED, "forceSnapshotSync=true")
    write_all(leader, create)
    follower.stop()

    # Short steps, so that the transfer cannot finish between two checks.
    follower.start().freeze()
    while "Getting a snapshot" not in follower.log.read_text():
        assert follower.process.poll() is None
        follower.process.send_signal(signal.SIGCONT)
        leader.query("ruok")
        follower.freeze()

    write_all(leader, put)
    leader.logs("memory is short")

    follower.process.send_signal(signal.SIGCONT)
    check_equal_trees(leader, follower.ready())
    check_peak(leader, follower)


def test_a_full_member_truncates_its_log(scope):
    former, *others = trio(scope, LIMITED)
    write_all(former, create)
    client = Pipeline(former)
    for server in others:
        Pipeline(server).sync()
    for server in others:
        server.freeze()

    client.send([create("/uncommitted")])
    former.await_transaction("/uncommitted")
    for server in (former, *others):
        server.stop()

    leader, _ = by_role(start_all(others))
    former.start().ready().logs(f"{DROPPED}; dropping the old one before loading the truncated log")
    equal(Pipeline(former).run([get("/uncommitted"), get(f"/{COUNT - 1}")]), [NO_NODE, 0])
    check_equal_trees(leader, former)
    check_peak(former, *others)


def test_a_full_server_restores_a_snapshot_that_it_wrote_under_writes(scope):
    server = Server(scope, LIMITED).start().ready()
    write_all(server, create)
    with concurrent.futures.ThreadPoolExecutor() as pool:
        updates = pool.submit(write_all, server, put)
        snapshot = server.snapshot()
        updates.result()

    server.restore(snapshot[:-100]).expect(400)
    server.restore(snapshot).expect(200)
    check_peak(server)
    server.logs("restored the uploaded snapshot")
    equal(Pipeline(server.ready()).one(get(f"/{COUNT - 1}")), 0)
    check_peak(server)


@pytest.mark.needs("zookeeper")
def test_a_full_follower_of_zookeeper(scope):
    follower, *others = ensemble(scope, 3, LIMITED, "snapshotSizeFactor=10")
    for server in others:
        server.program = ZOOKEEPER
    leader, _ = by_role(start_all(others))
    follower.start().ready()
    write_all(leader, create)

    snapshot_while(follower, lambda: write_all(leader, put))
    check_peak(follower)

    # The leader offers all of these updates as a DIFF.
    leader.command("snapshot?streaming=false", ROOT).expect(200)
    follower.stop()
    write_all(leader, put)
    follower.start().ready().logs("there is no memory for the transactions")
    follower.logs(DROPPED)
    check_equal_trees(follower, leader)
    check_peak(follower)
