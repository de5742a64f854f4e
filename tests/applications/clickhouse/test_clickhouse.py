"""Tests keeperExtensions with ClickHouse's own client, and in ensembles with ZooKeeper."""

import importlib.util
import struct

import pytest

from harness import wire
from harness.checks import equal
from harness.clickhouse import Query, clickhouse, fill, requests, scan
from harness.cluster import Cluster
from harness.launcher import Scope, Server, command

from .s3 import Bucket

pytestmark = [
    pytest.mark.full,
    pytest.mark.needs("zookeeper"),
    pytest.mark.skipif(not importlib.util.find_spec("chdb"), reason="needs tests/python --with clickhouse"),
]

CHECK_NOT_EXISTS, CREATE_IF_NOT_EXISTS, CHECK_STAT = 501, 502, 504
ANY_VERSION = struct.pack(">i", -1)
READ_ACL = wire.acl((1, "world", "anyone"))


def start(scope: Scope, layout: str, *settings: str) -> list[Server]:
    """One letter per server: `o` for Oxkeeper, `j` for ZooKeeper. The last one leads."""
    # The long tick keeps connections open through an election on a slow machine.
    return Cluster(scope).configure(layout, "keeperExtensions=true", "tickTime=10000", *settings).start()


def connect(server: Server, flags: str) -> wire.Client:
    client = wire.Client(server.port)
    equal(client.call(wire.get_data("/keeper/feature_flags"))[4:6].hex(), flags)
    return client


def synced(server: Server) -> wire.Client:
    client = wire.Client(server.port)
    client.sync()
    return client


def dump(client: wire.Client, path: str = "") -> dict[str, bytes]:
    """The data and stat of every node that clients have created."""
    nodes = {}
    for child in (f"{path}/{name}" for name in client.children(path or "/") if name != "zookeeper"):
        nodes |= {child: bytes(client.call(wire.get_data(child))), **dump(client, child)}
    return nodes


def create_and_drop_replicas(query: Query, server: Server) -> None:
    for name in "ab":
        query(f"CREATE TABLE {name} (n UInt64) ENGINE = ReplicatedMergeTree('/tables/t', '{name}') ORDER BY n")
    equal(synced(server).children("/tables/t/replicas"), ["a", "b"])
    for name in "ab":
        query(f"DROP TABLE {name} SYNC")
    equal(synced(server).children("/tables"), [])


def replay_inserts(client: wire.Client) -> None:
    """The multi with which a replicated insert claims a block number unless the block is a duplicate."""

    def results(*parts: tuple[int, int, bytes]) -> bytes:
        encoded = b"".join(struct.pack(">i?i", kind, False, error) + body for kind, error, body in parts)
        return encoded + struct.pack(">i?i", -1, True, -1)

    for path in ("/t", "/t", "/t/blocks", "/t/numbers"):
        equal(bytes(client.call((CREATE_IF_NOT_EXISTS, wire.create(path)[1]))), wire.sized(path.encode()))
    insert = wire.multi(
        wire.MULTI,
        [
            wire.operation(CHECK_NOT_EXISTS, "/t/blocks/hash", ANY_VERSION),
            wire.create("/t/numbers/block-", flags=2),
            wire.create("/t/blocks/hash", b"all_0_0_0"),
        ],
    )
    created = [(wire.CREATE, 0, wire.sized(path)) for path in (b"/t/numbers/block-0000000000", b"/t/blocks/hash")]
    equal(bytes(client.call(insert)), results((CHECK_NOT_EXISTS, 0, b""), *created))
    equal(bytes(client.call(insert)), results(*((-1, code, struct.pack(">i", code)) for code in (-110, -2, -2))))
    stat = bytes(client.call(wire.get_data("/t/blocks")))[-68:]
    client.call(wire.operation(CHECK_STAT, "/t/blocks", ANY_VERSION + stat))
    client.call(wire.operation(CHECK_NOT_EXISTS, "/no/such/parent", ANY_VERSION))


def test_keeper_map(scope: Scope) -> None:
    servers = start(scope, "o")
    query = clickhouse(scope, servers)
    fill(query, "map", 50_000)
    before = requests(servers)
    scan(query, "map", 50_000)
    count = requests(servers) - before
    assert count < 50, f"the scan took {count} requests"
    equal(query("SELECT value FROM map WHERE key IN (7, 50000)"), "7")
    equal(query("SELECT count() FROM map WHERE key = 50000"), "0")
    query("INSERT INTO map VALUES (7, 'seven'), (50000, 'new')")
    equal(query("SELECT value FROM map WHERE key IN (7, 50000) ORDER BY key"), "seven\nnew")
    # A join does not remove duplicate keys from its multi-read.
    query("INSERT INTO map VALUES (8, repeat('x', 100))")
    join = "FROM (SELECT toUInt64(8 + number * 0) AS key FROM numbers(100000)) AS keys JOIN map USING key"
    equal(query(f"SELECT sum(length(map.value)) {join}"), "10000000")


def test_large_reads_work_as_without_the_extensions(scope: Scope) -> None:
    """With one thread, the scan's response exceeds 128 MiB and the lookup's request 16 MiB."""
    query = clickhouse(scope, start(scope, "o", "jute.maxbuffer=16000000"))
    query("CREATE TABLE map (key String, value String) ENGINE = KeeperMap('/map') PRIMARY KEY key")
    key = "leftPad(toString(number), 200, 'k')"
    for first in range(0, 70_000, 5000):
        query(f"INSERT INTO map SELECT {key}, repeat('v', 2100) FROM numbers({first}, 5000)")
    for condition in ("1", f"key IN (SELECT {key} FROM numbers(70000))"):
        equal(query(f"SELECT sum(length(value)) FROM map WHERE {condition} SETTINGS max_threads = 1"), "147000000")


def test_transactions_use_list_with_data(scope: Scope) -> None:
    query = clickhouse(scope, start(scope, "o"), "<allow_experimental_transactions>1</allow_experimental_transactions>")
    query("CREATE TABLE t (n UInt64) ENGINE = MergeTree ORDER BY n")
    for sql in ("BEGIN TRANSACTION", "INSERT INTO t SELECT 1", "COMMIT"):
        query(sql)
    equal(query("SELECT n FROM t"), "1")


def test_oversized_insert_fails_once_and_keeps_the_session(scope: Scope) -> None:
    [server] = start(scope, "o")
    query = clickhouse(scope, [server])
    fill(query, "map", 10)
    try:
        query("INSERT INTO map SELECT number, toString(number) FROM numbers(50000)")
    except RuntimeError as error:
        assert "Bad arguments" in str(error), error
    else:
        raise AssertionError("the insert exceeds jute.maxbuffer")
    scan(query, "map", 10)
    log = server.log.read_text()
    equal(log.count("raise jute.maxbuffer"), 1)
    assert "closed the connection" not in log and "zk_global_sessions\t1\n" in server.query("mntr")


def test_replicated_tables(scope: Scope) -> None:
    servers = start(scope, "ooo")
    create_and_drop_replicas(clickhouse(scope, servers[:1]), servers[0])


def test_s3_queue(scope: Scope) -> None:
    """Two consumers share a queue. Their replacements must skip the files that the server records as processed."""
    [server], bucket = start(scope, "o"), Bucket(scope)
    query = clickhouse(scope, [server])
    for mode, settings in (("ordered", ", buckets = 2"), ("unordered", "")):
        queue = f"""(n UInt64) ENGINE = S3Queue('{bucket.url}/{mode}/*.csv', NOSIGN, 'CSV')
            SETTINGS mode = '{mode}', keeper_path = '/queues/{mode}', processing_threads_num = 2,
            commit_on_select = 1{settings}"""
        for first in (0, 20):
            for name, start_at in (("a", first), ("b", first + 10)):
                table, files = f"{mode}_{name}", range(start_at, start_at + 10)
                bucket.objects |= {f"{mode}/{n:03}.csv": f"{n}\n".encode() for n in files}
                query(f"CREATE TABLE {table} {queue}" if first == 0 else f"ATTACH TABLE {table}")
                # chDB 26.12 streams nothing into a materialized view, also on ZooKeeper.
                rows = query(f"SELECT n FROM {table} SETTINGS stream_like_engine_allow_direct_select = 1")
                equal(sorted(map(int, rows.split())), list(files))
            for name in "ab":
                query(f"DETACH TABLE {mode}_{name} SYNC")
    equal(len(synced(server).children("/queues/unordered/processed")), 40)


def use_identity_below_a_read_only_root(scope: Scope, settings: str) -> None:
    """With the extensions, ClickHouse sends create-if-not-exists for every ancestor, including the children of the root."""
    [server] = start(scope, "o", settings)
    client = wire.Client(server.port)
    for path in ("/clickhouse", "/maps", "/maps/map", "/tables"):
        client.call(wire.create(path))
    client.call(wire.operation(wire.SET_ACL, "/", READ_ACL + ANY_VERSION))
    query = clickhouse(scope, [server], zookeeper="<identity>user:password</identity>")
    query("CREATE TABLE t (n UInt64) ENGINE = ReplicatedMergeTree('/tables/shard/t', 'a') ORDER BY n")
    equal(client.children("/tables"), ["shard"])
    fill(query, "map", 10)
    scan(query, "map", 10)


def test_identity_with_extensions(scope: Scope) -> None:
    use_identity_below_a_read_only_root(scope, "keeperExtensions=true")


def test_identity_without_extensions(scope: Scope) -> None:
    use_identity_below_a_read_only_root(scope, "keeperExtensions=false")


def test_leader_kill(scope: Scope) -> None:
    *followers, leader = start(scope, "ooo")
    query = clickhouse(scope, followers[:1])
    fill(query, "map", 1000)
    leader.stop()
    query("INSERT INTO map SELECT number, toString(number) FROM numbers(1000, 1000)")
    scan(query, "map", 2000)
    assert "closed the connection" not in followers[0].log.read_text(), "ClickHouse lost its session"
    create_and_drop_replicas(query, followers[1])


def test_zookeeper_follows_and_then_leads(scope: Scope) -> None:
    ours, java, leader = start(scope, "ojo")
    client = connect(ours, "f220")
    replay_inserts(client)
    query = clickhouse(scope, [ours])
    fill(query, "map", 100)
    equal(dump(synced(java)), dump(synced(leader)))
    assert "zk_digest_mismatches_count\t0\n" in java.query("mntr")

    # ZooKeeper wins the election with the higher ID, now that it has every transaction.
    leader.stop()
    java.wait(expected="Mode: leader")
    ours.wait()
    equal(client.socket.recv(1), b"")
    connect(ours, "c020")
    query("INSERT INTO map SELECT number, toString(number) FROM numbers(100, 100)")
    scan(query, "map", 200)
    create_and_drop_replicas(query, java)


def test_zookeeper_reads_the_files(scope: Scope) -> None:
    [server] = start(scope, "o")
    replay_inserts(connect(server, "f220"))
    expected = dump(synced(server))
    server.stop()
    server.start([*command("3.9.6"), server.config])
    server.wait()
    equal(dump(synced(server)), expected)
    assert "zk_digest_mismatches_count\t0\n" in server.query("mntr")
