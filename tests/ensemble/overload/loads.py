"""The loads. Each takes a round and a random number generator, and returns whether it reached its situation."""

import contextlib
import itertools
import re
import threading
import time

from harness import wire
from harness.checks import wait
from harness.cluster import hosts
from harness.network import RESET

from ...server.budgets.load import MIB, REFUSED, in_parallel
from .model import Writer
from .servers import LIMIT_MIB

# The number and size of the nodes /GROUP-N, which take 84% of the budget. A full server still overwrites them.
GROUPS = {
    "abandoned": (200, 300_000),
    "crowd": (330, 60_000),
    "quiet": (1, 70_000),
    "pipeline": (80, 100_000),
    "observers": (200, 100_000),
    "snapshot": (600, 100_000),
    "denied": (4, 3500),
}


def changes(group, operation=wire.set_data):
    count, size = GROUPS[group]
    return [(operation, f"/{group}-{n}", size) for n in range(count)]


def waits(server, reason):
    return server.request("/metrics").by_label("oxkeeper_request_waits_total")[reason]


class Round:
    """Loads that run at the same time, on voters with equally slow links."""

    def __init__(self, cluster, loads, rng):
        self.cluster = cluster
        leader = cluster.settle()
        self.link_rate = rng.choice([1_250_000, 2_500_000])
        self.writers = []

        voters, observers = cluster.servers[: cluster.voters], cluster.servers[cluster.voters :]
        followers = [server for server in voters if server is not leader]
        self.straggler = rng.choice([*followers, observers[0]]) if slow_snapshot in loads else None
        self.voters = [server for server in voters if server is not self.straggler]
        self.observers = [server for server in observers if server is not self.straggler]

    def connect(self, server, **options):
        writer = Writer(server, **options)
        self.writers.append(writer)
        return writer

    @contextlib.contextmanager
    def slow_links(self, servers, rate):
        with contextlib.ExitStack() as stack:
            for server in servers:
                stack.enter_context(self.cluster.slow_member(server, link_rate=rate))
            yield


def abandoned_writes(round_, rng):
    """Each client gives up on a large write after at most a second."""
    home = rng.choice(round_.voters)
    writes = changes("abandoned")
    writers = in_parallel(lambda _: round_.connect(home, timeout_ms=40_000), writes)
    delays = [(rng.uniform(0, 8), rng.uniform(0.1, 1)) for _ in writes]

    def gives_up(n):
        start, patience = delays[n]
        time.sleep(start)
        writers[n].socket.settimeout(patience)
        try:
            writers[n].write(writes[n])
        except TimeoutError:
            return True
        finally:
            writers[n].drop()
        return False

    before = waits(home, "window")
    return any(in_parallel(gives_up, range(len(writes)))) and waits(home, "window") > before


def crowd(round_, rng):
    """Hundreds of clients each keep a write in flight, until a quiet client has completed its larger ones."""
    home = rng.choice(round_.voters)
    writes = changes("crowd")
    quiet, *writers = in_parallel(lambda _: round_.connect(home), range(len(writes) + 1))
    is_over = threading.Event()

    def write_steadily(n):
        while writers[n].write(writes[n]) and not is_over.is_set():
            pass

    def write_quietly():
        try:
            wait("the crowd", lambda: all(writer.writes for writer in writers))
            for _ in range(2):
                time.sleep(2)
                assert quiet.write(*changes("quiet")), f"server {home.myid} closed the quiet client's connection"
        finally:
            is_over.set()

    before = waits(home, "window")
    in_parallel(lambda n: write_steadily(n) if n < len(writers) else write_quietly(), range(len(writers) + 1))
    return waits(home, "window") - before > len(writers) / 2


def pipeline(round_, rng):
    """One client sends 8 MB at once."""
    home = rng.choice(round_.voters)
    before = waits(home, "pipeline")
    return round_.connect(home).write(*changes("pipeline")) and waits(home, "pipeline") > before


def slow_snapshot(round_, rng):
    """A member misses 8 MB, and returns on a slow link while the nodes of its snapshot change."""
    cluster, straggler = round_.cluster, round_.straggler
    writer = round_.connect(rng.choice(round_.voters))
    sign = "is sent from a temporary file"
    before = cluster.logged(sign)

    cluster.network.cut([straggler.host], hosts(cluster.servers), RESET)
    writer.write(*rng.sample(changes("snapshot"), 80))
    cluster.network.heal()

    # The rest of the snapshot arrives after the round, because the slow link would need five minutes.
    while not writer.is_lost and len(writer.writes) < 600:
        writer.write(*rng.sample(changes("snapshot"), 10))
        if cluster.logged(sign) > before and not straggler.mode():
            return True
    return False


def slow_observers(round_, rng):
    """Each observer falls about 20 MB behind, which is more than the leader can keep in memory."""
    writer = round_.connect(rng.choice(round_.voters))

    def is_behind(observer):
        zxid = re.search(r"Zxid: (\w+)", observer.query("srvr"))
        return not zxid or int(zxid[1], 16) < early_zxid

    with round_.slow_links(round_.observers, rng.choice([50_000, 100_000])):
        writes = changes("observers")
        if not writer.write(*writes):
            return False

        stat = writer.call(wire.operation(wire.EXISTS, writes[len(writes) // 4][1], b"\0"))
        early_zxid = wire.stat(stat).mzxid
        return all(map(is_behind, round_.observers))


def full_tree(round_, rng):
    """A bulk writer is refused. Then the owner of an ephemeral node is denied within its pipelines, and reconnects."""
    home = rng.choice(round_.voters)
    bulk, owner = round_.connect(rng.choice(round_.voters)), round_.connect(home)
    owner.create("/owner", ephemeral=True)
    paths = (f"/extra-{n}" for n in itertools.count())
    sign = "its write exceeds its share of the reserve"
    before = round_.cluster.logged(sign)

    # One at a time: after a refusal whose response is lost, a later write would seem to follow a hole.
    for size in 500_000, 50_000:
        while not bulk.is_lost and bulk.write((wire.create, next(paths), size)) and bulk.codes[-1] == 0:
            assert len(bulk.codes) * size < LIMIT_MIB * MIB, "nothing was refused"

    # The overwrites need no room, so only the denial of an earlier create keeps them out of the tree.
    for overwrite in changes("denied"):
        while owner.write(*[(wire.create, next(paths), 3500) for _ in range(100)], *[overwrite] * 100):
            assert len(owner.codes) < 20_000, "nothing was denied"
        owner.drop()
        owner = round_.connect(home, resume=owner)

    return REFUSED in bulk.codes and round_.cluster.logged(sign) > before


LOADS = abandoned_writes, crowd, pipeline, slow_snapshot, slow_observers, full_tree
