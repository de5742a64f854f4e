"""Runs pytest with a copy of conftest.py on made-up tests: a green CI run must mean that everything ran."""

import os
import shutil
import subprocess
import sys

import pytest

from harness.launcher import ROOT


@pytest.fixture
def run(tmp_path):
    shutil.copy(ROOT / "pyproject.toml", tmp_path)
    shutil.copy(ROOT / "tests/conftest.py", tmp_path)

    def run(source, **environment):
        """Returns the counts in the closing line."""
        (tmp_path / "test_sample.py").write_text(f"import pytest\n{source}\n")
        environment["PATH"] = os.environ["PATH"]
        argv = [sys.executable, "-m", "pytest", "test_sample.py"]
        done = subprocess.run(argv, cwd=tmp_path, env=environment, capture_output=True, text=True, check=False)
        return done.stdout.splitlines()[-1].strip("= ").partition(" in ")[0]

    return run


@pytest.mark.parametrize(
    ("source", "in_ci"),
    [
        pytest.param("@pytest.mark.needs('no-such-command')\ndef test_it(): pass", "1 error", id="marker"),
        pytest.param("def test_it(): pytest.skip('no tool')", "1 failed", id="test"),
        pytest.param("pytest.importorskip('no_such_module')", "1 error", id="module"),
    ],
)
def test_a_skip_fails_only_in_ci(run, source, in_ci):
    assert run(source) == "1 skipped"
    assert run(source, CI="true") == in_ci


def test_a_long_test_runs_only_in_the_long_form(run):
    source = "@pytest.mark.full\ndef test_it(): pass"

    assert run(source, CI="true") == "1 deselected"
    assert run(source, TEST_FULL="yes") == "1 passed"
