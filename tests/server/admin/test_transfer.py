"""Leader transfer over HTTP, in the shell and on a clean stop."""

import re

import pytest

from harness.admin import ROOT, Server, digest, ensemble
from harness.checks import TIMEOUT, equal, note_metric, wait
from harness.environment import ZOOKEEPER, run_binary
from harness.launcher import start_all
from harness.ports import HOST


def move(server, target, headers=ROOT):
    return server.command(f"move_leader?id={target}", headers, "POST")


def shell(server, *lines):
    done = run_binary("cli", "--quiet", "-server", f"{HOST}:{server.port}", input="\n".join(lines))
    return done.stdout + done.stderr


def leader(server):
    return server.command("leader").json.get("leader_id")


def transfers(server):
    """The results that this server has counted."""
    counts = server.request("/metrics").expect(200).by_label("oxkeeper_leader_transfers_total")
    note_metric("oxkeeper_leader_transfers_total", sum(counts.values()))
    return {result: int(count) for result, count in counts.items() if count}


def audited(server):
    lines = (server.dir / "zookeeper_audit.log").read_text().split("\n")[:-1]
    return [re.sub(r"0x\w+", "ID", line.partition(": ")[2]).split("\t") for line in lines if "moveLeader" in line]


def test_transfers_are_counted_and_audited(scope):
    servers = ensemble(scope, 3, "audit.enable=true")
    first, second = start_all(servers[:2])
    first.client().protect_root((31, "digest", digest("root")), (15, "world", "anyone"))
    equal(leader(first), 2)
    move(first, 1, {}).expect(401)
    move(first, 1, {"Authorization": "digest eve:wrong"}).expect(403)
    move(first, 9).expect(400)
    move(first, 1).expect(200)
    shell(first, "move-leader 2")
    shell(first, "addauth digest root:secret", "move-leader 2")
    expected = [
        [*session, f"user={HOST}{user}", f"ip={HOST}", "operation=moveLeader", f"target={target}", f"result={result}"]
        for session, user, target, result in [
            ([], "", 1, "failure"),
            ([], ",eve", 1, "failure"),
            ([], ",root", 9, "failure"),
            ([], ",root", 1, "success"),
            (["session=ID"], "", 2, "failure"),
            (["session=ID"], ",root", 2, "success"),
        ]
    ]
    wait("the audit records", lambda: len(audited(first)) >= len(expected))
    equal((audited(first), audited(second)), (expected, []))
    equal((transfers(first), transfers(second)), ({"completed": 2, "refused": 4}, {"completed": 2}))


def test_transfer_keeps_connections(scope):
    servers = start_all(ensemble(scope, 3, observers=1))
    clients = [server.client() for server in servers]
    for via, target in [(1, 1), (1, 2), (1, 3), (4, 1)]:
        equal(move(servers[via - 1], target).expect(200).json["leader_id"], target)
        for n, client in enumerate(clients):
            client.create(f"/{via}-{target}-{n}", ephemeral=True)
        equal({leader(server) for server in servers}, {target})
    servers[0].process.terminate()
    equal(servers[0].process.wait(TIMEOUT), 0)
    for n, client in enumerate(clients[1:]):
        client.create(f"/stopped-{n}")
        assert client.exists("/1-1-0")


def test_transfer_refusals(scope):
    first, second, third, _ = start_all(ensemble(scope, 3, observers=1))
    client = first.client()
    client.protect_root((31, "digest", digest("root")), (15, "world", "anyone"))
    assert "not authorised" in shell(first, "move-leader 1")
    assert "Server 1 is the leader" in shell(first, "addauth digest root:secret", "move-leader 1")
    assert "must be a number" in shell(first, "move-leader zk2")
    move(first, 2, {}).expect(401)
    move(first, 2, {"Authorization": "digest root:wrong"}).expect(403)
    first.command("move_leader?id=2", ROOT).expect(405)
    for bad in ["", "two", "2&id=3", "9" * 30]:
        move(first, bad).expect(400, "one server ID")
    wait("the learners", lambda: (first.metric("synced_followers"), first.metric("synced_observers")) == (2, 1))
    second.client().create("/in-sync")
    move(second, 9).expect(400, "not a member")
    move(second, 4).expect(400, "observer")
    third.freeze()
    move(second, 3).expect(409, "lagging")
    third.stop()
    wait("the loss of a follower", lambda: first.metric("synced_followers") == 1)
    move(first, 3).expect(409, "down")
    client.create("/unchanged")
    equal(leader(second), 1)
    move(Server(scope).start().ready(), 1).expect(400, "standalone")


def test_stop_is_bounded_with_frozen_followers(scope):
    servers = start_all(ensemble(scope, 3, "syncLimit=1000"))
    leading = servers.pop(leader(servers[0]) - 1)
    for server in servers:
        server.freeze()
    leading.process.terminate()
    equal(leading.process.wait(TIMEOUT), 0)
    leading.logs("stopping without a leader transfer")


def test_transfer_to_a_dedicated_leader(scope):
    servers = start_all(ensemble(scope, 3, "leaderServes=no"))
    old = leader(servers[0])
    target = old % 3 + 1
    move(servers[target - 1], target).expect(200)
    servers[target - 1].request("/readyz").expect(503, "leaderServes=no")
    servers[old - 1].client().create("/served")
    equal(transfers(servers[target - 1]), {"disconnected": 1})


def check_mixed_ensemble(scope, program):
    first, second, other = ensemble(scope, 3)
    other.program = program
    start_all([first, second])
    other.start().ready()
    client = second.client()
    assert "ordinary election" in shell(other, "move-leader 1")
    move(first, 3).expect(409, "ordinary election")
    move(first, 1).expect(200)
    client.create("/kept")
    wait("the other server to rejoin", lambda: first.metric("synced_followers") == 2)
    first.process.terminate()
    first.logs("stopping without a leader transfer")
    wait("an election", lambda: leader(second) in (2, 3) and leader(other) in (2, 3))
    assert other.ready().client().exists("/kept")


@pytest.mark.needs("zookeeper")
def test_transfer_with_zookeeper(scope):
    check_mixed_ensemble(scope, ZOOKEEPER)
