"""One run of a scenario on one kind of server: its ensemble, its clock and its result."""

import contextlib
import math
import time
from functools import partial

from kazoo.exceptions import KazooException
from kazoo.handlers.threading import KazooTimeoutError

from harness.checks import becomes_true

from .result import Result

# Session timeouts in ticks. The first and the last are the limits of a default zoo.cfg.
SHORTEST = 2
TYPICAL = 5
# Sessions with this timeout or more outlast every fault here, even on a slow machine.
AMPLE = 15
LONGEST = 20

# By tickTime and syncLimit: Vespa's, the Kubernetes tutorial's, ClickHouse's and the sample zoo.cfg's.
CONFIGURATIONS = {
    "6000-15": {"tick": 6, "sync_limit": 15},
    "2000-2000": {"tick": 2, "sync_limit": 2000},
    "2000-10": {"tick": 2, "sync_limit": 10},
    "2000-5": {"tick": 2, "sync_limit": 5},
}


def in_each_configuration(name, scenario, **options):
    return {f"{name}-{label}": partial(scenario, **timing, **options) for label, timing in CONFIGURATIONS.items()}


class Trial:
    """Runs each server on a host of its own."""

    def __init__(self, cluster):
        self.cluster = cluster
        self.scope = cluster.scope
        self.network = cluster.network
        self.servers = cluster.servers

    def configure(self, layout="ooo", tick=2, sync_limit=5, settings="", **conditions):
        self.tick = tick
        self.sync_limit = sync_limit
        self.result = Result(tick)

        timing = [f"tickTime={tick * 1000}", f"syncLimit={sync_limit}", "maxSessionTimeout=180000"]
        self.cluster.configure(layout, *timing, *settings.split(), own_hosts=True, **conditions)
        return self.servers

    def start(self, *arguments, **options):
        self.configure(*arguments, **options)
        return self.cluster.start()

    def note(self, text):
        """The two trials of a scenario share one output."""
        print(f"{self.scope.dir.name}: {text}")

    def begin(self):
        """Times count from this call, which precedes the fault."""
        self.began = time.monotonic()
        self.note(f"the fault begins at {self.began:.3f} on the monotonic clock")

    def elapsed_ticks(self):
        return (time.monotonic() - self.began) / self.tick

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
        done = all(becomes_true(lambda client=client: writes(client), deadline - time.monotonic()) for client in clients)
        self.measure("the next write", time.monotonic() if done else math.inf, limit_ticks)

    def observe(self, locks, ticks, outage=0):
        """Records what has happened to the holders after `ticks`, or later if some are still reconnecting.

        `outage` is the number of ticks for which their servers were silently cut off.
        """
        self.sleep_until(ticks)
        self.require(becomes_true(locks.settled, 60), "a holder neither reconnected nor lost its lock")
        self.result.sessions = len(locks.holders)
        for holder in locks.holders:
            if outage > holder.ticks / 2:
                self.result.may_disconnect.append(holder.name)
            if holder.told(self.began) < math.inf:
                self.result.disconnected.append(holder.name)
            if passed := locks.passed.get(holder.name):
                self.note(f"{holder.name}: told at {holder.told(self.began):.3f}, lock passed at {passed:.3f}")
                self.result.expired.append(holder.name)
                if overlap := holder.connected_seconds(passed):
                    self.result.overlaps[holder.name] = overlap

    def require_kept(self, locks, ticks=AMPLE):
        lost = [h.name for h in locks.holders if h.ticks >= ticks and h.name in self.result.expired]
        self.require(not lost, f"expired despite an ample timeout: {', '.join(lost)}")

    def require_undisturbed(self, locks, ticks=AMPLE):
        told = [h.name for h in locks.holders if h.ticks >= ticks and h.name in self.result.disconnected]
        self.require(not told, f"disconnected despite an ample timeout: {', '.join(told)}")


def writes(client):
    with contextlib.suppress(KazooException, KazooTimeoutError):
        return client.create_async("/write", sequence=True).get(timeout=2)
    return False
