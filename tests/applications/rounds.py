"""Builds and follows applications that work in rounds.

Each application prints `round N` after a piece of work that needs ZooKeeper. Once the file `stop` exists, it restarts from the
state in ZooKeeper, checks all acknowledged work, and prints `verified`.
"""

import hashlib
import subprocess
import time
from pathlib import Path

from harness.launcher import QUICK_JVM, ROOT, Process, connect_string
from harness.ports import free_port

HERE = Path(__file__).resolve().parent
TIMEOUT = 600
OPENS = [f"--add-opens=java.base/{package}=ALL-UNNAMED" for package in ("java.lang", "java.util")]


def build(name):
    """Returns the class path."""
    pom = HERE / "pom.xml"
    out = ROOT / "target/applications" / f"{name}-{hashlib.sha256(pom.read_bytes()).hexdigest()[:8]}"
    listed = out / "classpath"
    if not listed.exists():
        goal = "org.apache.maven.plugins:maven-dependency-plugin:3.11.0:build-classpath"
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


def start_work(scope, name, servers):
    application = Process(scope, name)
    java = ["java", *QUICK_JVM.split(), *OPENS, f"-Djava.io.tmpdir={application.dir}", "-cp", build(name)]
    return application.start([*java, f"{name}Work", connect_string(servers), str(free_port()), str(free_port())])


def verify(application):
    (application.dir / "stop").touch()
    assert application.process.wait(TIMEOUT) == 0
    assert "\nverified" in application.log.read_text(errors="replace")
