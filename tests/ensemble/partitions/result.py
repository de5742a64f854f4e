"""What happened in a trial, and where that is worse than on ZooKeeper."""

import math
from dataclasses import dataclass, field

# Release times are averaged over this many sessions, whose timeouts are spread evenly over one tick. Servers round
# deadlines up to a tick at unrelated phases, which shifts one release by up to a tick, but the mean by only one step.
STEPS = 8
# For the contender's polling and reconnects.
SLACK_SECONDS = 0.5


@dataclass
class Result:
    """`violations` are Oxkeeper's guarantees that did not hold. The other lists name lock holders."""

    tick: int
    sessions: int = 0
    overlaps: dict[str, float] = field(default_factory=dict)
    expired: list[str] = field(default_factory=list)
    disconnected: list[str] = field(default_factory=list)
    # Their server was silently cut off for more than half their timeout.
    may_disconnect: list[str] = field(default_factory=list)
    # Mean seconds from a client's death to the release of its lock.
    releases: dict[str, float] = field(default_factory=dict)
    seconds: dict[str, float] = field(default_factory=dict)
    violations: list[str] = field(default_factory=list)

    def __str__(self):
        parts = [f"{what} after {seconds:.1f} s" for what, seconds in self.seconds.items() if seconds < math.inf]
        parts += [f"{name} released after {seconds:.1f} s" for name, seconds in self.releases.items()]
        if self.sessions:
            counts = f"{len(self.overlaps)} overlaps, {len(self.expired)} expired, {len(self.disconnected)} disconnected"
            parts.insert(0, f"{counts} of {self.sessions} sessions")
        return "; ".join(parts + self.violations) or "as expected"

    def allowed_release(self, zookeeper_seconds):
        """One tick after ZooKeeper's, plus the measurement's error."""
        return zookeeper_seconds + self.tick + self.tick / STEPS + SLACK_SECONDS

    def problems(self):
        """An overlap is a failure even where ZooKeeper has one too."""
        overlaps = [f"two lock holders: {name} for {seconds:.1f} s" for name, seconds in self.overlaps.items()]
        return self.violations + overlaps

    def regressions(self, zookeeper):
        found = [f"expired only on Oxkeeper: {name}" for name in self.expired if name not in zookeeper.expired]

        excused = zookeeper.disconnected + self.may_disconnect
        found += [f"disconnected only on Oxkeeper: {name}" for name in self.disconnected if name not in excused]

        for name, theirs in zookeeper.releases.items():
            if self.releases[name] > self.allowed_release(theirs):
                found.append(f"{name} released after {self.releases[name]:.1f} s, on ZooKeeper after {theirs:.1f} s")
        return found
