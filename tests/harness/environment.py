"""What the tests run, and in which form."""

import os
import subprocess
from pathlib import Path
from typing import Any

from harness.checks import TIMEOUT
from harness.launcher import ROOT, command

FULL = os.environ.get("TEST_FULL") == "yes"
BINARY = os.path.abspath(os.environ.get("OXKEEPER_BIN", ROOT / "target/release/oxkeeper"))
OXKEEPER = [BINARY, "server"]
ZOOKEEPER = command("3.9.6")
KDC = ROOT / "tests/server/sasl/kdc"


def run_binary(*arguments: str | Path, **options: Any) -> subprocess.CompletedProcess[str]:
    """Runs a subcommand to its end, whatever its exit status."""
    return subprocess.run([BINARY, *arguments], capture_output=True, text=True, timeout=TIMEOUT, check=False, **options)
