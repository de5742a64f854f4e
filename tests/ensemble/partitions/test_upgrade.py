"""Ensembles with members of the previous release, whose leases last for syncLimit: no overlap and no lost session."""

import signal

import pytest

from harness import builds
from harness.checks import wait
from harness.cluster import Cluster

from .locks import Locks
from .scenarios import isolated_follower, isolated_leader
from .trial import AMPLE, SHORTEST, TYPICAL, Trial

pytestmark = [pytest.mark.full, pytest.mark.needs("network", "zookeeper", "javac")]


@pytest.fixture
def trial(scope):
    # Cargo cannot download anything from the trial's network.
    builds.previous_release()
    return Trial(Cluster(scope))


@pytest.mark.parametrize(
    ("scenario", "layout"),
    [
        pytest.param(isolated_follower, "poo", id="old-follower-of-new-leader"),
        pytest.param(isolated_follower, "opp", id="new-follower-of-old-leader"),
        pytest.param(isolated_leader, "oop", id="old-leader-of-new-followers"),
        pytest.param(isolated_leader, "ppo", id="new-leader-of-old-followers"),
    ],
)
def test_isolated_member(trial, scenario, layout):
    scenario(trial, layout=layout, kept=TYPICAL)

    assert trial.result.problems() == []


@pytest.mark.parametrize(("before", "after"), [("p", "o"), ("o", "p")], ids=["upgrade", "downgrade"])
def test_rolling_restart(trial, before, after):
    servers = trial.start(before * 3)
    locks = Locks(trial, servers, (SHORTEST, TYPICAL, AMPLE), servers)

    trial.begin()
    for server in servers:
        server.stop(signal.SIGTERM)
        server.install(trial.cluster.program_of(after))
        server.start().wait()
        wait("the holders to reconnect", locks.settled)

    trial.observe(locks, trial.elapsed_ticks() + TYPICAL + 2)
    trial.require_kept(locks, TYPICAL)
    assert trial.result.problems() == []
