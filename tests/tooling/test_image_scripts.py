"""The images are built with Debian's Python, which is older than that of the tests. Only `./test --full` builds one."""

import subprocess

import pytest

from harness.launcher import ROOT

SYSTEM_PYTHON = "/usr/bin/python3"


@pytest.mark.needs(SYSTEM_PYTHON)
@pytest.mark.parametrize("script", ["build-pgo", "licenses"])
def test_the_script_starts_on_the_systems_python(script):
    subprocess.run([SYSTEM_PYTHON, "-E", "-B", ROOT / "packaging" / script, "--help"], check=True)
