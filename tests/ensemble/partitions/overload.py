"""Nothing fails, but links or disks are slower than the writers. That must cause no disconnect and no election."""

import contextlib
import re
from concurrent.futures import ThreadPoolExecutor
from functools import partial

from harness import wire
from harness.launcher import await_leader

from .locks import Locks
from .trial import AMPLE, SHORTEST, TYPICAL


def epoch(servers):
    zxid = re.search(r"Zxid: (\w+)", await_leader(servers).query("srvr"))[1]
    return int(zxid, 16) >> 32


def write(client, count, size):
    """Returns the number of writes that succeeded."""
    succeeded = 0
    with contextlib.suppress(OSError, wire.RequestFailed):
        while succeeded < count:
            client.call(wire.set_data("/value", bytes(size)))
            succeeded += 1
    return succeeded


def check_load(trial, locks, writers, count, size):
    """Each writer keeps one write in flight."""
    first_epoch = epoch(trial.servers)

    trial.begin()
    with ThreadPoolExecutor(len(writers)) as pool:
        succeeded = sum(pool.map(partial(write, count=count, size=size), writers))
    trial.observe(locks, trial.elapsed_ticks() + 3)

    trial.require(succeeded == count * len(writers), f"only {succeeded} of {count * len(writers)} writes succeeded")
    trial.require(epoch(trial.servers) == first_epoch, "there was an election")
    trial.require_undisturbed(locks)


def backlog(trial, megabytes_in_flight, rounds):
    follower, _, leader = trial.start(link_rate=2_000_000)
    locks = Locks(trial, [follower, leader], (TYPICAL, AMPLE), [leader])
    writers = [leader.client() for _ in range(2 * megabytes_in_flight)]
    writers[0].create("/value")

    check_load(trial, locks, writers, rounds, size=500_000)


def slow_disks(trial):
    follower, _, leader = trial.start(sync_delay=0)
    locks = Locks(trial, [follower, leader], (SHORTEST, TYPICAL, AMPLE), [leader])
    writer = leader.client()
    writer.create("/value")

    trial.cluster.set_sync_delay(2 * trial.tick)
    check_load(trial, locks, [writer], count=4, size=100)


SCENARIOS = {
    "backlog-steady": partial(backlog, megabytes_in_flight=14, rounds=7),
    "backlog-burst": partial(backlog, megabytes_in_flight=30, rounds=1),
    "slow-disks": slow_disks,
}
