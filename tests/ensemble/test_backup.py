"""Backs up ZooKeeper while it takes writes, and restores under both servers."""

import contextlib
import json
import os
import random
import shutil
import subprocess
import time

import pytest

from harness import wire
from harness.checks import wait
from harness.environment import BINARY, FULL, run_binary
from harness.launcher import QUICK_JVM, Process, command, ensemble, start_all

from .quorum_auth.test_quorum_auth import security_flags
from .test_trial import zookeeper


def oxkeeper(*words, text=""):
    ran = run_binary(*words, input=text)
    assert ran.returncode == 0 and "digest" not in ran.stderr, f"{words}: {ran.stderr}"
    return ran.stdout


def cli(server, words):
    return ["cli", "--quiet", "-server", f"127.0.0.1:{server.port}", *words.split()]


@contextlib.contextmanager
def background(*words, **streams):
    with subprocess.Popen([BINARY, *words], stdout=subprocess.PIPE, text=True, **streams) as process:
        try:
            yield process
        finally:
            process.kill()


def write_and_wait(server, follower, value):
    """Returns the zxid of a write once the backup has reported it as safe."""
    zxid = oxkeeper(*cli(server, f"set -s /app {value}")).split("mZxid = ")[1].split()[0]
    deadline = time.monotonic() + 120
    while int(json.loads(follower.stdout.readline())["safe_zxid"], 16) < int(zxid, 16):
        assert time.monotonic() < deadline, f"{zxid} never became safe"
    return zxid


def back_up(servers, archive):
    """Returns the final export of /app."""
    config = servers[0].dir / "zoo.cfg"
    follow = ["backup", "--follow", "--json", "--timeout=60s", "--interval=50ms", config, archive]
    paths = ["", *(f"/{n}" for n in range(1000))]
    nodes = [{"path": path, "text": "x" * 500, "acl": ["world:anyone:cdrwa"]} for path in paths]
    document = json.dumps({"format": "oxkeeper-subtree-1", "path": "/app", "nodes": nodes})
    oxkeeper(*cli(servers[0], "import -R /app -"), text=document)
    points = {}
    for number in range(8 if FULL else 2):
        # Its writes make ZooKeeper's snapshots fuzzy, and it leaves ephemeral nodes.
        with background(*cli(servers[0], "bench -t 8 -c 2")):
            with background(*follow, "--snapshot-every=300ms") as follower:
                follower.stdout.readline()
                points[write_and_wait(servers[0], follower, number)] = str(number)
                time.sleep(random.random() / 4)
            oxkeeper("backup", "--timeout=60s", config, archive)
    with background(*follow, stderr=subprocess.PIPE) as follower:
        follower.stdout.readline()
        write_and_wait(servers[0], follower, "before")
        segments = json.loads(oxkeeper("backup", "--json", "--status", archive))["segments"]
        next(server for server in servers if server.mode() != "follower").restart()
        for server in servers:
            server.wait()
        points[write_and_wait(servers[0], follower, "after")] = "after"
        follower.terminate()
        warnings = follower.communicate(timeout=60)[1]
        assert follower.returncode == 0, warnings
    assert len(json.loads(oxkeeper("backup", "--json", "--verify", archive))["segments"]) == len(segments), warnings
    for zxid, value in points.items():
        assert json.loads(oxkeeper("restore", "--at", zxid, "--subtree=/app", archive, "-"))["nodes"][0]["text"] == value
    return oxkeeper(*cli(servers[0], "export -R /app -"))


def restore(servers, archive, program, expected):
    for server in servers:
        server.stop()
    for server in servers:
        shutil.rmtree(server.dir / "data/version-2")
        oxkeeper("restore", archive, server.dir / "data")
    start_all(servers, command(program))
    for number, server in enumerate(servers):
        assert "zk_ephemerals_count\t0\n" in server.query("mntr")
        assert oxkeeper(*cli(server, "export -R /app -")) == expected
        oxkeeper(*cli(server, f"create -s /new{number}"))
        assert "zk_digest_mismatches_count\t0\n" in server.query("mntr")


def restore_a_queue(server):
    node = {"path": "", "text": "", "acl": ["world:anyone:cr"]}
    document = {"format": "oxkeeper-subtree-1", "path": "/queue", "nodes": [node], "sequences": {"": 9000}}
    oxkeeper(*cli(server, "import -R /queue -"), text=json.dumps(document))
    oxkeeper(*cli(server, "create -s /queue/n-"))
    assert oxkeeper(*cli(server, "ls /queue")).strip() == "[n-0000009000]"


def refuse_after_a_wipe(servers, archive, program):
    for server in servers:
        server.stop()
    for server in servers:
        shutil.rmtree(server.dir / "data/version-2")
    start_all(servers, command(program))
    for words in (["--follow", "--timeout=60s", servers[0].dir / "zoo.cfg"], ["--status"]):
        ran = run_binary("backup", *words, archive)
        assert ran.returncode == 1 and "belongs to another ensemble" in ran.stderr, ran.stderr


@pytest.mark.needs("zookeeper")
@pytest.mark.parametrize(
    ("version", "size"),
    [("3.9.6", 3), pytest.param("3.9.6", 1, marks=pytest.mark.full), pytest.param("3.8.0", 3, marks=pytest.mark.full)],
)
def test_backup_of_zookeeper(monkeypatch, version, size):
    monkeypatch.setenv("SERVER_JVMFLAGS", QUICK_JVM)
    with ensemble(command(version), size, "snapCount=2000\n") as servers:
        archive = servers[0].dir / "archive"
        restore_a_queue(servers[0])
        expected = back_up(servers, archive)
        refuse_after_a_wipe(servers, archive, version)
        for program in (version, BINARY):
            restore(servers, archive, program, expected)
            oxkeeper("backup", "--timeout=60s", servers[0].dir / "zoo.cfg", archive)


def try_to_make_pipe(path):
    with contextlib.suppress(FileExistsError):
        os.mkfifo(path)
    return path.is_fifo()


@pytest.mark.full
@pytest.mark.needs("zookeeper")
def test_a_blocked_backup_disconnects_and_resumes(scope):
    """With TLS, ZooKeeper would keep the connection and queue every transaction for it."""
    flags = security_flags(scope, "digest")
    leader, _ = zookeeper(scope, "sslQuorum=true", flags=flags, host="localhost")
    backup = Process(scope, "backup")
    backup.start([BINARY, "backup", "--follow", "--json", "--metrics-file=lag", *flags, leader.config, "archive"])
    wait("the first report", lambda: "safe_zxid" in backup.log.read_text())

    # Opening a pipe that has no reader blocks like a hung disk.
    pipe = backup.dir / "lag.tmp"
    wait("the pipe", lambda: try_to_make_pipe(pipe))
    client = leader.client()
    client.create("/app")

    def write():
        stat = client.call(wire.set_data("/app", b"x" * 500_000))
        return wire.stat(stat).mzxid

    wait("the leader to drop the backup", lambda: write() and leader.mntr("learners") == 1)
    zxid = write()

    pipe.read_text()
    wait("the backup to resume", lambda: f'"{zxid:#x}"' in backup.log.read_text())
    assert "disconnected to protect the leader" in backup.log.read_text()
