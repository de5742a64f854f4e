"""The benchmarks' warm-up rule and reports."""

import itertools
import json
import os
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


def test_publishing_replaces_only_the_tables_whose_commands_succeed(tmp_path):
    def section(command, output):
        return f"Text.\n\n    {command}\n\n<!-- measured -->\n\n{output}\n\n<!-- end -->\n\n"

    page = tmp_path / "page.md"
    unchanged = "    echo without markers\n\n" + section("sh -c 'echo partial; false'", "old")
    page.write_text(unchanged + section("echo new", "old\nrows"))
    built = os.environ | {"OXKEEPER_BIN": "unused", "OXKEEPER_BENCH_TOOLS": "unused"}

    assert subprocess.run([ROOT / "bench/publish.py", "--page", page], env=built, check=False).returncode == 1
    assert page.read_text() == unchanged + section("echo new", "new")


def saved_row(workload, ours, theirs):
    common = {"seconds": 10, "server_cpu": 5, "compiler_cpu": 0, "client_cpu": 1, "lone_write_ms": 2.5, "syncs": 400}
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

    assert "| Curator locks | 2.0 x (0.62–2.5) |" in report
    assert "| 50 % reads (modelled) | 0.99 x (0.99–0.99) |" in report
    assert "| Curator locks | 2,000 (500–2,500) | 1,000 (800–1,000) | 250 / 500 | 0.020 / 0.040 | 10 / 10 |" in report
