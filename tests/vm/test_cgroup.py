"""Servers under the limits of cgroup v2, set up as Kubernetes does: an OOM kill takes every process of a container."""

import itertools
import shutil
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from harness import wire
from harness.launcher import Scope

from .machine import NEEDS_MACHINE, SETTINGS, Machine, root_image, wait

pytestmark = [pytest.mark.full, NEEDS_MACHINE]

MIB = 1 << 20
REFUSED = -119
OUT_OF_MEMORY_STATUS = 3
HUGE_PAGES = "/sys/kernel/mm/transparent_hugepage"
# By the guest's clock. Clients with a session timeout of 15 s give up on a server that takes longer.
STALL_SECONDS = 10


class Container:
    def __init__(self, machine, name, limits):
        self.machine, self.name = machine, name
        self.cgroup = f"/sys/fs/cgroup/{name}"
        self.prefix = f"contain {self.cgroup}"
        self.config = f"/etc/{name}.cfg"

        machine.sh(f"mkdir {self.cgroup}")
        self.limit({"memory.oom.group": 1, **limits})

    def limit(self, limits):
        for file, value in limits.items():
            self.machine.write(f"{self.cgroup}/{file}", value)

    def counter(self, file, name):
        return int(dict(map(str.split, self.machine.sh(f"cat {self.cgroup}/{file}").splitlines()))[name])

    def anonymous_mib(self):
        return self.counter("memory.stat", "anon") / MIB

    def start(self, settings="", port=2181):
        self.port = port
        self.machine.write(self.config, f"{SETTINGS}\ndataDir=/data/{self.name}\nclientPort={port}\n{settings}")
        # The program's pages count towards the cgroup that reads them first.
        self.machine.sh("echo 3 >/proc/sys/vm/drop_caches")
        self.machine.spawn(self.name, f"{self.prefix} oxkeeper server {self.config}")

    def client(self):
        self.machine.await_server(self.port)
        return self.machine.client(self.port)

    def serve(self):
        self.start()
        return self.client()

    def tool(self, arguments):
        """Returns the exit status and the output."""
        return self.machine.attempt(f"{self.prefix} oxkeeper {arguments}")

    def check_alive(self):
        assert self.counter("memory.events", "oom_kill") == 0, self.machine.logs()

    def kill(self):
        self.check_alive()
        self.limit({"cgroup.kill": 1})
        wait("the processes to end", lambda: self.counter("cgroup.events", "populated") == 0)


class Stopwatch:
    """Fails if a write comes long after the one before it. The modification times are those of the guest's clock."""

    def __init__(self, client):
        self.client = client
        self.previous = self.modify("/", b"")

    def modify(self, path, data):
        return wire.stat(self.client.call(wire.set_data(path, data))).mtime / 1000

    def write(self, path, data):
        now = self.modify(path, data)
        assert now - self.previous < STALL_SECONDS, "the server stalled"
        self.previous = now


@pytest.fixture(scope="module")
def image():
    with Scope("image") as scope:
        yield root_image(scope, [shutil.which("unshare"), Path(__file__).with_name("contain")])


@pytest.fixture
def machine(scope, image):
    machine = Machine(scope, image, memory_mib=1024).boot()
    machine.sh("echo +memory +cpu >/sys/fs/cgroup/cgroup.subtree_control")
    assert "[always]" in machine.sh(f"cat {HUGE_PAGES}/enabled")

    yield machine
    print(machine.logs())


def fill(machine, client, prefix, size=32_000, patience=0):
    """Creates nodes until the server has refused them for `patience` seconds. Returns their paths."""
    paths = []
    seconds_left = patience

    while seconds_left >= 0:
        assert len(paths) * size < 512 * MIB, "nothing was refused"
        path = f"{prefix}-{len(paths)}"
        error = client.one(wire.create(path, bytes(size)))

        if error == 0:
            paths.append(path)
            seconds_left = patience
        else:
            assert error == REFUSED
            machine.sh("sleep 1")
            seconds_left -= 1
    return paths


def delete(client, paths):
    assert set(client.run(map(wire.delete, paths))) == {0}


def leave_gaps(machine, client):
    """Fills the server and deletes three of every four nodes. Returns the bytes that it held."""
    paths = fill(machine, client, "/small")
    delete(client, [path for n, path in enumerate(paths) if n % 4])
    return len(paths) * 32_000


def test_capacity_does_not_depend_on_huge_pages(machine):
    capacity = {}
    for setting in ("madvise", "always"):
        machine.write(f"{HUGE_PAGES}/enabled", setting)
        server = Container(machine, setting, {"memory.max": "96M"})
        client = server.serve()

        fresh = leave_gaps(machine, client)
        # The server may refuse writes until it has compacted its tree.
        after_churn = fresh // 4 + len(fill(machine, client, "/large", 300_000, patience=8)) * 300_000
        capacity[setting] = [fresh / MIB, after_churn / MIB]
        server.kill()

    print(f"MiB of values, fresh and after churn: {capacity}")
    assert min(capacity["madvise"]) > 48
    assert capacity["always"] == pytest.approx(capacity["madvise"], rel=0.05)


def test_an_idle_server_does_not_grow(machine):
    server = Container(machine, "server", {"memory.max": "96M"})
    client = server.serve()
    leave_gaps(machine, client)
    fill(machine, client, "/large", 300_000)
    lowest = server.anonymous_mib()

    # At its default pace, the kernel takes minutes to turn half-used ranges into huge pages.
    machine.write(f"{HUGE_PAGES}/khugepaged/scan_sleep_millisecs", 100)
    for _ in range(20):
        machine.sh("sleep 1")
        server.check_alive()
        resident = server.anonymous_mib()
        assert resident < lowest + 2
        lowest = min(lowest, resident)


def test_paused_readers_do_not_block_a_large_write(machine):
    server = Container(machine, "server", {"memory.max": "128M"})
    writer = server.serve()
    writer.call(wire.create("/large", bytes(900_000)))
    readers = [server.client() for _ in range(50)]
    fill(machine, writer, "/node")

    # The kernel enlarges the send buffer of a connection that has been in use.
    for reader in readers:
        reader.pipeline([wire.get_data("/large")])
        reader.pipeline([wire.get_data("/large")])
    for reader in readers:
        reader.send([wire.get_data("/large")] * 8)

    stopwatch = Stopwatch(writer)
    for n in range(8):
        stopwatch.write("/large", bytes([n]) * 900_000)
        print(f"{server.counter('memory.stat', 'sock') / MIB:.1f} MiB of socket buffers")
    server.check_alive()


def test_tools_do_not_harm_a_full_server(machine):
    server = Container(machine, "server", {"memory.max": "128M"})
    client = server.serve()
    client.create("/small", "value")
    fill(machine, client, "/node")

    def beside_the_server(arguments):
        stopwatch = Stopwatch(client)
        with ThreadPoolExecutor(1) as pool:
            tool = pool.submit(server.tool, arguments)
            while not tool.done():
                stopwatch.write("/small", b"value")
                time.sleep(0.5)

        server.check_alive()
        return tool.result()

    for arguments in (f"backup {server.config} /archive", "restore --subtree /small /archive /export.json"):
        status, output = beside_the_server(arguments)
        assert status == 0, f"{arguments}: {output}"
    assert "value" in machine.sh("cat /export.json")

    # These need a second copy of the tree.
    for arguments in (f"verify {server.config}", f"hash {server.config}", "restore /archive /restored"):
        status, output = beside_the_server(arguments)
        assert status == OUT_OF_MEMORY_STATUS and "memory" in output, f"{arguments}: {output}"


def test_a_full_tree_is_backed_up_and_restored_under_the_servers_limit(machine):
    """The chart gives its backup a container of its own, with the resources of a server."""
    server, backup = (Container(machine, name, {"memory.max": "128M"}) for name in ("server", "backup"))
    paths = fill(machine, server.serve(), "/node")

    status, output = backup.tool(f"backup {server.config} /archive")
    assert status == 0, output

    server.kill()
    machine.sh("rm -r /data/server")
    status, output = backup.tool(f"restore /archive {server.config}")
    assert status == 0, output

    assert server.serve().children("/") == sorted(["zookeeper", *(path[1:] for path in paths)])


def test_the_limit_follows_a_resize(machine):
    server = Container(machine, "server", {"memory.max": "96M"})
    client = server.serve()
    first = fill(machine, client, "/first")

    def resize(mib):
        server.limit({"memory.max": f"{mib}M"})
        wait("the new limit", lambda: f"os.memory.max={mib}MB" in machine.query("envi"))

    resize(192)
    second = fill(machine, client, "/second", patience=2)
    assert len(second) > len(first)

    delete(client, first[::2] + second)
    wait("the memory to be returned", lambda: server.anonymous_mib() < 64)
    resize(96)
    assert len(fill(machine, client, "/third", patience=8)) == pytest.approx(len(first) / 2, rel=0.1)
    server.check_alive()


def test_memory_high_is_a_limit(machine):
    """Above it, the kernel throttles a process instead of killing it."""
    capacity = {}
    for file in ("memory.max", "memory.high"):
        server = Container(machine, file.replace(".", "-"), {file: "96M"})
        client = server.serve()
        paths = fill(machine, client, "/node", patience=2)
        capacity[file] = len(paths)

        stopwatch = Stopwatch(client)
        for path in paths[:300]:
            stopwatch.write(path, b"x" * 32_000)
        assert server.anonymous_mib() < 96
        server.kill()

    assert capacity["memory.high"] == pytest.approx(capacity["memory.max"], rel=0.05)


def test_an_ensemble_works_on_a_quarter_of_a_core_each(machine):
    servers = [Container(machine, f"server{n}", {"memory.max": "128M", "cpu.max": "25000 100000"}) for n in range(3)]
    members = "".join(f"server.{n}=127.0.0.1:{2888 + n}:{3888 + n}\n" for n in range(3))
    for n, server in enumerate(servers):
        machine.write(f"/data/{server.name}/myid", n)
        server.start(f"{members}snapCount=1000\nsyncLimit=5", 2181 + n)
    clients = {server: server.client() for server in servers}
    numbers = itertools.count()

    def load():
        """Returns the leader's epoch."""
        for client in [*clients.values()] * 10:
            client.pipeline(wire.create(f"/{next(numbers)}", bytes(1000)) for _ in range(100))
        for server in clients:
            exhaust_quota(server)
        return epoch()

    def exhaust_quota(server):
        """The servers share one core, so writes alone may leave a follower below its quota."""
        goal = server.counter("cpu.stat", "nr_throttled") + 10

        def is_reached():
            clients[server].pipeline([wire.operation(wire.GET_ALL_CHILDREN_NUMBER, "/")] * 10_000)
            clients[server].create(f"/{next(numbers)}")
            return server.counter("cpu.stat", "nr_throttled") >= goal

        wait("the server to be throttled", is_reached, interval=0)

    def epoch():
        return int(machine.query("srvr", leader().port).partition("Zxid: ")[2].split()[0], 16) >> 32

    def leader():
        [leader] = [server for server in clients if "Mode: leader" in machine.query("srvr", server.port)]
        return leader

    assert epoch() == load(), "the load caused an election"

    failed = leader()
    failed.kill()
    del clients[failed]
    wait("a new leader", lambda: any("Mode: leader" in machine.query("srvr", server.port) for server in clients))
    clients = {server: server.client() for server in clients}
    assert epoch() == load(), "the load caused an election"

    written = next(numbers)
    for client in clients.values():
        client.sync()
        assert client.children("/") == sorted(["zookeeper", *map(str, range(written))])
