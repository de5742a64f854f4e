"""Runs real applications on three members that change under them.

Each application prints `round N` after a piece of work that needs ZooKeeper. Once the file `stop` exists, it restarts from the
state in ZooKeeper, checks all acknowledged work, and prints `verified`.
"""

import hashlib
import signal
import subprocess
import time
from pathlib import Path

import pytest

from harness.environment import OXKEEPER, ZOOKEEPER
from harness.launcher import QUICK_JVM, ROOT, Process, Server, start_all
from harness.ports import HOST, free_port

pytestmark = [pytest.mark.full, pytest.mark.needs("javac", "mvn", "zookeeper")]


HERE = Path(__file__).resolve().parent
TIMEOUT = 600
OPENS = [f"--add-opens=java.base/{package}=ALL-UNNAMED" for package in ("java.lang", "java.util")]


def build(name):
    """Returns the class path."""
    pom = HERE / "pom.xml"
    out = ROOT / "target/applications" / f"{name}-{hashlib.sha256(pom.read_bytes()).hexdigest()[:8]}"
    listed = out / "classpath"
    if not listed.exists():
        goal = "org.apache.maven.plugins:maven-dependency-plugin:3.6.1:build-classpath"
        subprocess.run(["mvn", "-B", "-q", "-f", pom, f"-P{name}", f"-Dmdep.outputFile={listed}", goal], check=True)
    classpath = f"{out}:{listed.read_text()}"
    subprocess.run(["javac", "-nowarn", "-proc:none", "-d", out, "-cp", classpath, HERE / f"{name}Work.java"], check=True)
    return classpath


def rounds(application):
    return application.log.read_text(errors="replace").count("\nround ")


def await_progress(application, after):
    """Two rounds, because the first may have begun before the fault."""
    wanted, deadline = rounds(application) + 2, time.monotonic() + TIMEOUT
    while rounds(application) < wanted:
        if application.process.poll() is not None or time.monotonic() > deadline:
            raise RuntimeError(f"no progress after {after}")
        time.sleep(0.2)


def followers_first(servers):
    for server in servers:
        server.wait()
    return sorted(servers, key=lambda server: "Mode: leader" in server.query("srvr"))


def migrate(servers, program, application):
    for server in followers_first(servers):
        server.stop(signal.SIGTERM)
        server.start([*program, server.config])
        followers_first(servers)
        await_progress(application, f"server {server.myid} moved to {program[0]}")


@pytest.mark.parametrize("name", ["Kafka", "Solr", "Flink"])
def test_migration_and_back(scope, name):
    servers = [Server(scope, "admin.enableServer=false", program=ZOOKEEPER, myid=n) for n in (1, 2, 3)]
    for server in servers:
        server.variables["SERVER_JVMFLAGS"] = QUICK_JVM
        server.configure(*(peer.member() for peer in servers))
    hosts = ",".join(f"{HOST}:{server.port}" for server in servers)
    application = Process(scope, name)
    java = ["java", *QUICK_JVM.split(), *OPENS, f"-Djava.io.tmpdir={application.dir}", "-cp", build(name)]
    start_all(servers)
    application.start([*java, f"{name}Work", hosts, str(free_port()), str(free_port())])
    await_progress(application, "the start")

    migrate(servers, OXKEEPER, application)
    leader = followers_first(servers)[-1]
    leader.stop()
    await_progress(application, "the leader's crash")
    leader.start()
    migrate(servers, ZOOKEEPER, application)

    (application.dir / "stop").touch()
    assert application.process.wait(TIMEOUT) == 0
    assert "\nverified" in application.log.read_text(errors="replace")
