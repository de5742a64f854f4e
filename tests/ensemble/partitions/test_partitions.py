"""Runs scenarios on Oxkeeper and, with TEST_FULL=yes, on ZooKeeper, and fails where Oxkeeper is worse. `run` starts this."""

import json
import math
import os
import shutil
import signal
import sys
import time
from pathlib import Path

from ensemble import ZOOKEEPER
from launcher import ROOT, Process, Scope
from network import SANDBOX
from scenarios import SCENARIOS
from trial import Result

FULL = os.environ.get("TEST_FULL") == "yes"
SERVERS = {"Oxkeeper": os.path.abspath(os.environ["OXKEEPER_BIN"])} | ({"ZooKeeper": ZOOKEEPER} if FULL else {})
JOBS = int(os.environ.get("PARTITIONS_JOBS", "4"))
TRIAL_SECONDS = 300
FAILURE_LOGS = ROOT / "target/test-logs/partitions"


class Sandbox(Process):
    """One scenario on one kind of server."""

    def __init__(self, scope, scenario, server):
        argv = [*SANDBOX, sys.executable, Path(__file__).with_name("scenarios.py"), scenario, SERVERS[server]]
        super().__init__(scope, f"{scenario}-{server}", argv)
        self.deadline = None

    def is_running(self):
        if self.deadline and time.monotonic() > self.deadline:
            self.stop()
        return self.deadline is not None and self.process.poll() is None

    def result(self):
        """None if the scenario could not be completed."""
        file = self.dir / "result.json"
        return Result(**json.loads(file.read_text())) if file.exists() else None


def finish(wanted, queue):
    """Keeps JOBS sandboxes of `queue` running until those in `wanted` have ended."""
    while any(sandbox.deadline is None or sandbox.is_running() for sandbox in wanted):
        free = JOBS - sum(sandbox.is_running() for sandbox in queue)
        for sandbox in [sandbox for sandbox in queue if sandbox.deadline is None][:free]:
            sandbox.start()
            sandbox.deadline = time.monotonic() + TRIAL_SECONDS
        time.sleep(0.2)


def summary(result):
    parts = [f"{what} after {seconds:.1f} s" for what, seconds in result.seconds.items() if seconds < math.inf]
    if result.sessions:
        counts = f"{len(result.overlaps)} overlaps, {len(result.expired)} expired, {len(result.disconnected)} disconnected"
        parts.insert(0, f"{counts} of {result.sessions} sessions")
    return "; ".join(parts + result.violations) or "as expected"


def problems(ours, theirs=None):
    """An overlap is a failure even where ZooKeeper has one too."""
    yield from ours.violations
    if ours.overlaps:
        yield "two lock holders: " + ", ".join(f"{name} for {seconds:.1f} s" for name, seconds in ours.overlaps.items())
    for what in ("expired", "disconnected") if theirs else ():
        if extra := [name for name in getattr(ours, what) if name not in getattr(theirs, what)]:
            yield f"{what} only on Oxkeeper: {', '.join(extra)}"


def passes(scenario, sandboxes):
    results = {server: sandbox.result() for server, sandbox in sandboxes.items()}
    for server, result in results.items():
        print(f"{scenario} on {server}:", summary(result) if result else f"\n{sandboxes[server].log_tail()}")
    found = [f"did not complete on {server}" for server, result in results.items() if not result]
    found = found or list(problems(*results.values()))
    if found:
        for sandbox in sandboxes.values():
            shutil.copytree(sandbox.dir, FAILURE_LOGS / sandbox.dir.name, dirs_exist_ok=True)
        print(f"The logs are in {FAILURE_LOGS}/{scenario}-*")
    print(f"FAIL {scenario}: {'; '.join(found)}" if found else f"ok {scenario}", flush=True)
    return not found


def main():
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    names = sys.argv[1:] or (SCENARIOS if FULL else ["isolated-quick"])
    if not set(names) <= set(SCENARIOS):
        sys.exit(f"unknown scenario; choose from {', '.join(SCENARIOS)}")
    if not os.path.isfile(SERVERS["Oxkeeper"]):
        sys.exit(f"OXKEEPER_BIN: {SERVERS['Oxkeeper']} is not a file")
    failed = False
    with Scope("partitions") as scope:
        plan = {name: {server: Sandbox(scope, name, server) for server in SERVERS} for name in dict.fromkeys(names)}
        for name, sandboxes in plan.items():
            finish(sandboxes.values(), scope.processes)
            failed |= not passes(name, sandboxes)
    sys.exit(failed)


if __name__ == "__main__":
    main()
