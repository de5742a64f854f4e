"""Lock holders, and a contender that records when each lock passes.

A holder program takes the arguments NAME TIMEOUT_MS HOSTS for each session. The session connects to the first of its hosts, creates
the ephemeral node /locks/NAME and stays idle. The program prints `NAME NANOSECONDS WHAT`, where WHAT is `acquired`, `connected` or
`disconnected`; the Java client also reports its watches as `config` and `event`. All processes share the monotonic clock.
"""

import contextlib
import math
import os
import sys
import threading
import time
from dataclasses import dataclass
from itertools import pairwise
from pathlib import Path

from ensemble import connect, connect_string, wait
from kazoo.exceptions import KazooException
from launcher import QUICK_JVM, ROOT, Process

JAVA_OPTIONS = [
    *QUICK_JVM.split(),
    "-Xmx128m",
    "-Dzookeeper.sasl.client=false",
    "-Dzookeeper.log.level=off",
    f"-Dlogback.configurationFile={ROOT}/tests/reference/logback.xml",
]
PROGRAMS = {
    "java": ["java", *JAVA_OPTIONS, "-cp", os.environ["HOLDER_CLASSPATH"], "Holder"],
    "kazoo": [sys.executable, Path(__file__).with_name("holder.py")],
}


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

    def __init__(self, trial, homes, ticks, survivors, libraries=tuple(PROGRAMS)):
        self.host = trial.network.add_host("clients")
        self.contender = connect(survivors)
        self.contender.create("/locks")
        self.holders, self.programs, self.passed = [], [], {}
        for library in libraries:
            program = Process(trial.scope, library)
            program.log = trial.scope.dir / f"{library}.log"
            holders = [
                Holder(f"{library}-server{home.myid}-{n}ticks", n, preferring(home, trial.servers), program)
                for n in sorted(ticks, reverse=True)
                for home in homes
            ]
            arguments = [word for h in holders for word in (h.name, str(h.ticks * trial.tick * 1000), h.hosts)]
            program.start([*self.host.prefix, *PROGRAMS[library], *arguments])
            self.holders += holders
            self.programs.append(program)
        assert wait(self.all_acquired), "the holders did not acquire their locks"
        self.contender.sync("/locks")
        threading.Thread(target=self.contend, daemon=True).start()

    def all_acquired(self):
        for program in self.programs:
            assert program.process.poll() is None, f"a holder exited:\n{program.log_tail()}"
        return all(holder.times("acquired") for holder in self.holders)

    def contend(self):
        """As in the lock recipes, a contender has the lock once a read no longer shows its predecessor."""
        names = {holder.name for holder in self.holders}
        while True:
            with contextlib.suppress(KazooException):
                for name in names - set(self.contender.get_children("/locks")):
                    self.passed.setdefault(name, time.monotonic())
            time.sleep(0.1)

    def freeze(self):
        """The holders go silent without closing their connections, as if their host had lost power."""
        for program in self.programs:
            program.freeze()

    def all_told(self, since):
        return all(holder.told(since) < math.inf or not holder.is_connected() for holder in self.holders)

    def all_passed(self):
        return len(self.passed) == len(self.holders)

    def settled(self):
        """Each holder either is connected and has its lock, or is disconnected and has lost it."""
        return self.contender.connected and all(h.is_connected() != (h.name in self.passed) for h in self.holders)


def preferring(home, servers):
    return connect_string([home, *(server for server in servers if server is not home)])
