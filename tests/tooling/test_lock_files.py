"""Only `./test --full` builds these workspaces, so a change to a crate's dependencies would break them unnoticed."""

import subprocess

import pytest

from harness.launcher import ROOT


@pytest.mark.parametrize("workspace", ["bench/clients", "fuzz"])
def test_the_lock_file_is_current(workspace):
    subprocess.run(["cargo", "update", "--workspace", "--locked"], cwd=ROOT / workspace, check=True)
