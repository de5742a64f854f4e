"""The benchmark's warm-up rule and chart."""

import itertools
import subprocess

from harness.launcher import ROOT
from harness.warmup import until_steady


def test_a_short_plateau_does_not_end_the_warm_up():
    rates = [10, 20, 20, 19, 40, 60, 61, 58, 62]
    assert until_steady(iter(rates).__next__) == (rates, True)


def test_a_rate_that_keeps_rising_is_never_steady():
    rates = (1.02**window for window in itertools.count())
    assert not until_steady(rates.__next__)[1]


def test_the_chart_shows_the_current_tables():
    drawn = subprocess.check_output([ROOT / "bench/chart"], text=True)
    assert drawn == (ROOT / "docs/pictures/throughput.svg").read_text()
