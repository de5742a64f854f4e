"""The faults. Times are in ticks. compare.py runs `scenarios.py SCENARIO SERVER` in a sandbox and reads result.json."""

import contextlib
import dataclasses
import json
import logging
import math
import shutil
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

import ensemble
from ensemble import connect, wait
from kazoo.exceptions import LockTimeout
from launcher import Scope
from locks import Locks
from network import RESET, Network
from trial import Trial

# Sessions with this timeout or more outlast every fault here, even on a slow machine.
AMPLE = 15


def hosts(servers):
    return [server.host for server in servers]


def require_kept(trial, locks):
    lost = [h.name for h in locks.holders if h.ticks >= AMPLE and h.name in trial.result.expired]
    trial.require(not lost, f"expired despite an ample timeout: {', '.join(lost)}")


def require_undisturbed(trial, locks):
    told = [h.name for h in locks.holders if h.ticks >= AMPLE and h.name in trial.result.disconnected]
    trial.require(not told, f"disconnected despite an ample timeout: {', '.join(told)}")


def expiry_bound(trial, timeout):
    """The ticks within which a dead session expires after a fault: its timeout, a lease with clock drift, and rounding."""
    return timeout + (trial.sync_limit + 1) * 17 / 16 + 2


def isolated_leader(trial, layout="ooo", ticks=(2, 3, 5, AMPLE), **options):
    """The leader and the largest possible minority lose their peers, but not their clients."""
    servers = trial.start(layout, **options)
    majority, minority = servers[: len(servers) // 2 + 1], servers[len(servers) // 2 + 1 :]
    locks = Locks(trial, minority, ticks, majority)
    trial.begin()
    trial.network.cut(hosts(minority), hosts(majority))
    assert wait(lambda: any(server.leads() for server in majority)), "the majority elected no leader"
    assert wait(lambda: locks.all_told(trial.began)), "the minority kept its clients"
    trial.observe(locks, trial.sync_limit + 6)
    require_kept(trial, locks)


def rejecting_leader(trial):
    """The followers get resets and elect at once, while the leader only notices silence."""
    *followers, leader = trial.start()
    locks = Locks(trial, [leader], (2, 3, AMPLE), followers)
    trial.begin()
    trial.network.block(hosts(followers), [leader.host], RESET)
    trial.observe(locks, 12)
    require_kept(trial, locks)


def isolated_follower(trial):
    """The follower loses its peers. On ZooKeeper it keeps responding to pings while its short sessions expire."""
    follower, *others = trial.start()
    locks = Locks(trial, [follower], (2, 3, 4, 5, 8, 12, 20), others)
    trial.begin()
    trial.network.cut([follower.host], hosts(others))
    trial.observe(locks, 12)
    require_kept(trial, locks)


def refused_follower(trial):
    """The leader is alive, so holding the connections only delays the clients' move. The tick is long, to tell the two apart."""
    follower, _, leader = trial.start(tick=6)
    locks = Locks(trial, [follower], [5], [leader])
    trial.begin()
    trial.network.cut([follower.host], [leader.host], RESET)
    follower.host.reset_connections(leader.quorum_port)
    trial.observe(locks, 1.5)
    trial.measure("the disconnect", max(holder.told(trial.began) for holder in locks.holders), 0.5)


def short_outage(trial, victim):
    """One server loses its peers for half of syncLimit, which ZooKeeper's clients do not notice."""
    servers = trial.start()
    others = [server for server in servers if server.myid != victim]
    locks = Locks(trial, servers, (10, 20), others)
    trial.begin()
    trial.network.cut([servers[victim - 1].host], hosts(others))
    trial.sleep_until(trial.sync_limit / 2)
    trial.network.heal()
    trial.observe(locks, 9)


def late_follower(trial):
    """The leader's host vanishes, and one follower hears it for longer than the others."""
    late, *others, leader = trial.start("ooooo")
    locks, writer = Locks(trial, [late], (2, 3, 5, AMPLE), others), connect([late])
    trial.begin()
    trial.network.cut([leader.host], hosts(others))
    trial.sleep_until(0.75)
    trial.network.unplug(leader.host)
    trial.measure_write([writer], trial.sync_limit)
    trial.observe(locks, 12)
    require_undisturbed(trial, locks)


def observers(trial, settings=""):
    """The leader's host vanishes."""
    servers = trial.start(observers=3, settings=settings)
    followers, leader, homes = servers[:2], servers[2], servers[3:]
    locks, writers = Locks(trial, homes, [AMPLE], followers), [connect([home]) for home in homes]
    trial.begin()
    trial.network.unplug(leader.host)
    trial.measure_write(writers, trial.sync_limit)
    trial.observe(locks, 8)
    require_undisturbed(trial, locks)


def new_address(trial):
    """The member with the lowest ID moves, so its peers must also dial it again."""
    mover, *_ = trial.start()
    trial.begin()
    trial.network.change_address(mover.host)
    assert mover.query("ruok") == "imok", "the new address is unreachable"
    trial.measure_write([connect([mover], blocking=False)], 20)


def slow_link(trial):
    """A client that keeps pinging is sent 26 MB of events at 1 MB/s."""
    follower, _, leader = trial.start()
    locks, writer = Locks(trial, [follower], [4], [leader], ["java"]), connect([leader])
    path, count = "/events/" + "x" * 100_000, 260
    locks.host.limit_download(1_000_000)
    trial.begin()
    writer.create(path, makepath=True)
    for _ in range(count - 2):
        writer.set(path, b"")
    (holder,) = locks.holders
    wait(lambda: len(holder.times("event")) == count or not holder.is_connected(), 90)
    trial.require(len(holder.times("event")) == count, f"{len(holder.times('event'))} of {count} events arrived")
    trial.observe(locks, 0)


def one_way_client(trial, timeout=6):
    """Only the clients' packets are lost. An event restarts their timers shortly before they would give up."""
    follower, _, leader = trial.start()
    locks, writer = Locks(trial, [follower], [timeout], [leader], ["java"]), connect([leader])
    trial.begin()
    trial.network.block([locks.host], hosts(trial.servers))
    trial.sleep_until(timeout * 0.55)
    writer.create("/events")
    trial.require(wait(locks.all_passed), "the session did not expire")
    trial.observe(locks, 0)
    trial.require(locks.holders[0].times("event"), "the event did not arrive")


def config_watch(trial):
    """Only the followers have reconfigEnabled, so the next leader gives the configuration its first version."""
    *followers, leader = servers = trial.configure()
    for follower in followers:
        follower.configure("reconfigEnabled=true")
    ensemble.start(servers, len(servers))
    locks = Locks(trial, followers, [AMPLE], followers, ["java"])
    before = locks.contender.get("/zookeeper/config")[0]
    trial.begin()
    leader.stop()
    trial.measure_write([locks.contender], trial.sync_limit)
    assert locks.contender.get("/zookeeper/config")[0] != before, "the configuration did not change"
    trial.require(wait(lambda: all(holder.times("config") for holder in locks.holders), 15), "the watch did not fire")
    trial.observe(locks, 0)


def measure_expiry(trial, locks, limit):
    wait(locks.all_passed, trial.began + (limit + 1) * trial.tick - time.monotonic())
    trial.measure("the expiry", max(locks.passed.values()) if locks.all_passed() else math.inf, limit)


def dead_client(trial, timeout=4):
    """Without a fault, no lease delays the expiry."""
    servers = trial.start()
    locks = Locks(trial, servers, [timeout], servers)
    locks.freeze()
    trial.begin()
    measure_expiry(trial, locks, timeout + 2)


def dead_client_crash(trial, timeout=4):
    """The leader crashes too. The bound counts from its successor's establishment."""
    *followers, leader = servers = trial.start()
    locks = Locks(trial, servers, [timeout], followers)
    locks.freeze()
    leader.stop()
    assert wait(lambda: any(follower.leads() for follower in followers)), "no leader was elected"
    trial.begin()
    measure_expiry(trial, locks, expiry_bound(trial, timeout))


def dead_client_resets(trial, timeout=5):
    """Its follower's link is reset every two ticks. The follower may take one timeout to give up the client's connection."""
    follower, _, leader = trial.start()
    locks, limit = Locks(trial, [follower], [timeout], [leader]), timeout + expiry_bound(trial, timeout)
    locks.freeze()
    trial.begin()
    resets = 0
    for ticks in range(2, math.ceil(limit) + 2, 2):
        if locks.all_passed():
            break
        resets += follower.host.reset_connections(leader.quorum_port)
        trial.sleep_until(ticks)
    assert resets > 1, "the link was not reset repeatedly"
    measure_expiry(trial, locks, limit)


def disk_stall(trial, **options):
    """Two clients reconnect to the same server while their writes wait for the disks. One then reads; the other is kazoo's Lock."""
    home, *_ = servers = trial.start(**options)
    reader, lock = connect([home]), connect([home]).Lock("/lock")
    reader.create("/parent")
    # The first use creates the lock's parent and upgrades a local session.
    with lock:
        pass
    stalls = [server.stall_disk() for server in servers]
    with ThreadPoolExecutor() as pool:
        write, acquiring = reader.create_async("/parent/child"), pool.submit(acquires, lock)
        assert not write.wait(1), "the disks did not stall"
        assert home.host.reset_connections(home.port) == 2, "the clients were not disconnected"
        for stall in stalls:
            threading.Timer(3, stall.stop).start()
        assert write.wait(30), "the client did not notice the reset"
        first = reader.retry(reader.get_children, "/parent")
        trial.require(acquiring.result(), "kazoo's Lock waits for its own orphan node")
    # A write of the same session is ordered after the one that was in flight.
    reader.create("/barrier")
    trial.require(reader.get_children("/parent") == first, "a read overtook the session's write")


def hung_disk(trial, observers):
    """The disk of an observer, or of a leader that the quorum needs, hangs for longer than syncLimit."""
    spare, follower, *_, victim = trial.start(observers=observers, tick=1)
    if not observers:
        spare.stop()
    locks, writer = Locks(trial, [victim], [AMPLE], [follower]), connect([follower])
    stall = victim.stall_disk()
    trial.begin()
    writer.create_async("/write")
    trial.sleep_until(2 * trial.sync_limit)
    stall.stop()
    trial.observe(locks, 2 * trial.sync_limit + 2)
    require_undisturbed(trial, locks)


def acquires(lock):
    with contextlib.suppress(LockTimeout):
        return lock.acquire(timeout=12)
    return False


SCENARIOS = {
    "isolated-leader": isolated_leader,
    "isolated-minority": partial(isolated_leader, layout="ooooo"),
    "isolated-sync-limit": partial(isolated_leader, sync_limit=10, ticks=(3, 5, 8, 20)),
    "isolated-quick": partial(isolated_leader, tick=1, sync_limit=12, ticks=(6, 40)),
    "mixed-zookeeper-leader": partial(isolated_leader, layout="ooj"),
    "mixed-zookeeper-follower": partial(isolated_leader, layout="joo"),
    "mixed-zookeeper-followers": partial(isolated_leader, layout="jjo"),
    "rejecting-leader": rejecting_leader,
    "isolated-follower": isolated_follower,
    "refused-follower": refused_follower,
    "leader-outage": partial(short_outage, victim=3),
    "follower-outage": partial(short_outage, victim=1),
    "late-follower": late_follower,
    "observers": observers,
    "observer-masters": partial(observers, settings="observerMasterPort=2191"),
    "new-address": new_address,
    "slow-link": slow_link,
    "one-way-client": one_way_client,
    "config-watch": config_watch,
    "dead-client": dead_client,
    "dead-client-crash": dead_client_crash,
    "dead-client-resets": dead_client_resets,
    "hung-observer": partial(hung_disk, observers=1),
    "hung-leader": partial(hung_disk, observers=0),
    "disk-stall": disk_stall,
    "disk-stall-standalone": partial(disk_stall, layout="o"),
    "disk-stall-local": partial(disk_stall, settings="localSessionsEnabled=true localSessionsUpgradingEnabled=true"),
    "disk-stall-mixed": partial(disk_stall, layout="ooj"),
    "disk-stall-no-hold": partial(disk_stall, settings="keepConnectionsOnLeaderLoss=false"),
}


def main(name, program):
    logging.disable()
    network = Network()
    # The data is in memory, so that a busy disk adds no stalls of its own.
    with Scope("partitions", "/run") as scope:
        trial = Trial(scope, network, program)
        try:
            SCENARIOS[name](trial)
        finally:
            for log in scope.dir.glob("*.log"):
                shutil.copy(log, ".")
        Path("result.json").write_text(json.dumps(dataclasses.asdict(trial.result)))


if __name__ == "__main__":
    main(*sys.argv[1:])
