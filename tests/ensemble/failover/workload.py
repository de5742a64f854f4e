"""Runs the clients and checks what they saw.

Each client repeats six requests, pipelined, until the file `stop` exists. In round N, PARENT-value has version V:

    create  PARENT/<2N>-, sequential
    set     PARENT-value at version V
    set     PARENT-value at version V + 2, which fails now but could succeed if it were replayed later
    multi   check for version V + 1, and create PARENT/<2N+1>-, sequential
    sync
    get     PARENT-value, with a watch that the next round fires

It prints `PARENT REQUEST RESULT`, `PARENT event`, `disconnected` and finally `stopped`. It never retries a request.
"""

import contextlib
import functools
import itertools
import sys
from pathlib import Path

from kazoo.client import KazooClient

from harness import builds
from harness.checks import TIMEOUT, wait
from harness.launcher import QUICK_JVM, Process, connect_string

HERE = Path(__file__).parent
PARENTS = {name: [f"/load/{name}{n}" for n in range(4 if name == "go" else 1)] for name in ("java", "kazoo", "c", "go")}
BAD_VERSION = "error -103"


def java(name):
    return ["java", *QUICK_JVM.split(), *builds.java(HERE / f"{name}.java", builds.curator_classpath())]


@functools.cache
def programs():
    return {
        "java": java("Client"),
        "kazoo": [sys.executable, HERE / "client.py"],
        "c": [builds.c(HERE / "client.c", "-DTHREADED", "-lzookeeper_mt", "-lpthread")],
        "go": [builds.go(HERE / "client.go")],
    }


def address(*servers):
    return connect_string(servers)


@contextlib.contextmanager
def session(server):
    client = KazooClient(address(server), timeout=40)
    client.start(TIMEOUT)
    try:
        client.sync("/")
        yield client
    finally:
        client.stop()
        client.close()


class Client(Process):
    def __init__(self, scope, name, argv):
        super().__init__(scope, name)
        self.name = name
        self.start(argv)

    def lines(self):
        return self.log.read_text().splitlines()

    def wait(self, text, count=1, offset=0):
        """Waits until `text` occurs `count` times in the output from `offset` on."""

        def printed():
            assert self.process.poll() is None, f"{self.name} exited with status {self.process.returncode}"
            with self.log.open() as log:
                log.seek(offset)
                return log.read().count(text) >= count

        wait(f"{self.name} to print {text!r} {count} times", printed)

    def wait_for_progress(self):
        """More rounds than a client has in flight, so that some began after this call."""
        self.wait(" multi /load/", 5, self.log.stat().st_size)

    def responses(self, parent):
        lines = (line.partition(" ") for line in self.lines())
        return [rest for first, _, rest in lines if first == parent and rest != "event"]


class Workload:
    """The four clients and the Curator recipes. They take their connect strings from `hosts` in turn."""

    def __init__(self, scope, server, hosts):
        with session(server) as zk:
            for parent in itertools.chain(*PARENTS.values()):
                zk.create(parent, makepath=True)
                zk.create(f"{parent}-value")
        self.recipes = Client(scope, "curator", [*java("Recipes"), hosts[0], hosts[-1]])
        self.recipes.wait("started")
        self.recipes.wait("latch acquired")
        self.clients = [
            Client(scope, name, [*program, host, *PARENTS[name]])
            for (name, program), host in zip(programs().items(), itertools.cycle(hosts))
        ]
        self.wait_for_progress()

    def wait_for_progress(self):
        for client in self.clients:
            client.wait_for_progress()

    def disconnected(self):
        return [client.name for client in [*self.clients, self.recipes] if "disconnected" in client.lines()]

    def stop(self):
        self.wait_for_progress()
        for client in self.clients:
            (client.dir / "stop").touch()
        for client in self.clients:
            client.wait("stopped")

    def check_undisturbed(self, servers):
        """Stops the clients. They must have seen exactly what they would have without faults."""
        self.stop()
        assert not self.disconnected(), f"disconnected: {self.disconnected()}"
        rounds = {}
        for client in self.clients:
            for parent in PARENTS[client.name]:
                responses = client.responses(parent)
                for got, expected in zip(responses, undisturbed_responses(parent)):
                    assert got == expected, f"{parent}: expected {expected!r}, got {got!r}"
                rounds[parent] = len(responses) // 6
        for server in servers:
            with session(server) as zk:
                stored = {p: (zk.exists(p).numChildren, zk.exists(f"{p}-value").version) for p in rounds}
            assert stored == {p: (2 * n, n) for p, n in rounds.items()}, f"server {server.myid}: {stored}, {rounds}"
        self.check_watches(servers[0], rounds)
        latch = [line for line in self.recipes.lines() if line.startswith("latch")]
        assert latch == ["latch acquired"], f"the latch changed hands: {latch}"

    def check_watches(self, server, rounds):
        with session(server) as zk:
            for parent in rounds:
                # Fires the last round's watch.
                zk.set(f"{parent}-value", b"")
        for client in self.clients:
            for parent in PARENTS[client.name]:
                client.wait(f"{parent} event", rounds[parent])
                assert client.lines().count(f"{parent} event") == rounds[parent], f"{parent}: a watch fired twice"
        nodes, versions = 1 + sum(2 + 2 * n for n in rounds.values()), sum(n + 1 for n in rounds.values())
        (self.recipes.dir / "stop").touch()
        self.recipes.wait(f"caches {nodes} {versions} {nodes} {versions}\n")

    def check_writes(self, servers):
        """Stops the clients. They may have been disconnected, but no write is lost, repeated or reordered."""
        self.stop()
        for server in servers:
            with session(server) as zk:
                for client in self.clients:
                    for parent in PARENTS[client.name]:
                        check_stored(zk, parent, client.responses(parent))


def undisturbed_responses(parent):
    for n in itertools.count():
        yield f"create {parent}/{2 * n}-{2 * n:010}"
        yield f"set {n + 1}"
        yield f"set {BAD_VERSION}"
        yield f"multi {parent}/{2 * n + 1}-{2 * n + 1:010}"
        yield f"sync {parent}-value"
        yield f"get {n + 1}"


def check_stored(zk, parent, responses):
    names = sorted(zk.get_children(parent), key=lambda name: name[-10:])
    stored = {int(name.partition("-")[0]): f"{parent}/{name}" for name in names}
    assert len(stored) == len(names), f"{parent}: a create was applied twice"
    assert list(stored) == sorted(stored), f"{parent}: creates were reordered"
    creates = [line.partition(" ")[2] for line in responses if line.startswith(("create ", "multi "))]
    for number, result in enumerate(creates):
        if result == BAD_VERSION:
            assert number not in stored, f"{stored[number]} exists although its multi failed"
        elif not result.startswith("error"):
            assert stored.get(number) == result, f"{result} was acknowledged and is lost"
    sets = [line.removeprefix("set ") for line in responses if line.startswith("set ") and BAD_VERSION not in line]
    versions = [int(result) for result in sets if result.isdigit()]
    assert versions == sorted(set(versions)), f"{parent}: a version was acknowledged twice or out of order"
    version = zk.exists(f"{parent}-value").version
    assert versions[-1] <= version <= len(sets), f"{parent}: version {version} after {len(sets)} sets"
