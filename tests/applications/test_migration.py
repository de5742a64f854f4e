"""Runs real applications on three members that change under them."""

import signal

import pytest

from harness.environment import OXKEEPER, ZOOKEEPER
from harness.launcher import QUICK_JVM, Server, form_ensemble, start_all

from .rounds import await_progress, start_work, verify

pytestmark = [pytest.mark.full, pytest.mark.needs("javac", "mvn", "zookeeper")]


def followers_first(servers):
    for server in servers:
        server.wait()
    return sorted(servers, key=lambda server: server.mode() == "leader")


def migrate(servers, program, application):
    for server in followers_first(servers):
        server.stop(signal.SIGTERM)
        server.start([*program, server.config])
        followers_first(servers)
        await_progress(application, f"server {server.myid} moved to {program[0]}")


@pytest.mark.parametrize("name", ["Kafka", "Solr", "Flink"])
def test_migration_and_back(scope, name):
    servers = [Server(scope, "admin.enableServer=false", program=ZOOKEEPER, myid=n) for n in (1, 2, 3)]
    for server in servers:
        server.variables["SERVER_JVMFLAGS"] = QUICK_JVM
    form_ensemble(servers)
    start_all(servers)
    application = start_work(scope, name, servers)
    await_progress(application, "the start")

    migrate(servers, OXKEEPER, application)
    leader = followers_first(servers)[-1]
    leader.stop()
    await_progress(application, "the leader's crash")
    leader.start()
    migrate(servers, ZOOKEEPER, application)

    verify(application)
