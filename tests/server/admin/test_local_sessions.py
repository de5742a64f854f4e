"""Local sessions in ensembles of Oxkeeper and ZooKeeper, observed through each server's session metrics."""

import pytest

from harness import wire
from harness.admin import ensemble
from harness.checks import equal, wait
from harness.environment import OXKEEPER, ZOOKEEPER
from harness.launcher import start_all

pytestmark = pytest.mark.needs("zookeeper")


EPHEMERAL_ON_LOCAL_SESSION = -120


def start(scope, programs, upgrading, on_leader=True):
    servers = ensemble(scope, 2, f"localSessionsUpgradingEnabled={upgrading}")
    for server, program, enabled in zip(servers, programs, (True, on_leader), strict=True):
        server.program = program
        server.lines.append(f"localSessionsEnabled={enabled}")
    equal(start_all(servers)[1].metric("server_state"), "leader")
    return servers


def sessions(server):
    return server.metric("local_sessions"), server.metric("global_sessions")


def exercise(scope, *programs):
    for upgrading in (True, False):
        servers = start(scope, programs, upgrading)
        for server in servers:
            client = server.client()
            client.create(f"/{server.port}")
            equal((client.one((wire.SYNC, "/")), sessions(server)), (0, (1, 0)))
            error = client.one(wire.create("/ephemeral", ephemeral=True))
            equal((error, sessions(server)), (0, (0, 1)) if upgrading else (EPHEMERAL_ON_LOCAL_SESSION, (1, 0)))
            equal(client.one((wire.CLOSE_SESSION,)), 0)
            wait("the session's end", lambda server=server: sessions(server) == (0, 0))
        for server in servers:
            equal(server.metric("digest_mismatches_count"), 0)
        for server in servers:
            server.stop()


def test_zookeeper_leads(scope):
    exercise(scope, OXKEEPER, ZOOKEEPER)


def test_zookeeper_follows(scope):
    exercise(scope, ZOOKEEPER, OXKEEPER)


def test_leader_without_local_sessions(scope):
    follower, _ = start(scope, (OXKEEPER, ZOOKEEPER), upgrading=True, on_leader=False)
    follower.client().create("/a")
    equal(sessions(follower), (0, 1))
