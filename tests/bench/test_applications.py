"""A smoke test of bench/applications.py. The workloads check their own results, and rates are not judged."""

import json
import signal
from xml.etree import ElementTree

import pytest

from harness.launcher import ROOT, Process


@pytest.mark.full
@pytest.mark.needs("zookeeper", "javac", "mvn", "cc")
@pytest.mark.parametrize("servers", [1, 3])
def test_every_workload_completes_on_both_products(scope, servers):
    options = f"--servers {servers} --disks 2 --read-shares 70 --rounds 1 --secs 0.5 --warm-up 0 --aged-nodes 4000"
    benchmark = Process(scope, "benchmark")
    benchmark.start([ROOT / "bench/applications.py", *options.split(), "--json", "rows.json", "--svg", "plot.svg"])
    # Unlike the scope's SIGKILL, this lets the benchmark stop its servers.
    scope.callback(benchmark.stop, signal.SIGTERM)

    assert benchmark.process.wait() == 0

    rows = json.loads((benchmark.dir / "rows.json").read_text())
    assert [row["workload"] for row in rows] == ["locks", "caches", "inserts", "fan-out", "discovery", "reads-70"]
    assert all(row[product][0]["operations"] > 0 for row in rows for product in ("oxkeeper", "zookeeper"))
    assert len(ElementTree.parse(benchmark.dir / "plot.svg").findall(".//{*}circle")) == 2
