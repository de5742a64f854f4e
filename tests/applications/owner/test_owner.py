"""Compares `owner` with what the clients of real recipes have experienced."""

import json
import subprocess
import sys
import time
from pathlib import Path

import pytest

from harness import builds
from harness.checks import TIMEOUT
from harness.cluster import Cluster
from harness.environment import BINARY
from harness.launcher import QUICK_JVM, Process, connect_string

HERE = Path(__file__).parent


def contenders(library):
    if library == "curator":
        return ["java", *QUICK_JVM.split(), *builds.java(HERE / "Contenders.java", builds.curator_classpath())]
    if library == "go":
        return [builds.go(HERE / "contenders.go")]
    return [sys.executable, HERE / "contenders.py"]


def experienced(scope, name, argv):
    clients, deadline = Process(scope, name, argv), time.monotonic() + TIMEOUT
    clients.start()
    while "ready" not in (lines := clients.log.read_text().splitlines()):
        assert time.monotonic() < deadline, f"{name} is not ready: {lines}"
        time.sleep(0.05)
    locks = {}
    for path, *row in (line.split() for line in lines if line.startswith("/")):
        locks.setdefault(path, []).append(row)
    assert locks, lines
    return locks


@pytest.mark.needs("javac", "mvn", "go")
@pytest.mark.parametrize("library", ["curator", "kazoo", "go"])
def test_holders_and_waiters(scope, library):
    hosts = connect_string(Cluster(scope).configure().start())

    for path, expected in experienced(scope, library, [*contenders(library), hosts]).items():
        shell = [BINARY, "cli", "--server", hosts, "--output", "json", "owner", path]
        rows = map(json.loads, subprocess.check_output(shell, timeout=TIMEOUT).splitlines())
        shown = [[row["state"], row["session"], row["data"]] for row in rows]

        assert len(shown) == len(expected), path
        assert [row[: len(known)] for row, known in zip(shown, expected, strict=True)] == expected, path
