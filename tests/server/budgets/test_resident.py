"""Resident memory: deletes give it back, it stops growth near the limit, and the limit follows a resize."""

import random

import pytest

from harness.admin import OXKEEPER, PROMETHEUS, Server
from harness.checks import equal, wait
from harness.cluster import Cluster, hosts
from harness.network import RESET
from harness.ports import free_port
from harness.wire import delete

from .load import MIB, REFUSED, Pipeline, create, get, multi, trio
from .test_budget import check_peak, metric

LIMITED = "memoryLimitInMb=128m\nforceSync=no\nsnapCount=10000000"


def resident(server):
    return server.memory_kib()["RssAnon"] << 10


def run_in_batches(client, requests, batch):
    for start in range(0, len(requests), batch):
        equal(client.one(multi(*requests[start : start + batch])), 0)


def delete_most(client, paths):
    """Returns the scattered tenth that is left."""
    shuffled = random.Random(1).sample(paths, len(paths))
    kept = len(paths) // 10
    run_in_batches(client, [delete(path) for path in shuffled[kept:]], 500)
    return shuffled[:kept]


def test_every_member_reclaims_the_gaps_between_values(scope):
    servers = trio(scope, LIMITED)
    client = Pipeline(servers[1])
    kept = []

    for size in 1500, 4800, 20_000, 50_000, 100_000:
        paths = [f"/{size}-{n}" for n in range(30 * MIB // size)]
        run_in_batches(client, [create(path, size) for path in paths], 100_000 // size)
        kept += delete_most(client, paths)
        wait("the compaction", lambda: max(map(resident, servers)) < 60 * MIB)

    check_peak(*servers)
    for server in servers:
        equal(set(Pipeline(server).run(map(get, kept))), {0})


def test_deleted_small_nodes_keep_no_capacity(scope):
    server = Server(scope, LIMITED, PROMETHEUS, f"metricsProvider.httpPort={free_port()}").start().ready()
    client = Pipeline(server)
    used = 'oxkeeper_memory_used_bytes{part="tree"}'
    paths = [f"/{n}" for n in range(100_000)]
    run_in_batches(client, [create(path) for path in paths], 500)
    full = metric(server, used)

    kept = delete_most(client, paths)

    wait("the compaction", lambda: metric(server, used) < full / 10 + 1.5 * MIB)
    equal(set(client.run(map(get, kept))), {0})


def leave_gaps_between_acls(client):
    """Compaction does not move ACLs. Returns the nodes that are left."""
    kept = []
    for size in 2000, 3000, 4000:
        paths = [f"/{size}-{n}" for n in range(30 * MIB // size)]
        run_in_batches(client, [create(path, acl=(1, 31, "digest", f"{path}:".ljust(size, "x"))) for path in paths], 20)
        kept += delete_most(client, paths)
    return kept


def test_memory_that_cannot_be_compacted_stops_growth_until_it_is_freed(scope):
    server = Server(scope, LIMITED).start().ready()
    client = Pipeline(server)
    kept = leave_gaps_between_acls(client)

    client.until_refused(lambda n: create(f"/{n}", 32 << 10), 1)
    server.logs("MiB are resident")
    check_peak(server)

    run_in_batches(client, [delete(path) for path in kept], 500)
    wait("growth", lambda: client.one(create("/again", 32 << 10)) == 0)


@pytest.mark.needs("network")
def test_a_leaders_snapshot_is_not_loaded_beside_memory_that_cannot_be_compacted(scope):
    settings = "forceSync=no", "snapCount=10000000", "forceSnapshotSync=true", "initLimit=300"
    cluster = Cluster(scope).configure("ooo", *settings, own_hosts=True)
    follower, _, leader = cluster.servers
    follower.configure("memoryLimitInMb=128")
    cluster.start()

    client = leader.client()
    leave_gaps_between_acls(client)
    follower.client().sync()
    cluster.network.cut([follower.host], hosts(cluster.servers), RESET)
    for n in range(200):
        equal(client.one(create(f"/{n}", 300_000)), 0)

    # The rate lets the server measure its memory meanwhile, also on a busy machine.
    with cluster.slow_member(follower, link_rate=10_000_000):
        cluster.network.heal()
        wait("the new nodes", lambda: follower.client().exists("/199"))

    check_peak(follower)


@pytest.mark.needs("root", "unshare")
def test_the_limit_follows_a_resize(scope):
    """The server sees its own /proc/meminfo, which works with either version of cgroups."""
    meminfo = scope.dir / "meminfo"
    meminfo.touch()

    def resize(mib):
        # In place, so that the server never reads an empty file.
        with meminfo.open("r+") as file:
            file.write(f"MemTotal: {mib << 10:10} kB\n")

    resize(96)
    program = ["unshare", "--mount", "sh", "-c", 'mount --bind "$0" /proc/meminfo && exec "$@"', meminfo, *OXKEEPER]
    server = Server(scope, "forceSync=no", program=program).start().ready()
    client = Pipeline(server)
    client.until_refused(lambda n: create(f"/{n}", 64 << 10), 8)

    resize(192)
    server.logs("the memory limit is now 192 MiB")
    equal(client.run([create(f"/more-{n}", 64 << 10) for n in range(8)]), [0] * 8)
    assert "os.memory.max=192MB" in server.query("envi")

    resize(96)
    server.logs("the memory limit is now 96 MiB")
    equal(client.one(create("/again", 64 << 10)), REFUSED)
