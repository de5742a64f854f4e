"""Each architecture leads the other, and then opens the files that the other wrote."""

import os
import signal

import pytest

from harness.environment import OXKEEPER
from harness.launcher import ROOT, Server, command, form_ensemble, start_all

from .failover.workload import session


def check(servers, expected):
    for server in servers:
        with session(server) as zk:
            assert {f"/nodes/{name}": zk.get(f"/nodes/{name}")[0] for name in zk.get_children("/nodes")} == expected
        assert "zk_digest_mismatches_count\t0" in server.query("mntr")
        assert "zk_wounded\t1" not in server.query("mntr")


@pytest.fixture
def arm():
    if "OXKEEPER_ARM_BIN" not in os.environ:
        pytest.skip("needs OXKEEPER_ARM_BIN, which the part `arm` sets")
    return [ROOT / "packaging/run", *command(os.environ["OXKEEPER_ARM_BIN"])]


@pytest.mark.full
def test_mixed_ensemble(scope, arm):
    # Snapshots are frequent, so that both kinds of file are exchanged.
    lines = ("admin.enableServer=false", "snapCount=100")
    servers = [Server(scope, *lines, program=program, myid=n + 1) for n, program in enumerate([OXKEEPER, arm, OXKEEPER])]
    form_ensemble(servers)
    written = {}
    for _ in range(2):
        # Server 2 has the higher ID and stops last, so it wins.
        start_all(servers[:2])
        start_all(servers[2:])
        with session(servers[2]) as zk:
            for n in range(150):
                value = bytes(range(256)) * n
                written[zk.create("/nodes/n", value, sequence=True, makepath=True)] = value
        check(servers, written)
        assert servers[1].mode() == "leader"
        for server in (servers[0], servers[2], servers[1]):
            server.stop(signal.SIGTERM)
            server.program = OXKEEPER if server.program is arm else arm
            server.configure()
