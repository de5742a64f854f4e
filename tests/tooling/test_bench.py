"""The benchmarks' warm-up rule, chart and report."""

import itertools
import json
import subprocess

from harness.launcher import ROOT
from harness.warmup import until_steady

APPLICATIONS = ROOT / "bench/applications.py"


def test_a_short_plateau_does_not_end_the_warm_up():
    rates = [10, 20, 20, 19, 40, 60, 61, 58, 62]
    assert until_steady(iter(rates).__next__) == (rates, True)


def test_a_rate_that_keeps_rising_is_never_steady():
    rates = (1.02**window for window in itertools.count())
    assert not until_steady(rates.__next__)[1]


def test_the_chart_shows_the_current_tables():
    drawn = subprocess.check_output([ROOT / "bench/chart"], text=True)
    assert drawn == (ROOT / "docs/pictures/throughput.svg").read_text()


def saved_row(workload, ours, theirs):
    common = {"seconds": 10, "server_cpu": 5, "compiler_cpu": 0, "client_cpu": 1, "lone_write_ms": 2.5}
    return {
        "workload": workload,
        "servers": 3,
        "delay_ms": 2,
        "oxkeeper": [{"operations": 10 * rate, **common} for rate in ours],
        "zookeeper": [{"operations": 10 * rate, **common} for rate in theirs],
    }


def test_the_report_shows_the_spread_and_does_not_round_a_loss_up(tmp_path):
    saved = tmp_path / "results.json"
    rows = [saved_row("locks", [500, 2000, 2500], [800, 1000, 1000]), saved_row("reads-50", [999], [1000])]
    saved.write_text(json.dumps(rows))

    report = subprocess.check_output([APPLICATIONS, "--render", saved], text=True)

    assert "| Curator locks | 2,000 (500–2,500) | 1,000 (800–1,000) | 2.00 x | 250 / 500 | 10.0 / 10.0 |" in report
    assert "The lowest ratio is **0.99 x**, for 50 % reads (modelled) on 3 servers, +2 ms per sync." in report
    assert "it is 0.50 x, for Curator locks" in report
