"""One run of a scenario on one kind of server: its ensemble, its clock and its result."""

import contextlib
import math
import time
from dataclasses import dataclass, field

import ensemble
from ensemble import ZOOKEEPER, Server, wait
from kazoo.exceptions import KazooException
from kazoo.handlers.threading import KazooTimeoutError


@dataclass
class Result:
    """`violations` are Oxkeeper's guarantees that did not hold. The other lists name lock holders."""

    sessions: int = 0
    overlaps: dict[str, float] = field(default_factory=dict)
    expired: list[str] = field(default_factory=list)
    disconnected: list[str] = field(default_factory=list)
    seconds: dict[str, float] = field(default_factory=dict)
    violations: list[str] = field(default_factory=list)


class Trial:
    def __init__(self, scope, network, program):
        self.scope, self.network, self.program = scope, network, program
        self.result = Result()

    def configure(self, layout="ooo", observers=0, tick=2, sync_limit=5, settings=""):
        """One letter per voter: `o` for the server under test, `j` for ZooKeeper. The last voter will lead."""
        self.tick, self.sync_limit, self.voters = tick, sync_limit, len(layout)
        programs = [ZOOKEEPER if kind == "j" else self.program for kind in layout + "o" * observers]
        self.servers = [Server(self.scope, self.network, program, n + 1) for n, program in enumerate(programs)]
        members = [server.member(server.host.name) + ":observer" * (server.myid > self.voters) for server in self.servers]
        for server in self.servers:
            server.configure(f"tickTime={tick * 1000}", f"syncLimit={sync_limit}", *settings.split())
            server.configure(*(members if len(members) > 1 else ()))
        return self.servers

    def start(self, *arguments, **options):
        ensemble.start(self.configure(*arguments, **options), self.voters)
        return self.servers

    def begin(self):
        """Times count from this call, which precedes the fault."""
        self.began = time.monotonic()
        print(f"the fault begins at {self.began:.3f} on the monotonic clock", flush=True)

    def sleep_until(self, ticks):
        time.sleep(max(0, self.began + ticks * self.tick - time.monotonic()))

    def require(self, condition, violation):
        if not condition:
            self.result.violations.append(violation)

    def measure(self, what, at, limit_ticks):
        """Records that `what` happened at the time `at`, which is infinite if it did not."""
        seconds, limit = at - self.began, limit_ticks * self.tick
        self.result.seconds[what] = seconds
        self.require(seconds <= limit, f"{what} did not happen within {limit:.1f} s")

    def measure_write(self, clients, limit_ticks):
        """Measures the time until each client has completed a write."""
        deadline = self.began + 30 * self.tick
        done = all(wait(lambda client=client: writes(client), deadline - time.monotonic()) for client in clients)
        self.measure("the next write", time.monotonic() if done else math.inf, limit_ticks)

    def observe(self, locks, ticks):
        """Records what has happened to the holders after `ticks`, or later if some are still reconnecting."""
        self.sleep_until(ticks)
        self.require(wait(locks.settled, 60), "a holder neither reconnected nor lost its lock, or was never told")
        self.result.sessions = len(locks.holders)
        for holder in locks.holders:
            if holder.told(self.began) < math.inf:
                self.result.disconnected.append(holder.name)
            if passed := locks.passed.get(holder.name):
                print(f"{holder.name}: told at {holder.told(self.began):.3f}, lock passed at {passed:.3f}")
                self.result.expired.append(holder.name)
                if overlap := holder.connected_seconds(passed):
                    self.result.overlaps[holder.name] = overlap


def writes(client):
    with contextlib.suppress(KazooException, KazooTimeoutError):
        return client.create_async("/write", sequence=True).get(timeout=2)
    return False
