"""Runs real applications on three members that change under them: run.py [Kafka|Solr|Flink]...

Each application prints `round N` after a piece of work that needs ZooKeeper. Once the file `stop` exists, it restarts from the
state in ZooKeeper, checks all acknowledged work, and prints `verified`.
"""

import hashlib
import os
import signal
import subprocess
import sys
import time
from pathlib import Path

from launcher import (
    HOST,
    QUICK_JVM,
    ROOT,
    Process,
    Scope,
    Server,
    command,
    free_port,
    start_all,
)

HERE = Path(__file__).resolve().parent
OXKEEPER = command(os.environ.get("OXKEEPER_BIN", str(ROOT / "target/release/oxkeeper")))
ZOOKEEPER = command("3.9.5")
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


def run(name, scope):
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
    if application.process.wait(TIMEOUT) != 0 or "\nverified" not in application.log.read_text(errors="replace"):
        raise RuntimeError("the final check failed")
    return rounds(application)


# Maven ends its output without a line feed, so each result starts with one.
for name in sys.argv[1:] or ["Kafka", "Solr", "Flink"]:
    with Scope("applications") as scope:
        try:
            print(f"\nok {name}: {run(name, scope)} rounds of work, none lost", flush=True)
        except (RuntimeError, OSError, subprocess.SubprocessError) as error:
            scope.print_logs()
            print(f"\nFAIL {name}: {error}", flush=True)
