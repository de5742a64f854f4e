"""The memory budget: the peak stays below the limit, and the server stays useful."""

import concurrent.futures
import random
import re

import pytest

from harness import wire
from harness.admin import PROMETHEUS, ROOT, Server, digest, ensemble
from harness.checks import equal, note_metric, wait
from harness.environment import run_binary
from harness.launcher import start_all
from harness.ports import free_port, raise_file_limit
from harness.wire import NO_NODE, delete, jute

from .load import (
    EPHEMERAL,
    MIB,
    QUOTA_EXCEEDED,
    REFUSED,
    Pipeline,
    by_role,
    create,
    get,
    ignoring_close,
    in_parallel,
    multi,
    put,
    trio,
    watch,
)

LIMIT_MIB = 128
LIMITED = f"memoryLimitInMb={LIMIT_MIB}\nmaxClientCnxns=0\nforceSync=no\nDigestAuthenticationProvider.superDigest={digest('root')}"
VALUE = 32 << 10
ADD_WATCH, RECURSIVE = 106, 1


def check_peak(*servers, limit=LIMIT_MIB):
    for server in servers:
        peak = server.peak_mib()
        print(f"  server {server.myid}: peak {peak} MiB")
        assert peak < limit, f"server {server.myid} took {peak} MiB"


def metric(server, series):
    value = float(re.search(rf"(?m)^{re.escape(series)} (\S+)", server.request("/metrics").body.decode())[1])
    return note_metric(series, value)


def events(server):
    return [row["kind"] for row in server.command("events", ROOT).json["rows"]]


def snapshot_while(server, work):
    with concurrent.futures.ThreadPoolExecutor() as pool:
        worker = pool.submit(work)
        while not worker.done():
            server.command("snapshot?streaming=false", ROOT).expect(200)
        worker.result()


def test_a_full_server_serves_what_does_not_grow(scope):
    server = Server(scope, LIMITED, PROMETHEUS, f"metricsProvider.httpPort={free_port()}").start().ready()
    assert f"os.memory.max={LIMIT_MIB}MB" in server.query("envi")
    client = Pipeline(server)
    count = client.until_refused(lambda n: create(f"/{n}", VALUE), 1)
    assert count * VALUE >= 88 * MIB, count
    assert metric(server, 'oxkeeper_memory_used_bytes{part="tree"}') > 0.99 * metric(server, "oxkeeper_memory_budget_bytes")
    equal([kind for kind in events(server) if "memory" in kind], ["memory_low", "memory_full"])

    new_acl = 7, "/0", 1, 31, "digest", "x" * VALUE + ":hash", -1
    equal(client.run([put("/0", VALUE + 1), multi(delete("/1"), create("/x", VALUE)), new_acl]), [REFUSED] * 3)
    same_acl = 7, "/0", 1, 31, "world", "anyone", -1
    equal(Pipeline(server).run([get("/0"), watch("/0"), put("/0", VALUE), multi(put("/1", VALUE)), same_acl]), [0] * 5)
    equal([client.one(request) for request in (delete("/0"), delete("/1"), create("/0", VALUE))], [0] * 3)
    snapshot_while(server, lambda: equal({client.one(put(f"/{n}", VALUE)) for n in range(2, count)}, {0}))
    check_peak(server)

    server.stop()
    check = run_binary("check", server.config).stdout
    assert f"the limit is {LIMIT_MIB} MiB, set by memoryLimitInMb" in check and "raise the limit" in check, check
    server.lines.append("memoryLimitInMb=48")
    server.configure()
    check = run_binary("check", server.config).stdout
    assert "NO-GO" in check and "creates will be refused" in check, check
    client = Pipeline(server.start().ready())
    equal(client.run([get(f"/{count - 1}"), watch("/2"), put("/2", VALUE), create("/lock")]), [0] * 4)
    equal(client.run([create("/x", VALUE), delete("/2")]), [REFUSED, 0])


def test_small_nodes(scope):
    server = Server(scope, LIMITED).start().ready()
    client, batch = Pipeline(server), 500
    count = batch * client.until_refused(lambda n: multi(*[create(f"/{n * batch + k}") for k in range(batch)]), 4)
    assert count > 700_000, count
    rewrites = (multi(*[put(f"/{n + k}", 0) for k in range(batch)]) for n in range(0, count, batch))
    snapshot_while(server, lambda: equal({client.one(request) for request in rewrites}, {0}))
    check_peak(server)
    server.stop()
    check_peak(server.start().ready())


def test_long_acls(scope):
    server = Server(scope, LIMITED).start().ready()
    entries = jute(*[field for k in range(999) for field in (1, "digest", f"user{k}:hash")])
    Pipeline(server).until_refused(lambda n: create(f"/{n}", 0, (1000, entries, 1, "digest", f"{n}:hash")), 8)
    server.snapshot()
    check_peak(server)


def test_a_watch_leak_stops_only_its_client(scope):
    server = Server(scope, LIMITED).start().ready()
    for length, batch in ((8, 2000), (100_000, 4)):
        leaker = Pipeline(server)
        leaker.until_closed(lambda n, length=length: watch(f"/{n:0{length}}"), batch)
        equal(Pipeline(server).run([watch("/other"), create(f"/node{length}")]), [NO_NODE, 0])
    paths = [f"/{n:01000}" for n in range(1000)]
    # A client would ignore the error of a setWatches.
    leaker = Pipeline(server)
    with pytest.raises(ConnectionError):
        for round_ in range(120):
            equal(leaker.one((101, bytes(8), 0, len(paths), *[f"/{round_}{path}" for path in paths], 0)), 0)
    server.logs("there is no memory for its watches")
    check_peak(server)


def test_clients_that_do_not_read_or_finish_are_closed(scope):
    server = Server(scope, LIMITED, PROMETHEUS, f"metricsProvider.httpPort={free_port()}").start().ready()
    client = Pipeline(server)
    equal(client.one(create("/large", 1_000_000)), 0)
    client.until_refused(lambda n: create(f"/{n}", VALUE), 8)
    hoarders = [Pipeline(server) for _ in range(300)]
    for hoarder in hoarders[:100]:
        hoarder.send([get("/large")] * 20)
    for hoarder in hoarders[100:]:
        with ignoring_close():
            hoarder.socket.sendall(jute(1_000_000, bytes(999_999)))
    server.logs("memory is short")
    assert metric(server, "oxkeeper_memory_buffered_bytes") > 0
    equal(client.run([get("/"), put("/0", 1)]), [0, 0])
    # While the hoarders still arrive, a large request looks like theirs.
    wait("large requests", lambda: Pipeline(server).run([get("/large"), put("/large", 1_000_000)]) == [0, 0])
    check_peak(server)
    for hoarder in hoarders:
        hoarder.drop()
    wait("empty buffers", lambda: metric(server, "oxkeeper_memory_buffered_bytes") == 0)


def test_many_large_responses_disconnect_no_reader(scope):
    server = Server(scope, LIMITED).start().ready()
    writer = Pipeline(server)
    paths = [f"/{n}" for n in range(40)]
    equal({writer.one(create(path, 1_000_000)) for path in paths}, {0})

    readers = [Pipeline(server) for _ in range(100)]
    results = in_parallel(lambda n: readers[n].run(get(paths[(n + k) % len(paths)]) for k in range(8)), range(len(readers)))
    equal(results, [[0] * 8] * len(readers))
    check_peak(server)


def test_readers_share_a_value_even_after_it_is_deleted(scope):
    server = Server(scope, LIMITED, PROMETHEUS, f"metricsProvider.httpPort={free_port()}").start().ready()
    writer = Pipeline(server)
    value = random.Random(1).randbytes(1_000_000)
    writer.call(wire.create("/large", value))

    # Each response is larger than the socket buffers, and together they are larger than the limit.
    readers = [Pipeline(server) for _ in range(60)]
    for reader in readers:
        reader.send([wire.multi(wire.MULTI_READ, [wire.get_data("/large")] * 5)])
        assert reader.input.peek(1)

    equal(writer.one(delete("/large")), 0)
    # The sockets' unsent output counts too: for each, its bound of 32 KiB and a segment of 64 KiB.
    most = 2 * len(value) + len(readers) * (96 << 10)
    wait("one counted copy", lambda: len(value) <= metric(server, "oxkeeper_memory_buffered_bytes") < most)

    equal({reader.read_frame().count(value) for reader in readers}, {5})
    wait("empty buffers", lambda: metric(server, "oxkeeper_memory_buffered_bytes") == 0)
    check_peak(server)


def test_a_slow_reader_outlasts_clients_that_hold_old_values(scope):
    server = Server(scope, LIMITED).start().ready()
    writer = Pipeline(server)
    paths = [f"/{n}" for n in range(20)]
    equal({writer.one(create(path, 1_000_000)) for path in paths}, {0})

    def hoard():
        for _ in range(16):
            equal({writer.one(put(path, 1_000_000)) for path in paths[:8]}, {0})
            hoarder = Pipeline(server)
            hoarder.send([wire.multi(wire.MULTI_READ, map(wire.get_data, paths[:8]))])
            assert hoarder.input.peek(1)

    # It holds the most, and for longest.
    slow = Pipeline(server)
    slow.send([wire.multi(wire.MULTI_READ, map(wire.get_data, paths))])
    left = int.from_bytes(slow.read(4), "big")
    with concurrent.futures.ThreadPoolExecutor() as pool:
        hoarding = pool.submit(hoard)
        while left:
            left -= len(slow.read(min(left, 128 << 10)))
            concurrent.futures.wait([hoarding], timeout=0.1)
        hoarding.result()

    server.logs("memory is short")
    equal(slow.one(get("/")), 0)
    check_peak(server)


def test_a_full_server_takes_over_a_client_with_many_watches(scope):
    server = Server(scope, LIMITED).start().ready()
    client = Pipeline(server)
    client.until_refused(lambda n: create(f"/{n}", VALUE), 8)
    for part in range(8):
        paths = [f"/{part:02}{n:031}" for n in range(2500)]
        equal(client.one((101, bytes(8), 0, len(paths), *paths, 0)), 0)
    equal(Pipeline(server).run([watch("/0"), delete("/0")]), [0, 0])
    check_peak(server)


def test_restored_watches_leave_room_for_connections(scope):
    server = Server(scope, LIMITED, "memoryLimitInMb=32").start().ready()
    client = Pipeline(server)
    client.until_refused(lambda n: create(f"/{n}", VALUE), 1)

    # Together they exceed the reserve for new watches and connections.
    for part in range(4):
        paths = [f"/{part}{n:099}" for n in range(1700)]
        equal(client.one((101, bytes(8), 0, len(paths), *paths, 0)), 0)
    equal(client.one(put("/0", VALUE)), 0)

    equal([Pipeline(server, source="127.0.0.2").one(get("/0")) for _ in range(20)], [0] * 20)


def test_connections(scope):
    raise_file_limit()
    server = Server(scope, LIMITED, "memoryLimitInMb=32").start().ready()
    first = Pipeline(server)
    first.until_refused(lambda n: create(f"/{n}", VALUE), 1)
    clients = []
    with ignoring_close():
        while len(clients) < 900:
            clients.append(Pipeline(server, source="127.0.0.2"))
    assert 250 < len(clients) < 900, len(clients)
    server.logs("there is no memory for more than")
    equal(first.one(get("/0")), 0)
    equal(Pipeline(server).one(delete("/0")), 0)
    check_peak(server, limit=32)


def test_an_ensemble_fills_and_synchronises_a_follower(scope):
    servers = trio(scope, LIMITED, "snapCount=500")
    clients = [Pipeline(server) for server in servers * 4]
    counts = in_parallel(lambda k: clients[k].until_refused(lambda n: create(f"/{k}-{n}", VALUE), 8), range(len(clients)))
    assert sum(counts) * VALUE >= 88 * MIB, counts

    def rewrite(k):
        for start in range(0, counts[k], 8):
            equal(set(clients[k].run(put(f"/{k}-{n}", VALUE) for n in range(start, min(start + 8, counts[k])))), {0})

    in_parallel(rewrite, range(len(clients)))
    check_peak(*servers)
    leader, _, behind = by_role(servers)
    behind.stop()
    others = [k for k in range(len(clients)) if servers[k % 3] is not behind]
    in_parallel(rewrite, others)
    behind.start().ready().logs("Getting a snapshot from leader")
    in_parallel(rewrite, others)
    equal(Pipeline(behind).one(create("/more", VALUE)), REFUSED)
    equal({clients[0 if servers[0] is not behind else 1].one(delete(f"/0-{n}")) for n in range(counts[0])}, {0})
    check_peak(*servers)
    assert "memory_full" in events(leader)


def test_the_events_of_one_transaction_stay_within_the_limit(scope):
    server = Server(scope, LIMITED).start().ready()
    owner, quiet = Pipeline(server), Pipeline(server)
    paths = [f"/{n:060}" for n in range(10_000)]
    owner.pipeline(create(path, flags=EPHEMERAL) for path in paths)
    equal(quiet.one(watch(paths[-1])), 0)

    watchers = [Pipeline(server) for _ in range(500)]
    for watcher in watchers:
        equal(watcher.one((ADD_WATCH, "/", RECURSIVE)), 0)
    owner.close()

    assert quiet.read_frame().endswith(paths[-1].encode())
    check_peak(server)

    def is_served(watcher):
        with ignoring_close():
            for _ in paths:
                equal(watcher.read_frame()[:4], jute(wire.EVENT_XID))
            return True

    assert 0 < sum(bool(is_served(watcher)) for watcher in watchers) < len(watchers)


def test_one_large_event_for_many_watchers_stays_within_the_limit(scope):
    raise_file_limit()
    server = Server(scope, LIMITED, "memoryLimitInMb=64").start().ready()
    writer, *watchers = (Pipeline(server) for _ in range(4000))
    for watcher in watchers:
        equal(watcher.one((ADD_WATCH, "/", RECURSIVE)), 0)

    equal(writer.one(create("/" + "x" * 15_000)), 0)
    check_peak(server, limit=64)


def test_a_burst_of_events_that_fits_in_memory_closes_no_watcher(scope):
    raise_file_limit()
    server = Server(scope, LIMITED, "memoryLimitInMb=64").start().ready()
    writer, *watchers = (Pipeline(server) for _ in range(1700))
    path = "/" + "x" * 60
    equal(writer.one(create(path)), 0)
    for watcher in watchers:
        equal(watcher.one((ADD_WATCH, path, RECURSIVE)), 0)

    equal(writer.run([put(path, 0)] * 100), [0] * 100)
    assert not any(watcher.is_closed() for watcher in watchers)
    check_peak(server, limit=64)


def test_a_burst_of_events_beside_paused_watchers_stays_within_the_limit(scope):
    raise_file_limit()
    server = Server(scope, LIMITED).start().ready()
    writer = Pipeline(server)

    def watched_path(letter, watchers):
        path = "/" + letter * 220
        equal(writer.one(create(path)), 0)
        for _ in range(watchers):
            equal(Pipeline(server).one((ADD_WATCH, path, RECURSIVE)), 0)
        return path

    # Their unread events take most of the buffers' half of the free memory.
    paused, busy = watched_path("x", 40), watched_path("y", 4800)
    writer.pipeline([put(paused, 0)] * 4000)

    equal(writer.one(multi(*[put(busy, 0)] * 64)), 0)
    check_peak(server)


def test_a_refused_multi_is_not_decoded_whole(scope):
    server = Server(scope, LIMITED, "memoryLimitInMb=64", f"jute.maxbuffer={8 * MIB}").start().ready()
    equal(Pipeline(server).one(multi(*[delete("/a")] * 440_000)), REFUSED)
    check_peak(server, limit=64)


def test_multis_of_many_small_operations_stay_within_the_limit(scope):
    server = Server(scope, LIMITED, "memoryLimitInMb=64").start().ready()
    clients = [Pipeline(server) for _ in range(2)]

    def fill(client):
        return client.until_refused(lambda n: multi(*(create(f"/{client.session:x}-{n}-{k}") for k in range(8000))), 1)

    assert sum(in_parallel(fill, clients)) > len(clients)
    equal(clients[0].one(multi(*[put("/", 0)] * 45_000)), REFUSED)
    server.logs("no memory for so many operations")
    check_peak(server, limit=64)


def test_many_large_writers(scope):
    servers = trio(scope, LIMITED)
    clients = [Pipeline(server) for server in servers * 8]
    equal(clients[0].one(create("/large")), 0)
    results = in_parallel(lambda client: {client.one(put("/large", 1_000_000)) for _ in range(8)}, clients)
    equal(results, [{0}] * len(clients))
    check_peak(*servers)


def move_leader(servers, target):
    run_binary("cli", "--server", f"127.0.0.1:{target.port}", "move-leader", str(target.myid))
    return by_role(servers)[0] is target


def test_a_leader_with_less_memory_hands_over(scope):
    servers = ensemble(scope, 3, LIMITED)
    small = servers[2]
    small.lines.append("memoryLimitInMb=48")
    start_all(servers)
    wait("its leadership", lambda: move_leader(servers, small))
    client = Pipeline(small)
    equal({client.one(create(f"/{n}", VALUE)) for n in range(1200)}, {0})
    assert by_role(servers)[0] is not small


def test_limits_of_one_session(scope):
    leader, follower, _ = trio(scope, "maxSessionWatches=3\nmaxSessionEphemerals=2")
    client, ephemeral = Pipeline(follower), lambda path: create(path, flags=1)
    equal(client.run(map(ephemeral, ("/a", "/b", "/c"))), [0, 0, QUOTA_EXCEEDED])
    equal(client.run([put("/a", 1), delete("/b"), ephemeral("/c"), create("/d"), ephemeral("/e")]), [0] * 4 + [QUOTA_EXCEEDED])
    equal(client.run(map(watch, ("/a", "/c", "/d", "/", "/a"))), [0, 0, 0, QUOTA_EXCEEDED, 0])
    equal(Pipeline(leader).run([ephemeral("/e"), watch("/")]), [0, 0])


def test_pipelined_reads_of_a_new_node_stay_within_the_limit(scope):
    server = Server(scope, LIMITED).start().ready()
    client = Pipeline(server)

    # The first read takes several slices, and together the responses exceed the limit.
    reads = [wire.multi(wire.MULTI_READ, [wire.get_data("/z")] * parts) for parts in [30] + [15] * 700]
    with concurrent.futures.ThreadPoolExecutor() as pool:
        pool.submit(client.send, [create("/z", 14_000), *reads])
        equal({client.result() for _ in range(1 + len(reads))}, {0})

    check_peak(server)
