"""`check` and the file tools on a server that is short of memory."""

import os
import subprocess
from pathlib import Path

import pytest

from harness.admin import Server
from harness.checks import equal
from harness.environment import BINARY, run_binary

from .load import Pipeline
from .test_reserve import SMALL, fill


def test_a_tree_that_leaves_no_room_for_its_clients_is_a_no_go(scope):
    server = Server(scope, SMALL).start().ready()
    for _ in range(50):
        Pipeline(server)

    fill(server)
    server.stop()

    report = run_binary("check", server.config).stdout
    assert "NO-GO" in report and "creates will be refused" in report, report


@pytest.mark.parametrize("tool", ["check", "verify", "hash"])
def test_the_kernel_kills_a_tool_before_the_server(scope, tool):
    server = Server(scope).start().ready()

    with subprocess.Popen([BINARY, tool, server.config], stdout=subprocess.DEVNULL) as process:
        # The score stays readable until the process is reaped.
        os.waitid(os.P_PID, process.pid, os.WEXITED | os.WNOWAIT)
        equal(Path(f"/proc/{process.pid}/oom_score_adj").read_text(), "1000\n")
