"""Builds the programs that tests run, under target/. Call these outside a Network, where downloads are possible."""

import contextlib
import fcntl
import functools
import os
import subprocess
from collections.abc import Iterator
from pathlib import Path

from harness.environment import ZOOKEEPER
from harness.launcher import ROOT

# Oxkeeper 0.1.2, which has no session leases.
PREVIOUS_RELEASE = "aefc8d4"
# Oxkeeper 0.1.4.
LAST_RELEASE = "cfd1f1f"


@contextlib.contextmanager
def locked(name: str) -> Iterator[Path]:
    """A directory under target/ in which no concurrent test builds."""
    directory = ROOT / "target" / name
    directory.mkdir(parents=True, exist_ok=True)
    with open(directory / "lock", "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        yield directory


def is_stale(output: Path, source: Path) -> bool:
    return not output.exists() or output.stat().st_mtime < source.stat().st_mtime


@functools.cache
def zookeeper_classpath() -> str:
    return subprocess.check_output([*ZOOKEEPER, "--classpath"], text=True).strip()


@functools.cache
def curator_classpath() -> str:
    with locked("clients/curator") as directory:
        install = [str(ROOT / "tests/clients/curator/run"), "--install"]
        if problem := subprocess.check_output(install, env=os.environ | {"ZK_BUILD": str(directory)}, text=True):
            raise RuntimeError(problem.removeprefix("skip "))

    return f"{directory}/lib/*"


def java(source: Path, classpath: str, *dependencies: Path) -> list[str]:
    """Returns the arguments with which `java` runs the class. `dependencies` are the other sources that it needs."""
    sources = {source, *dependencies}
    with locked(f"clients/{source.parent.name}") as directory:
        if any(is_stale(directory / f"{file.stem}.class", file) for file in sources):
            subprocess.run(["javac", "-nowarn", "-d", directory, "-cp", classpath, *sources], check=True)

    return ["-cp", f"{directory}:{classpath}", source.stem]


def go(source: Path) -> Path:
    with locked(f"clients/{source.parent.name}") as directory:
        output = directory / f"{source.stem}-go"
        # The client suite's module pins the library's version.
        subprocess.run(["go", "build", "-o", output, source], cwd=ROOT / "tests/clients/go-client", check=True)

    return output


def c(source: Path, *flags: str) -> Path:
    with locked(f"clients/{source.parent.name}") as directory:
        output = directory / source.stem
        if is_stale(output, source):
            subprocess.run(["cc", "-std=gnu11", "-Wall", "-Werror", "-O1", "-o", output, source, *flags], check=True)

    return output


def previous_release() -> Path:
    return release(PREVIOUS_RELEASE, "OXKEEPER_PREVIOUS_BIN")


def last_release() -> Path:
    return release(LAST_RELEASE, "OXKEEPER_LAST_BIN")


@functools.cache
def release(commit: str, variable: str) -> Path:
    """The binary that the environment variable names, or a build from the repository's history."""
    if given := os.environ.get(variable):
        return Path(given).resolve(strict=True)

    with locked(f"previous/{commit}") as directory:
        binary = directory / "target/debug/oxkeeper"
        if not binary.exists():
            archive = subprocess.check_output(["git", "archive", commit], cwd=ROOT)
            subprocess.run(["tar", "-x"], input=archive, cwd=directory, check=True)
            build = ["cargo", "build", "--quiet", "--locked", "--package=oxkeeper", "--target-dir=target"]
            subprocess.run(build, cwd=directory, check=True)

    return binary
