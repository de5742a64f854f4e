"""What the tests run, and in which form."""

import os

from harness.launcher import ROOT, command

FULL = os.environ.get("TEST_FULL") == "yes"
BINARY = os.path.abspath(os.environ.get("OXKEEPER_BIN", ROOT / "target/release/oxkeeper"))
OXKEEPER = [BINARY, "server"]
ZOOKEEPER = command("3.9.6")
KDC = ROOT / "tests/server/sasl/kdc"
