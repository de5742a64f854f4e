"""Lock holders, and a contender that records when each lock passes.

A holder program takes the arguments NAME TIMEOUT_MS HOSTS for each session. The session connects to the first of its hosts, creates
the ephemeral node /locks/NAME and stays idle. The program prints `NAME NANOSECONDS WHAT`, where WHAT is `acquired`, `connected` or
`disconnected`; the Java client also reports its watches as `config` and `event`. All processes share the monotonic clock.
"""

import contextlib
import math
import sys
import threading
import time
from dataclasses import dataclass
from itertools import pairwise
from pathlib import Path

from kazoo.client import KazooClient
from kazoo.exceptions import KazooException

from harness import builds
from harness.checks import TIMEOUT, becomes_true
from harness.launcher import QUICK_JVM, ROOT, Process, connect_string

JAVA_OPTIONS = [
    *QUICK_JVM.split(),
    "-Xmx128m",
    "-Dzookeeper.sasl.client=false",
    "-Dzookeeper.log.level=off",
    f"-Dlogback.configurationFile={ROOT}/tests/reference/logback.xml",
]


def holder_program(library):
    if library == "kazoo":
        return [sys.executable, Path(__file__).with_name("holder.py")]
    return ["java", *JAVA_OPTIONS, *builds.java(Path(__file__).with_name("Holder.java"), builds.zookeeper_classpath())]


def connect(servers, blocking=True):
    """A session in the router's namespace, where no network fault applies."""
    client = KazooClient(connect_string(servers), timeout=40, connection_retry={"max_tries": -1, "max_delay": 0.5})
    servers[0].scope.callback(client.close)
    servers[0].scope.callback(client.stop)

    connected = client.start_async()
    assert not blocking or connected.wait(TIMEOUT), "no server accepted the session"
    return client


class Contender:
    """As in the lock recipes, a contender has the lock once a read no longer shows its predecessor."""

    def __init__(self, scope, servers):
        self.client = connect(servers)
        self.client.create("/locks")
        self.passed = {}

        self.stopped = threading.Event()
        scope.callback(self.stopped.set)

    def contend(self, names):
        self.client.sync("/locks")
        threading.Thread(target=self.poll, args=[set(names)], daemon=True).start()

    def poll(self, names):
        while not self.stopped.wait(0.1):
            with contextlib.suppress(KazooException):
                for name in names - set(self.client.get_children("/locks")):
                    self.passed.setdefault(name, time.monotonic())


@dataclass
class Holder:
    name: str
    ticks: int
    hosts: str
    program: Process

    def times(self, what):
        return [at for at, reported in self.reports() if reported == what]

    def reports(self):
        lines = (line.split() for line in self.program.log.read_text().splitlines())
        return [(int(words[1]) / 1e9, words[2]) for words in lines if len(words) == 3 and words[0] == self.name]

    def states(self):
        return [(at, what) for at, what in self.reports() if what in ("connected", "disconnected")]

    def is_connected(self):
        return self.states()[-1][1] == "connected"

    def told(self, since):
        """When it was first disconnected after `since`."""
        return min((at for at in self.times("disconnected") if at > since), default=math.inf)

    def connected_seconds(self, since):
        """For how long after `since` it believed that it held its lock."""
        periods = pairwise([*self.states(), (time.monotonic(), "now")])
        return sum(max(0, end - max(start, since)) for (start, state), (end, _) in periods if state == "connected")


class Locks:
    """One holder for each client library, server in `homes` and session timeout in `ticks`. The contender uses `survivors`."""

    def __init__(self, trial, homes, ticks, survivors, libraries=("java", "kazoo")):
        self.host = trial.network.add_host("clients")
        self.contender = Contender(trial.scope, survivors)
        self.passed = self.contender.passed
        self.holders = []
        self.programs = []
        for library in libraries:
            program = Process(trial.scope, library)
            program.log = trial.scope.dir / f"{library}.log"
            holders = [
                Holder(f"{library}-server{home.myid}-{n}ticks", n, preferring(home, trial.servers), program)
                for n in sorted(ticks, reverse=True)
                for home in homes
            ]
            arguments = [word for h in holders for word in (h.name, str(h.ticks * trial.tick * 1000), h.hosts)]
            program.start([*self.host.prefix, *holder_program(library), *arguments])
            self.holders += holders
            self.programs.append(program)
        assert becomes_true(self.all_acquired), "the holders did not acquire their locks"
        self.contender.contend(holder.name for holder in self.holders)

    def all_acquired(self):
        for program in self.programs:
            assert program.process.poll() is None, f"a holder exited:\n{program.log_tail()}"
        return all(holder.times("acquired") for holder in self.holders)

    def freeze(self):
        """The holders go silent without closing their connections, as if their host had lost power."""
        for program in self.programs:
            program.freeze()

    def all_told(self, since):
        return all(holder.told(since) < math.inf or not holder.is_connected() for holder in self.holders)

    def all_passed(self):
        return len(self.passed) == len(self.holders)

    def settled(self):
        """No holder is still trying to get back to its session."""
        return self.contender.client.connected and all(h.is_connected() or h.name in self.passed for h in self.holders)


def preferring(home, servers):
    return connect_string([home, *(server for server in servers if server is not home)])
