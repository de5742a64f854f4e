"""Options, markers and fixtures for all Python tests. See README.md."""

import contextlib
import functools
import logging
import os
import re
import shutil
import signal
import subprocess
from multiprocessing.pool import ThreadPool

import pytest

from harness.cluster import Cluster
from harness.environment import FULL, KDC, OXKEEPER, ZOOKEEPER
from harness.launcher import ROOT, Scope

PROGRAMS = {"oxkeeper": OXKEEPER, "zookeeper": ZOOKEEPER}
# Requirements that are met if a command succeeds.
PROBES = {
    "root": ["unshare", "--mount", "true"],
    "network": ["unshare", "--net", "--mount", "sh", "-c", "ip link add type veth && nft add table ip probe"],
    "kdc": [KDC, "available"],
    "zookeeper": [*ZOOKEEPER, "--classpath"],
}


def pytest_addoption(parser):
    parser.addoption("--servers", choices=[*PROGRAMS, "both"], default="both", help="where tests for both servers run")


def pytest_configure():
    os.environ["PATH"] += ":/usr/sbin:/sbin"
    # kazoo logs each connection attempt.
    logging.getLogger("kazoo").setLevel(logging.CRITICAL)
    # A terminated run must stop its servers too.
    signal.signal(signal.SIGTERM, signal.default_int_handler)


def pytest_report_header():
    advice = "" if os.path.exists(OXKEEPER[0]) else " (missing: run ./test --only build, or set OXKEEPER_BIN)"
    form = "long" if FULL else "short (TEST_FULL=yes adds the tests marked `full`)"
    return [f"binary: {OXKEEPER[0]}{advice}", f"form: {form}"]


def selected_servers(config):
    return [name for name in PROGRAMS if config.getoption("servers") in (name, "both")]


def pytest_generate_tests(metafunc):
    if "implementation" in metafunc.fixturenames:
        metafunc.parametrize("implementation", selected_servers(metafunc.config))


def pytest_collection_modifyitems(config, items):
    if not FULL:
        config.hook.pytest_deselected(items=[item for item in items if item.get_closest_marker("full")])
        items[:] = [item for item in items if not item.get_closest_marker("full")]


@functools.cache
def why_missing(requirement):
    if requirement not in PROBES:
        is_present = os.path.exists(requirement) if os.path.isabs(requirement) else shutil.which(requirement)
        return None if is_present else "run tests/install"

    probe = subprocess.run(PROBES[requirement], capture_output=True, text=True, check=False)
    if probe.returncode == 0:
        return None
    return probe.stderr.partition("\n")[0] or "run tests/install"


def require(requirement):
    if reason := why_missing(requirement):
        pytest.skip(f"needs {requirement}: {reason}")


def pytest_runtest_setup(item):
    for marker in item.iter_markers("needs"):
        for requirement in marker.args:
            require(requirement)


def forbid_skip(report):
    """A green CI run must mean that everything ran."""
    if os.environ.get("CI") == "true" and report.skipped and not hasattr(report, "wasxfail"):
        report.outcome = "failed"
        report.longrepr = f"CI allows no skips. {report.longrepr[2]}"
    return report


@pytest.hookimpl(wrapper=True, tryfirst=True)
def pytest_runtest_makereport():
    return forbid_skip((yield))


@pytest.hookimpl(wrapper=True)
def pytest_make_collect_report():
    return forbid_skip((yield))


@contextlib.contextmanager
def logged_scope(request, name, parent=None):
    """Keeps the logs of the scope's processes if the test fails."""
    failures = request.session.testsfailed
    with Scope(name, parent) as scope:
        yield scope

        if request.session.testsfailed > failures:
            directory = ROOT / "target/test-logs" / re.sub(r"\W+", "-", f"{request.node.name}-{name}")
            scope.print_logs()
            scope.copy_logs(directory)
            print(f"The complete logs are in {directory}")


def program_of(implementation):
    if implementation == "zookeeper":
        require("zookeeper")
    return PROGRAMS[implementation]


@pytest.fixture
def scope(request):
    """A temporary directory whose processes end with the test."""
    with logged_scope(request, "test") as scope:
        yield scope


@pytest.fixture(scope="module")
def module_scope(request):
    """A scope that a module's tests share. It is in memory, so that a slow disk raises no alert."""
    with logged_scope(request, "module", "/dev/shm") as scope:
        yield scope


@pytest.fixture
def program(implementation):
    """Runs the test once with Oxkeeper's command and once with ZooKeeper's."""
    return program_of(implementation)


@pytest.fixture
def cluster(scope, program):
    """Runs the test once on Oxkeeper and once on ZooKeeper. See `Cluster.configure` for the conditions."""
    return Cluster(scope, program)


@pytest.fixture
def on_both(request):
    """Calls a function with a Cluster of each implementation at the same time, and returns its results by name.

    The data is in memory, so that a busy disk adds no stalls of its own.
    """
    programs = {name: program_of(name) for name in selected_servers(request.config)}

    with contextlib.ExitStack() as scopes:

        def run(function):
            pending = {}
            for name, program in programs.items():
                # A thread each, because a Network moves its thread into a namespace.
                # Unlike an executor, a pool does not wait for its thread after an interrupt.
                thread = scopes.enter_context(ThreadPool(1))
                scope = scopes.enter_context(logged_scope(request, name, "/dev/shm"))
                pending[name] = thread.apply_async(run_on, (name, function, Cluster(scope, program)))

            for result in pending.values():
                result.wait()
            return {name: result.get() for name, result in pending.items()}

        yield run


def run_on(implementation, function, cluster):
    try:
        return function(cluster)
    except (Exception, pytest.fail.Exception) as error:
        raise AssertionError(f"did not complete on {implementation}: {error!r}") from error
    finally:
        # Clients close at once when their servers are gone.
        cluster.scope.stop_processes()
