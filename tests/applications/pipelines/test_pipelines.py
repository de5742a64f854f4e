"""Real clients keep their guarantees while three members run out of memory and disk space, and fail."""

import contextlib
import random
import shutil
import signal
import struct
import threading
import time
from collections import Counter

import pytest
from kazoo.client import KazooClient

from harness import wire
from harness.admin import Server
from harness.checks import TIMEOUT, becomes_true, equal, wait
from harness.environment import FULL
from harness.launcher import connect_string
from harness.wire import delete

from ...server.budgets.load import (
    CONNECTION_LOSS,
    MIB,
    REFUSED,
    Pipeline,
    by_role,
    create,
    ignoring_close,
    put,
    watch,
)
from ...server.budgets.test_budget import metric
from ..runaway import test_runaway
from ..runaway.test_runaway import VALUE, count_in_logs
from . import model
from .driver import Client

servers = test_runaway.servers
needs_clients = pytest.mark.needs("root", "javac", "mvn", "go")

LIBRARIES = ["java", "curator", "kazoo", "go"]
SEQUENTIAL = 2
JOBS = 100
CHANGES_PER_ROUND = 10
PADDING = "x" * 400
WRITE_DENIED = "exceeds its share of the reserve"
WATCH_DENIED = "there is no memory for its watches"


def session(server):
    client = Pipeline(server, timeout_ms=600_000)
    client.sync()
    return client


def succeed(client, requests):
    requests = list(requests)
    for start in range(0, len(requests), 500):
        equal(set(client.run(requests[start : start + 500])), {0})


def read_nodes(server, parent):
    client = session(server)
    paths = [f"{parent}/{name}" for name in client.children(parent)]
    bodies = [client.call(wire.get_data(path)) for path in paths]
    values = [body[4 : 4 + max(0, *struct.unpack_from(">i", body))].decode() for body in bodies]
    return dict(zip(paths, values, strict=True))


def has_full_disk(server):
    return metric(server, "oxkeeper_disk_full") == 1


def fill_memory(server):
    writer = session(server)
    writer.until_refused(lambda _: create("/fill/", VALUE, flags=SEQUENTIAL), 4)
    writer.until_refused(lambda _: create("/fill/", 5000, flags=SEQUENTIAL), 4)
    assert not has_full_disk(server)


def fill_with_watches(server):
    """Returns the sessions that hold them. Resident memory may stop the tree well below the budget, which leaves room."""
    holders = []
    with ignoring_close():
        while len(holders) < 200:
            holders.append(session(server))
            holders[-1].run(watch(f"/absent-{len(holders)}-{n}-{PADDING}") for n in range(500))
        pytest.fail("no watch was denied")

    # A client can miss events only if its first setWatches packets fit.
    for holder in holders[-5:]:
        holder.drop()
    return holders[:-5]


def free_memory(server):
    writer = session(server)
    succeed(writer, [delete(f"/fill/{name}") for name in writer.children("/fill")])


def leave_free_space(servers, mib):
    for server in servers:
        logs = server.dir / "logs"
        test_runaway.mount("-o", f"remount,size={shutil.disk_usage(logs).used + mib * MIB}", logs)


def fill_disks(servers):
    writer = session(servers[0])

    def is_full():
        writer.until_refused(lambda _: put("/fill", VALUE), 4)
        return sum(map(has_full_disk, servers)) >= 2

    wait("full disks", is_full)


def change(server, paths):
    """Returns the events that are due. On a full disk, only the deletes are sure to succeed."""
    kinds = {path: (model.DELETED, model.CHANGED)[n % 2] for n, path in enumerate(paths)}
    requests = [delete(path) if kind == model.DELETED else put(path, 0) for path, kind in kinds.items()]
    codes = session(server).run(requests)

    assert set(codes[::2]) == {0} and set(codes) <= {0, REFUSED}, codes
    return {path: kinds[path] for path, code in zip(paths, codes, strict=True) if code == 0}


def await_events(clients, changes):
    becomes_true(lambda: not any(model.missing_events(client, changes) for client in clients))
    return [violation for client in clients for violation in model.check_events(client, changes)]


def expect_none(violations):
    if violations:
        counts = Counter(violation.partition(":")[0] for violation in violations)
        pytest.fail("\n".join([str(dict(counts)), *violations[:40]]))


class Workload:
    """In each round, every client publishes jobs in one pipeline, and some of the nodes that they all watch change."""

    def __init__(self, scope, servers, rounds):
        self.servers = servers
        self.random = random.Random(1)
        self.rounds = iter(range(rounds))
        self.unchanged = [f"/watched/{n}" for n in range(rounds * CHANGES_PER_ROUND)]
        self.changes = {}
        # Runs before each round, because a restart frees some memory and disk space.
        self.fill = lambda: None
        self.clients = [Client(scope, name, servers[n % 3 :] + servers[: n % 3]) for n, name in enumerate(LIBRARIES)]

        slots = [f"{number}-{job}-slot" for number in range(rounds) for job in range(0, JOBS, 2)]
        self.initial = {name: {f"/{name}/{slot}": "" for slot in slots} for name in LIBRARIES}
        parents = ["/fill", "/watched", *(f"/{name}" for name in LIBRARIES)]
        paths = [*parents, *self.unchanged, *(path for nodes in self.initial.values() for path in nodes)]
        succeed(session(servers[0]), map(create, paths))

        # Its small writes are now denied instead of refused, so no lost response can hide a refusal.
        for client in self.clients:
            client.insist([("ephemeral", f"/owner-{client.name}", "")])

    def jobs(self, client, number):
        for job in range(JOBS):
            prefix = f"/{client.name}/{number}-{job}"

            def request(op, name, size=0, prefix=prefix):
                return op, f"{prefix}-{name}", (prefix * size)[:size]

            if job % 50 == 0:
                yield request("create", "large", 2 * model.SMALL)
                yield request("get", "large")

            # A denied write is followed by smaller ones, for which there may still be room.
            yield request("create", "data", self.random.randrange(3000, 3800))
            yield request("create", "ready", 1)
            yield request("get", "data")

            # Only the even jobs have a slot, so the others fail with an ordinary error.
            yield self.random.choice(
                [request("set", "slot", 20), request("delete", "slot"), request("create", "slot", 9)]
            )
            yield request("get", "slot")

    def round(self, fault=None):
        """Returns the result codes of each client."""
        self.fill()
        number = next(self.rounds)
        batches = {client: list(self.jobs(client, number)) for client in self.clients}
        for client in self.clients:
            client.watch(self.unchanged)
            client.insist([("get", f"/{client.name}/absent", "")], model.NO_NODE)

        # The relays collect whole pipelines, so that their depth does not depend on the speed of the clients.
        for client, batch in batches.items():
            client.relay.is_open.clear()
            client.send(batch)
        wait("the pipelines", lambda: all(client.has_sent_all() for client in self.clients))
        stopped = fault(self) if fault else self.release()

        running = by_role([server for server in self.servers if server is not stopped])
        changing, self.unchanged = self.unchanged[:CHANGES_PER_ROUND], self.unchanged[CHANGES_PER_ROUND:]
        self.changes |= change(running[0], changing)
        for client in self.clients:
            client.await_results()
        expect_none(await_events(self.clients, self.changes))

        if stopped:
            stopped.start().ready()
        return [{client.results[op, path].code for op, path, _ in batch} for client, batch in batches.items()]

    def release(self):
        for client in self.clients:
            client.relay.is_open.set()

    def kill_leader(self):
        leader = by_role(self.servers)[0]
        self.release()
        time.sleep(self.random.uniform(0, 0.03))
        leader.stop()
        return leader

    def kill_member_with_requests(self):
        """The member is frozen first, so that a client is sure to lose its pipeline."""
        member = self.random.choice(self.clients).relay.connections[-1].server
        member.freeze()
        self.release()
        member.stop()
        return member

    def fail_over(self):
        self.round(Workload.kill_leader)
        codes = self.round(Workload.kill_member_with_requests)
        assert any(CONNECTION_LOSS in seen for seen in codes), "no pipeline was interrupted"

    def run_short(self, rounds):
        """Rounds without a failure, in which the shortage alone must refuse writes and close every client's connection."""
        denials = count_in_logs(self.servers, WRITE_DENIED)
        codes = [self.round() for _ in range(rounds)]

        assert count_in_logs(self.servers, WRITE_DENIED) > denials, "no write was denied"
        seen = [set().union(*of_client) for of_client in zip(*codes, strict=True)]
        assert all(CONNECTION_LOSS in of_client for of_client in seen), f"a client was never denied: {seen}"
        assert any(REFUSED in of_client for of_client in seen), f"no write was refused: {seen}"

    def violations(self):
        for client in self.clients:
            final, *others = [read_nodes(server, f"/{client.name}") for server in self.servers]
            if any(other != final for other in others):
                yield f"wrong tree: the members disagree on /{client.name}"
            if not session(self.servers[0]).exists(f"/owner-{client.name}"):
                yield f"lost session: {client.name}"

            yield from model.check_requests(client, self.initial[client.name], final)
            yield from model.check_events(client, self.changes)


@needs_clients
def test_pipelines_match_the_model(scope, servers):
    short_rounds, failovers = (8, 5) if FULL else (4, 1)
    workload = Workload(scope, servers, rounds=2 + 2 * short_rounds + 6 * failovers)

    def fail_over():
        for _ in range(failovers):
            workload.fail_over()

    workload.round()
    fail_over()

    workload.fill = lambda: fill_memory(servers[0])
    workload.run_short(short_rounds)
    fail_over()

    free_memory(servers[0])
    # The logs differ in size after failovers. A member that filled up early would use up its reserve and leave the
    # quorum, and the next failure would then stop all writes.
    leave_free_space(servers, 32)
    workload.fill = lambda: fill_disks(servers)
    workload.run_short(short_rounds)
    fail_over()

    workload.fill = lambda: None
    leave_free_space(servers, 160)
    wait("room on the disks", lambda: session(servers[0]).one(put("/fill", VALUE)) == 0)
    workload.round()

    expect_none(list(workload.violations()))
    for client in workload.clients:
        assert {model.DELETED, model.CHANGED} <= {kind for kind, _ in client.events}, f"{client.name} had no events"


@needs_clients
@pytest.mark.parametrize("library", ["java", "go", pytest.param("curator", marks=pytest.mark.full)])
def test_watches_move_to_a_member_without_memory(scope, servers, library):
    leader, home, other = by_role(servers)
    client = Client(scope, library, [home, other, leader])

    # They take about 30 setWatches packets, and three times the memory that a member reserves for restored watches.
    paths = [f"/{n}-{PADDING}" for n in range(10_000)]
    succeed(session(leader), map(create, ["/fill", *paths]))
    client.watch(paths)
    assert client.relay.connections[-1].server is home

    fill_memory(leader)
    holders = fill_with_watches(leader) + fill_with_watches(other)

    # The nodes change while the client is away, so only setWatches can report it.
    client.relay.is_open.clear()
    home.stop(signal.SIGTERM)
    changes = change(leader, paths[::50])
    denials = count_in_logs([leader, other], WATCH_DENIED)
    client.relay.is_open.set()

    def read_until_interrupted():
        # Go sends these between its setWatches packets, and their responses advance its zxid.
        if client.is_idle():
            client.send([("get", f"/absent-{n}", "") for n in range(20)])
        return any(connection.set_watches_packets > 1 for connection in client.relay.connections[:-1])

    wait("a lost connection while the client restores its watches", read_until_interrupted)
    wait("a denied watch", lambda: count_in_logs([leader, other], WATCH_DENIED) > denials)
    client.await_results()

    for holder in holders:
        holder.drop()
    free_memory(leader)
    client.insist([("get", "/fill", "")])
    expect_none(await_events([client], changes))

    # The other watches must have survived too.
    changes |= change(leader, paths[1::50])
    expect_none(await_events([client], changes))


def write_back(server, paths):
    """Uses a new connection, because the kernel enlarges the buffers of a busy one until they hold all the writes."""
    client = KazooClient(connect_string([server]), timeout=60)
    with contextlib.closing(client), contextlib.ExitStack() as stack:
        stack.callback(client.stop)
        client.start(TIMEOUT)

        reads = {path: client.get_async(path) for path in paths}
        writes = []
        for path, read in reads.items():
            value, _ = read.get(timeout=TIMEOUT)
            if not writes:
                # kazoo reads the responses that have arrived, and then blocks while it sends their writes.
                server.freeze()
                threading.Timer(0.05, server.process.send_signal, [signal.SIGCONT]).start()
            writes.append(client.set_async(path, value))

        for write in writes:
            write.get(timeout=TIMEOUT)


def test_kazoo_writes_back_large_reads(scope):
    """kazoo reads nothing while it sends, so the server must keep reading while its responses pile up."""
    server = Server(scope).start().ready()
    values = {f"/{n}": chr(ord("a") + n) * 1_000_000 for n in range(20)}
    owner = session(server)
    for path, value in values.items():
        owner.create(path, value)

    rounds = 30 if FULL else 5
    for _ in range(rounds):
        write_back(server, values)

    for path, value in values.items():
        body = owner.call(wire.get_data(path))
        assert body.startswith(wire.sized(value.encode())), f"{path} has changed"
        equal(wire.stat(body).version, rounds)
