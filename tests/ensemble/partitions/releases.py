"""How soon the locks of clients that die at the moment of a fault are released. Times are in ticks."""

import math
import signal
import statistics
import time

from harness import wire
from harness.checks import becomes_true
from harness.launcher import await_leader

from .locks import Contender
from .result import STEPS
from .trial import LONGEST, SHORTEST, TYPICAL, in_each_configuration


class DeadLocks:
    """A group of STEPS locks for each server in `homes` and each timeout. Their clients fall silent as the trial begins."""

    def __init__(self, trial, homes, survivors, timeouts=(SHORTEST, TYPICAL, LONGEST)):
        self.trial = trial
        self.contender = Contender(trial.scope, survivors)
        self.timeouts = {}
        self.clients = {}

        for ticks in sorted(timeouts, reverse=True):
            for home in homes:
                self.acquire(home, ticks)
        self.contender.contend(self.clients)

        # The leader must have heard of every session recently, however long the set-up took.
        for _ in range(4):
            time.sleep(trial.tick / 4)
            self.ping()
        trial.begin()

    def acquire(self, home, ticks):
        group = f"server{home.myid}-{ticks}ticks"
        self.timeouts[group] = ticks

        for step in range(STEPS):
            client = home.client(timeout_ms=round((ticks + step / STEPS) * self.trial.tick * 1000))
            client.create(f"/locks/{group}-{step}", ephemeral=True)
            self.clients[f"{group}-{step}"] = client
        self.ping()

    def ping(self):
        for client in self.clients.values():
            client.send_frame(wire.PING_XID, wire.PING)
        for client in self.clients.values():
            client.skip_response()

    def await_release(self, ticks):
        """Returns whether all locks were released within `ticks` of the fault."""
        seconds = (ticks - self.trial.elapsed_ticks()) * self.trial.tick
        return becomes_true(lambda: len(self.contender.passed) == len(self.clients), seconds)

    def release_seconds(self, group):
        """The mean, without the steps that were added to the timeouts. Infinite if a lock is still held."""
        times = [
            self.contender.passed.get(f"{group}-{step}", math.inf) - step / STEPS * self.trial.tick
            for step in range(STEPS)
        ]
        return statistics.fmean(times) - self.trial.began

    def measure(self, renewed=0.5):
        """`renewed` is when ZooKeeper last renews the sessions: at a follower's next report, or after an election."""
        trial = self.trial
        self.await_release(renewed + max(self.timeouts.values()) + 5)

        for group, timeout in self.timeouts.items():
            seconds = self.release_seconds(group)
            trial.result.releases[group] = seconds

            # Rounding adds half a tick on average.
            limit = trial.result.allowed_release((renewed + timeout + 0.5) * trial.tick)
            trial.require(seconds <= limit, f"{group} was not released within {limit:.1f} s")
            # A client gives up on its connection after two thirds of its timeout.
            trial.require(seconds > timeout * trial.tick * 2 / 3, f"{group} was released too early")


def no_fault(trial):
    servers = trial.start()
    DeadLocks(trial, servers, servers).measure()


def leader_crash(trial, **options):
    *followers, leader = trial.start(**options)
    locks = DeadLocks(trial, [followers[0], leader], followers)

    leader.stop()
    await_leader(followers)
    locks.measure(renewed=trial.elapsed_ticks())


def leader_vanishes(trial):
    """ZooKeeper's followers wait out syncLimit, and then take up to a tick to elect."""
    *followers, leader = trial.start()
    locks = DeadLocks(trial, [followers[0], leader], followers)

    trial.network.unplug(leader.host)
    locks.measure(renewed=trial.sync_limit + 1)


def repeated_crashes(trial, interval=10):
    """Each new leader renews all sessions, on ZooKeeper too, so only those shorter than the interval can expire."""
    servers = trial.start()
    locks = DeadLocks(trial, servers, servers, (SHORTEST, TYPICAL))

    elections = []
    for crash in range(1, 4):
        leader = await_leader(servers)
        leader.stop()
        await_leader(servers)
        elections.append(trial.elapsed_ticks())

        if locks.await_release(crash * interval - 1):
            break

        # It stays away for as long as possible, because its successor must not wait for it.
        leader.start().wait()
        trial.sleep_until(crash * interval)

    locks.measure(renewed=elections[0])


def bookie(trial):
    """A process dies with the leader, which closes its connections. It can register again once its old node is gone."""
    *followers, leader = servers = trial.start()
    locks = DeadLocks(trial, servers, followers, [TYPICAL])

    leader.stop()
    for client in locks.clients.values():
        client.drop()
    await_leader(followers)
    locks.measure(renewed=trial.elapsed_ticks())


def follower_vanishes(trial, **options):
    follower, other, leader = trial.start(**options)
    locks = DeadLocks(trial, [follower, other], [leader])

    trial.network.unplug(follower.host)
    locks.measure()


def follower_restart(trial):
    follower, other, leader = trial.start()
    locks = DeadLocks(trial, [follower, other], [leader], (SHORTEST, TYPICAL))

    follower.stop(signal.SIGTERM)
    follower.start()
    locks.measure()


def dead_observer(trial):
    """The leader stops cleanly, and the membership lists an observer that died long before."""
    *followers, leader, observer = trial.start(observers=1)
    observer.stop()
    time.sleep((trial.sync_limit + 2) * trial.tick)
    locks = DeadLocks(trial, [followers[0], leader], followers, (SHORTEST, TYPICAL))

    leader.stop(signal.SIGTERM)
    await_leader(followers)
    locks.measure(renewed=trial.elapsed_ticks())


def observer_crash(trial):
    """The observer has no clients, but the follower that it is connected to has."""
    *followers, leader, observer = trial.start(observers=1, sync_limit=10, settings="observerMasterPort=2191")
    locks = DeadLocks(trial, followers, [leader], (SHORTEST, TYPICAL))

    observer.stop()
    locks.measure()


SCENARIOS = {
    **in_each_configuration("release-leader-crash", leader_crash),
    **in_each_configuration("release-follower-vanishes", follower_vanishes),
    "release-no-fault": no_fault,
    "release-leader-vanishes": leader_vanishes,
    "release-repeated-crashes": repeated_crashes,
    "release-bookie": bookie,
    "release-follower-restart": follower_restart,
    "release-dead-observer": dead_observer,
    "release-observer-crash": observer_crash,
}
