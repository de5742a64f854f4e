"""The Prometheus text passes promtool, except for the style of the names that ZooKeeper chose."""

import pathlib
import re
import subprocess

import pytest

from harness.admin import ensemble
from harness.certificates import certificate, stores
from harness.checks import equal
from harness.launcher import start_all

pytestmark = pytest.mark.needs("promtool")


RECORDED = pathlib.Path(__file__).resolve().parents[3] / "crates/oxkeeper-server/tests/prometheus-3.9.5.txt"
NAME_STYLE = re.compile(r'should have "_total" suffix|should not have "_count" suffix|abbreviated units')


def test_promtool_objects_only_to_zookeepers_names(scope):
    inherited = {line.split()[0] for line in RECORDED.read_text().splitlines()}
    inherited |= {"ttl_node_created_count", "ttl_node_deleted_count"}  # From ZooKeeper 3.10.
    servers = start_all(ensemble(scope, 2, "sslQuorum=true", stores(certificate(scope, "member"))))
    for number, server in enumerate(servers):
        server.client().create(f'/{number} "quoted" \\ {{é}}')
        text = server.request("/metrics").expect(200, 'expiry_timestamp_seconds{port="quorum"}').body
        check = subprocess.run(["promtool", "check", "metrics"], input=text, capture_output=True, check=False)
        findings = (check.stdout + check.stderr).decode().splitlines()
        equal([f for f in findings if f and not (f.split()[0] in inherited and NAME_STYLE.search(f))], [])
        assert check.returncode in (0, 3), f"promtool exited with {check.returncode}"
