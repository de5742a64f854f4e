"""The comparison with ZooKeeper."""

import math

import pytest

from .result import Result


@pytest.mark.parametrize(("seconds", "is_late"), [(11, False), (14.5, False), (15, True), (math.inf, True)])
def test_a_release_may_be_one_tick_later(seconds, is_late):
    ours = Result(tick=2, releases={"lock": seconds})

    assert bool(ours.regressions(Result(tick=2, releases={"lock": 12}))) == is_late


def test_a_long_outage_excuses_a_disconnect_but_no_expiry():
    ours = Result(tick=2, disconnected=["short", "long"], expired=["short"], may_disconnect=["short"])

    assert ours.regressions(Result(tick=2)) == ["expired only on Oxkeeper: short", "disconnected only on Oxkeeper: long"]


def test_an_overlap_is_never_excused():
    ours = Result(tick=2, overlaps={"lock": 1}, may_disconnect=["lock"])

    assert ours.problems() == ["two lock holders: lock for 1.0 s"]
