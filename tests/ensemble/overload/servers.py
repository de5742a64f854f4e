"""An ensemble in which each server has its own host and its own memory cgroup."""

import collections
import contextlib
import http.client
import threading

from harness import wire
from harness.cgroup import MemoryCgroup
from harness.checks import wait
from harness.cluster import Cluster

from ...server.budgets.load import MIB

LIMIT_MIB = 256
SETTINGS = (
    "admin.enableServer=true",
    "syncLimit=10",
    "initLimit=90",
    f"maxSessionTimeout={wire.SESSION_MS}",
    # A member needs a snapshot once it has missed about 4 MB.
    "snapshotSizeFactor=0.02",
    # Local snapshots join the mixture, and the files stop growing.
    "snapSizeLimitInKb=262144",
    "autopurge.purgeInterval=30s",
)


def ledger(server):
    sizes = server.request("/metrics").by_label("oxkeeper_memory_ledger_bytes")
    return {use: size / MIB for use, size in sizes.items()}


def session(server, **options):
    return contextlib.closing(wire.Client(server.port, host=server.address, **options))


def has_caught_up(server):
    """Its mode alone does not show that: a member serves until it learns that it lags, and then closes its clients."""
    if not server.mode():
        return False
    with contextlib.suppress(ConnectionError):
        with session(server) as client:
            client.sync()
        return True
    return False


class ConfinedCluster(Cluster):
    def __init__(self, scope, observers):
        super().__init__(scope)
        self.configure("ooo", *SETTINGS, observers=observers, own_hosts=True)
        self.cgroups = {server: MemoryCgroup(scope, LIMIT_MIB) for server in self.servers}
        self.peaks = {server: collections.Counter() for server in self.servers}
        for server, cgroup in self.cgroups.items():
            server.install(cgroup.wrap(self.program))

    def check_limits(self):
        for server in self.servers:
            assert f"the memory limit is {LIMIT_MIB} MiB, set by the cgroup" in server.log.read_text()

    def check_running(self):
        exits = {server.myid: server.process.returncode for server in self.servers if server.process.poll() is not None}
        assert not exits, f"servers have exited, where -9 is a kill: {exits}"

    def settle(self):
        """Waits until all servers have caught up, and returns the leader."""
        wait("all servers to catch up", lambda: self.check_running() or all(map(has_caught_up, self.servers)))
        return next(server for server in self.servers if server.leads())

    def logged(self, text):
        return sum(server.log.read_text().count(text) for server in self.servers)

    @contextlib.contextmanager
    def monitored(self):
        """Prints the peaks at the end, and reports an exit instead of the errors that it causes."""
        is_over = threading.Event()

        def sample():
            while not is_over.wait(1):
                for server, cgroup in self.cgroups.items():
                    with contextlib.suppress(OSError, http.client.HTTPException):
                        uses = ledger(server)
                        totals = {"anonymous": cgroup.anonymous_bytes() / MIB, "ledger": sum(uses.values())}
                        self.peaks[server] |= totals | uses

        thread = threading.Thread(target=sample)
        thread.start()
        try:
            yield
        finally:
            is_over.set()
            thread.join()
            self.print_peaks()
            self.check_running()

    def print_peaks(self):
        print("Peaks in MiB. VmHWM includes the program's pages; the others are sampled once a second.")
        for server, peaks in self.peaks.items():
            if server.process.poll() is None:
                peaks["VmHWM"] = server.memory_kib()["VmHWM"] / 1024
            print(f"  server {server.myid}:", ", ".join(f"{name} {mib:.0f}" for name, mib in sorted(peaks.items())))
