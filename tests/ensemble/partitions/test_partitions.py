"""Runs each scenario on Oxkeeper and on ZooKeeper, and fails where Oxkeeper breaks a guarantee or is worse."""

import pytest

from . import overload, releases, scenarios
from .trial import Trial

pytestmark = pytest.mark.needs("network", "zookeeper", "javac", "strace")

SCENARIOS = releases.SCENARIOS | overload.SCENARIOS | scenarios.SCENARIOS
CASES = [pytest.param(name, marks=() if name == "isolated-quick" else pytest.mark.full) for name in SCENARIOS]


@pytest.mark.timeout(600)
@pytest.mark.parametrize("name", CASES)
def test_scenario(on_both, name):
    def run(cluster):
        trial = Trial(cluster)
        SCENARIOS[name](trial)
        return trial.result

    results = on_both(run)
    for implementation, result in results.items():
        print(f"{name} on {implementation}: {result}")

    # ZooKeeper is held to the guarantees only when it runs alone.
    subject = results.get("oxkeeper") or results["zookeeper"]
    problems = subject.problems()
    if len(results) == 2:
        problems += subject.regressions(results["zookeeper"])
    assert not problems, "\n".join(problems)
