"""`check` and the file tools on a server that is short of memory."""

import subprocess

from harness.admin import Server
from harness.environment import BINARY

from .load import Pipeline
from .test_reserve import SMALL, fill


def test_a_tree_that_leaves_no_room_for_its_clients_is_a_no_go(scope):
    server = Server(scope, SMALL).start().ready()
    for _ in range(50):
        Pipeline(server)

    fill(server)
    server.stop()

    report = subprocess.run([BINARY, "check", server.config], capture_output=True, text=True, check=False).stdout
    assert "NO-GO" in report and "creates will be refused" in report, report
