"""What real clients see under faults. Times are in ticks."""

import contextlib
import math
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from functools import partial

from kazoo.exceptions import LockTimeout

from harness.checks import becomes_true
from harness.cluster import hosts
from harness.launcher import await_leader
from harness.network import RESET

from .locks import Locks, connect
from .trial import AMPLE, CONFIGURATIONS, LONGEST, SHORTEST, TYPICAL, in_each_configuration


def isolated_leader(trial, layout="ooo", ticks=(SHORTEST, 3, 5, 8, AMPLE, LONGEST), kept=AMPLE, **options):
    """The leader and the largest possible minority lose their peers, but not their clients."""
    servers = trial.start(layout, **options)
    majority, minority = servers[: len(servers) // 2 + 1], servers[len(servers) // 2 + 1 :]
    locks = Locks(trial, minority, ticks, majority)
    trial.begin()
    trial.network.cut(hosts(minority), hosts(majority))
    await_leader(majority)
    assert becomes_true(lambda: locks.all_told(trial.began)), "the minority kept its clients"
    trial.observe(locks, trial.sync_limit + 6, outage=math.inf)
    trial.require_kept(locks, kept)


def rejecting_leader(trial):
    """The followers get resets and elect at once, while the leader only notices silence."""
    *followers, leader = trial.start()
    locks = Locks(trial, [leader], (2, 3, AMPLE), followers)
    trial.begin()
    trial.network.block(hosts(followers), [leader.host], RESET)
    trial.observe(locks, 12, outage=math.inf)
    trial.require_kept(locks)


def silent_leader(trial, **options):
    """The leader loses its peers, and syncLimit outlasts every session. ZooKeeper notices nothing and expires nothing."""
    *followers, leader = servers = trial.start(**options)
    locks = Locks(trial, servers, (SHORTEST, TYPICAL, LONGEST), followers)
    trial.begin()
    trial.network.cut([leader.host], hosts(followers))
    trial.observe(locks, LONGEST + 4, outage=math.inf)
    trial.require_kept(locks, TYPICAL)


def isolated_follower(trial, kept=AMPLE, **options):
    """The follower loses its peers. On ZooKeeper it keeps responding to pings while its short sessions expire."""
    follower, *others = trial.start(**options)
    locks = Locks(trial, [follower], (SHORTEST, 3, 4, 5, 8, 12, LONGEST), others)
    trial.begin()
    trial.network.cut([follower.host], hosts(others))
    trial.observe(locks, min(trial.sync_limit + 7, LONGEST + 2), outage=math.inf)
    trial.require_kept(locks, kept)


def refused_follower(trial):
    """The leader is alive, so holding the connections only delays the clients' move. The tick is long, to tell the two apart."""
    follower, _, leader = trial.start(tick=6)
    locks = Locks(trial, [follower], [5], [leader])
    trial.begin()
    trial.network.cut([follower.host], [leader.host], RESET)
    follower.host.reset_connections(leader.quorum_port)
    trial.observe(locks, 1.5)
    trial.measure("the disconnect", max(holder.told(trial.began) for holder in locks.holders), 0.5)


def short_outage(trial, victim, **options):
    """One server loses its peers for less than syncLimit, and for at most 40 % of all but the shortest session."""
    servers = trial.start(**options)
    others = [server for server in servers if server.myid != victim]

    # An outage lasts until TCP's next retransmission, so it ends just before those after 6.2 and 12.6 s.
    seconds = 12 if trial.sync_limit * trial.tick > 15 else 5.5
    outage = seconds / trial.tick
    sufficient = math.ceil(outage * 2.5)
    locks = Locks(trial, servers, (SHORTEST, sufficient, LONGEST), others)

    trial.begin()
    trial.network.cut([servers[victim - 1].host], hosts(others))
    trial.sleep_until(outage)
    trial.network.heal()

    trial.observe(locks, sufficient + 2, outage)
    trial.require_undisturbed(locks, sufficient)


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
    trial.require_undisturbed(locks)


def observers(trial, settings=""):
    """The leader's host vanishes."""
    servers = trial.start(observers=3, settings=settings)
    followers, leader, homes = servers[:2], servers[2], servers[3:]
    locks, writers = Locks(trial, homes, [AMPLE], followers), [connect([home]) for home in homes]
    trial.begin()
    trial.network.unplug(leader.host)
    trial.measure_write(writers, trial.sync_limit)
    trial.observe(locks, 8)
    trial.require_undisturbed(locks)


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
    locks.host.limit_download(hosts(trial.servers), 1_000_000)
    trial.begin()
    writer.create(path, makepath=True)
    for _ in range(count - 2):
        writer.set(path, b"")
    (holder,) = locks.holders
    becomes_true(lambda: len(holder.times("event")) == count or not holder.is_connected(), 90)
    trial.require(len(holder.times("event")) == count, f"{len(holder.times('event'))} of {count} events arrived")
    trial.observe(locks, 0)


def one_way_client(trial, timeout=6, then_both_ways=False):
    """Only the clients' packets are lost. An event would restart their timers shortly before they would give up."""
    follower, _, leader = trial.start()
    locks, writer = Locks(trial, [follower], [timeout], [leader], ["java"]), connect([leader])
    trial.begin()
    trial.network.block([locks.host], hosts(trial.servers))
    trial.sleep_until(timeout * 0.55)
    writer.create("/events")
    if then_both_ways:
        # The event has had time to arrive, but the server's close will not.
        trial.sleep_until(timeout * 0.6)
        trial.network.unplug(locks.host)
    trial.require(becomes_true(locks.all_passed), "the session did not expire")
    trial.observe(locks, timeout * 1.25)

    (holder,) = locks.holders
    trial.require(holder.times("event"), "the event did not arrive")
    if then_both_ways:
        # The guarantee excludes this fault, and bounds it by the client's own timer instead. ZooKeeper overlaps too.
        trial.result.overlaps.clear()
        trial.measure("the disconnect", holder.told(trial.began), timeout * (0.6 + 2 / 3))


def config_watch(trial):
    """Only the followers have reconfigEnabled, so the next leader gives the configuration its first version."""
    *followers, leader = trial.configure()
    for follower in followers:
        follower.configure("reconfigEnabled=true")
    trial.cluster.start()
    locks = Locks(trial, followers, [AMPLE], followers, ["java"])
    before = locks.contender.client.get("/zookeeper/config")[0]
    trial.begin()
    leader.stop()
    trial.measure_write([locks.contender.client], trial.sync_limit)
    assert locks.contender.client.get("/zookeeper/config")[0] != before, "the configuration did not change"
    trial.require(becomes_true(lambda: all(holder.times("config") for holder in locks.holders), 15), "the watch did not fire")
    trial.observe(locks, 0)


def measure_expiry(trial, locks, limit):
    becomes_true(locks.all_passed, trial.began + (limit + 1) * trial.tick - time.monotonic())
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
    await_leader(followers)
    trial.begin()
    measure_expiry(trial, locks, timeout + 2)


def dead_client_resets(trial, timeout=5):
    """Its follower's link is reset every two ticks. That must not renew the session."""
    follower, _, leader = trial.start()
    locks = Locks(trial, [follower], [timeout], [leader])
    # ZooKeeper takes up to half a tick to report activity, and rounds up to a tick. One more is allowed.
    limit = timeout + 2.5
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
    trial.require_undisturbed(locks)


def acquires(lock):
    with contextlib.suppress(LockTimeout):
        return lock.acquire(timeout=12)
    return False


SCENARIOS = {
    "isolated-leader-2000-5": partial(isolated_leader, **CONFIGURATIONS["2000-5"]),
    "isolated-leader-2000-10": partial(isolated_leader, **CONFIGURATIONS["2000-10"]),
    "isolated-leader-6000-15": partial(isolated_leader, **CONFIGURATIONS["6000-15"]),
    "silent-leader-2000-2000": partial(silent_leader, **CONFIGURATIONS["2000-2000"]),
    "isolated-minority": partial(isolated_leader, layout="ooooo"),
    "isolated-quick": partial(isolated_leader, tick=1, sync_limit=12, ticks=(6, 40)),
    "mixed-zookeeper-leader": partial(isolated_leader, layout="ooj"),
    "mixed-zookeeper-follower": partial(isolated_leader, layout="joo"),
    "mixed-zookeeper-followers": partial(isolated_leader, layout="jjo"),
    "rejecting-leader": rejecting_leader,
    **in_each_configuration("isolated-follower", isolated_follower),
    "refused-follower": refused_follower,
    **in_each_configuration("leader-outage", short_outage, victim=3),
    **in_each_configuration("follower-outage", short_outage, victim=1),
    "late-follower": late_follower,
    "observers": observers,
    "observer-masters": partial(observers, settings="observerMasterPort=2191"),
    "new-address": new_address,
    "slow-link": slow_link,
    "one-way-client": one_way_client,
    "one-way-then-cut": partial(one_way_client, timeout=AMPLE, then_both_ways=True),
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
