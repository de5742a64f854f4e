"""Real applications come through a runaway writer that fills the memory, and then the disks, of three members."""

import subprocess
import sys
from pathlib import Path

import pytest

from harness import builds
from harness.admin import ensemble
from harness.checks import equal, wait
from harness.launcher import QUICK_JVM, Process, connect_string, start_all
from harness.network import make_mounts_private
from harness.wire import delete

from ...server.budgets.load import Pipeline, create, exhaust_reserve, put
from ..rounds import await_progress, start_work, verify

pytestmark = pytest.mark.needs("root", "javac", "mvn")

HERE = Path(__file__).parent
VALUE = 100_000


def mount(*arguments):
    subprocess.run(["mount", *arguments], check=True)


@pytest.fixture
def servers(scope):
    make_mounts_private()

    servers = ensemble(scope, 3, "memoryLimitInMb=64\nmaxClientCnxns=0")
    for server in servers:
        logs = server.dir / "logs"
        logs.mkdir()
        mount("-t", "tmpfs", "-o", "size=96m", "tmpfs", logs)
        scope.callback(subprocess.run, ["umount", "-l", logs], check=True)
        server.lines.append(f"dataLogDir={logs}")

    return start_all(servers)


def count_in_logs(servers, text):
    return sum(server.log.read_text().count(text) for server in servers)


def curator():
    return ["java", *QUICK_JVM.split(), *builds.java(HERE / "Recipes.java", builds.curator_classpath())]


def run_away(servers, applications, while_exhausted=lambda: None):
    def check_progress(after):
        for application in applications:
            await_progress(application, after)

    check_progress("the start")
    writer = Pipeline(servers[0], timeout_ms=600_000)

    count = writer.until_refused(lambda n: create(f"/large-{n}", VALUE), 4)
    writer.until_refused(lambda n: create(f"/small-{n}", 100), 50)
    check_progress("the memory filled up")

    writer.until_refused(lambda _: put("/large-0", VALUE), 4)
    writer.until_refused(lambda _: put("/large-1", 1000), 50)
    servers[0].logs("the disk is full")
    check_progress("the disks filled up")

    exhaust_reserve(servers[0])
    closed = "exceeds its share of the reserve"
    expected = count_in_logs(servers, closed) + 3 * len(applications)
    wait("the applications' retries", lambda: count_in_logs(servers, closed) >= expected)
    while_exhausted()

    equal(set(writer.run(delete(f"/large-{n}") for n in range(count))), {0})
    for server in servers:
        mount("-o", "remount,size=256m", server.dir / "logs")
    check_progress("there was room again")


@pytest.mark.needs("go")
def test_recipes(scope, servers):
    programs = {
        "curator": curator(),
        "kazoo": [sys.executable, HERE / "recipes.py"],
        "go": [builds.go(HERE / "recipes.go")],
    }
    run_away(servers, [Process(scope, name, [*argv, connect_string(servers)]).start() for name, argv in programs.items()])


@pytest.mark.full
def test_curator_mutex_can_be_acquired_after_it_gave_up(scope, servers):
    mutex = Process(scope, "curator", [*curator(), "--mutex", connect_string(servers)]).start()
    run_away(servers, [mutex], lambda: wait("a failed acquire", lambda: "acquire gave up" in mutex.log.read_text()))


@pytest.mark.full
def test_kafka(scope, servers):
    kafka = start_work(scope, "Kafka", servers)
    run_away(servers, [kafka])
    verify(kafka)
