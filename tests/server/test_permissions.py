"""A command that cannot read a file that it needs reports "permission denied", and does not take it for missing or empty."""

import os
import re
import signal
import subprocess

import pytest

from harness.admin import Server, ensemble
from harness.checks import TIMEOUT
from harness.environment import BINARY, OXKEEPER
from harness.launcher import await_leader, start_all
from harness.ports import HOST
from harness.wire import set_data

# Without these capabilities, file modes apply to root too.
UNPRIVILEGED = ["setpriv", "--inh-caps=-all", "--bounding-set=-dac_override,-dac_read_search"] if os.geteuid() == 0 else []
# The snapshot tool keeps ZooKeeper's wording.
DENIED = re.compile("permission (is )?denied", re.IGNORECASE)

CONFIG = "conf/zoo.cfg"
LOG = "data/version-2/log.100000001"
SNAPSHOT = "data/version-2/snapshot.0"
CONFIG_PATHS = ["conf", CONFIG]
MEMBER_PATHS = [*CONFIG_PATHS, "conf/members", "data", "data/myid"]
DATA_PATHS = ["data", "data/version-2"]
ARCHIVE_PATHS = ["backups", "backups/archive", "backups/archive/manifest.json"]

# Each command, and the paths that it needs.
COMMANDS = {
    f"server {CONFIG}": [*MEMBER_PATHS, "data/version-2", LOG, SNAPSHOT],
    f"check {CONFIG}": [*MEMBER_PATHS, "data/version-2", LOG, SNAPSHOT],
    f"healthcheck --config {CONFIG}": MEMBER_PATHS,
    f"healthcheck --login digest:ann --config {CONFIG}": MEMBER_PATHS,
    f"backup {CONFIG} backups/archive": [*CONFIG_PATHS, "conf/members", *ARCHIVE_PATHS],
    "restore backups/archive restored": ARCHIVE_PATHS,
    f"restore backups/archive {CONFIG}": [*CONFIG_PATHS, *DATA_PATHS],
    "changes backups/archive /node": ["backups", "backups/archive"],
    "changes data /node": [*DATA_PATHS, LOG],
    f"changes {CONFIG} /node": [*CONFIG_PATHS, *DATA_PATHS],
    f"events {CONFIG}": [*CONFIG_PATHS, "data"],
    f"resolve --discard {CONFIG}": [*CONFIG_PATHS, *DATA_PATHS],
    f"rejoin {CONFIG}": [*CONFIG_PATHS, *DATA_PATHS],
    f"verify {CONFIG}": [*CONFIG_PATHS, *DATA_PATHS],
    "verify data": [*DATA_PATHS, LOG, SNAPSHOT],
    "hash data": [*DATA_PATHS, LOG, SNAPSHOT],
    "cleanup data -n 3": DATA_PATHS,
    f"txnlog {LOG}": [*DATA_PATHS, LOG],
    f"log-chopper 0x100000001 {LOG} chopped": [*DATA_PATHS, LOG],
    f"snapshot {SNAPSHOT}": [*DATA_PATHS, SNAPSHOT],
    f"snapshot-summary {SNAPSHOT} / 1": [*DATA_PATHS, SNAPSHOT],
    f"snapshot-compare -l {SNAPSHOT} -r {SNAPSHOT} -b 1 -n 1": [*DATA_PATHS, SNAPSHOT],
    "install-links data/version-2": DATA_PATHS,
    "zkServer.sh --config conf status": MEMBER_PATHS,
    "zkServer.sh --config conf start": [*CONFIG_PATHS, "data"],
    "zkServer.sh --config conf stop": [*CONFIG_PATHS, "data", "data/zookeeper_server.pid"],
    "zkCleanup.sh --config conf -n 3": [*CONFIG_PATHS, *DATA_PATHS],
    f"zkServer-initialize.sh --configfile {CONFIG}": [*CONFIG_PATHS, "data"],
}


def install(scope):
    """Leaves a stopped member, whose client port is in its dynamic configuration, and a backup of it."""
    for name in "bin", "conf", "data", "backups":
        (scope.dir / name).mkdir()

    server = Server(scope)
    (scope.dir / "data/myid").write_text("1")
    (scope.dir / "data/zookeeper_server.pid").touch()
    (scope.dir / "conf/members").write_text(f"{server.member()};{HOST}:{server.port}")
    settings = [
        f"dataDir={scope.dir}/data",
        f"dynamicConfigFile={scope.dir}/conf/members",
        "standaloneEnabled=false",
        "admin.enableServer=false",
        "initLimit=30",
        "syncLimit=15",
        "preAllocSize=64",
    ]
    (scope.dir / CONFIG).write_text("\n".join(settings))

    server.start([*OXKEEPER, scope.dir / CONFIG])
    server.wait()
    client = server.client()
    client.create("/node")
    client.close()
    for arguments in ["backup", CONFIG, "backups/archive"], ["install-links", "bin"]:
        subprocess.run([BINARY, *arguments], cwd=scope.dir, check=True, capture_output=True, timeout=TIMEOUT)
    server.stop(signal.SIGTERM)


def run_without(path, command, directory):
    name, *arguments = command.split()
    program = [f"bin/{name}"] if name.endswith(".sh") else [BINARY, name]

    mode = path.stat().st_mode
    path.chmod(0)
    try:
        argv = [*UNPRIVILEGED, *program, *arguments]
        return subprocess.run(argv, cwd=directory, input="", capture_output=True, text=True, timeout=TIMEOUT, check=False)
    finally:
        path.chmod(mode)


@pytest.mark.needs("setpriv")
def test_every_command_reports_an_unreadable_path(scope):
    install(scope)

    wrong = []
    for command, paths in COMMANDS.items():
        for path in paths:
            result = run_without(scope.dir / path, command, scope.dir)
            output = result.stdout + result.stderr
            if result.returncode == 0 or not DENIED.search(output):
                wrong.append(f"{command} without {path}: status {result.returncode}: {output[-300:]!r}")

    assert not wrong, "\n".join(wrong)


def restart_without_old_logs(server, while_stopped=lambda: None):
    server.client().create("/node")
    server.stop(signal.SIGTERM)
    old_logs = list(server.files.glob("log.*"))

    server.start().wait()
    server.client().create("/in-a-new-log")
    server.snapshot()
    server.stop(signal.SIGTERM)
    for log in old_logs:
        log.chmod(0)

    while_stopped()
    server.start().wait()
    assert server.client().exists("/node")


@pytest.mark.needs("setpriv")
def test_a_server_starts_with_unreadable_old_logs(scope):
    server = Server(scope, program=[*UNPRIVILEGED, *OXKEEPER])
    server.start().wait()
    restart_without_old_logs(server)


@pytest.mark.needs("setpriv")
def test_a_snapshot_replaces_unreadable_old_logs(scope):
    servers = ensemble(scope, 3, "snapshotSizeFactor=-1", program=[*UNPRIVILEGED, *OXKEEPER])
    leader = await_leader(start_all(servers))
    follower = next(server for server in servers if server is not leader)

    beyond_commit_history = [set_data("/node", b"")] * 1000
    restart_without_old_logs(follower, lambda: leader.client().pipeline(beyond_commit_history))
    follower.logs("installed the leader's snapshot")
