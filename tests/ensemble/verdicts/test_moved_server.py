"""`check` does not take a server for stopped because its zoo.cfg now names another address."""

import subprocess

import pytest

from harness.checks import TIMEOUT, wait
from harness.cluster import Cluster
from harness.environment import BINARY
from harness.ports import HOST

from .servers import EXIT_STATUS

# As in a container. Root then cannot see the descriptors of a process with more capabilities.
WITHOUT_PTRACE = ["setpriv", "--inh-caps=-all", "--bounding-set=-sys_ptrace"]


def move(server, *keys):
    text = server.config.read_text()
    for key in keys:
        assert f"{key}={HOST}" in text
        text = text.replace(f"{key}={HOST}", f"{key}=127.0.0.2")
    server.config.write_text(text)


def check(server, prefix=()):
    """The exit status, and the report on one line."""
    argv = [*prefix, BINARY, "check", server.config]
    result = subprocess.run(argv, stdout=subprocess.PIPE, text=True, timeout=TIMEOUT, check=False)
    return result.returncode, " ".join(result.stdout.split())


def assert_must_not_stop(server, prefix=()):
    status, report = check(server, prefix)
    assert "stopping it now risks an outage" in report
    assert status == EXIT_STATUS["no-go"], report


def test_a_voter_whose_client_port_refuses_the_query(scope):
    moved, other, _ = Cluster(scope).configure("ooo", "maxClientCnxns=1").start()
    other.stop()
    wait("a client to take the only connection", moved.client)

    move(moved, "server.1")
    assert_must_not_stop(moved)


@pytest.mark.needs("root", "setpriv")
def test_a_voter_whose_sockets_are_hidden(scope):
    moved, other, _ = Cluster(scope).configure("ooo").start()
    other.stop()

    move(moved, "server.1", "clientPortAddress")
    assert_must_not_stop(moved, WITHOUT_PTRACE)


def test_a_leader_is_known_from_the_others_votes(scope):
    *_, leader = Cluster(scope).configure("ooo").start()

    move(leader, "server.3", "clientPortAddress")
    _, report = check(leader)
    assert "restart it last" in report
