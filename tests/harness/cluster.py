"""An ensemble or a standalone server under given conditions: zoo.cfg, disks, network, memory and slow members."""

import contextlib
import functools
import signal
import threading
from collections.abc import Iterator, Sequence
from pathlib import Path

from harness import builds
from harness.checks import wait
from harness.environment import OXKEEPER, ZOOKEEPER
from harness.launcher import QUICK_JVM, Argv, Process, Scope, Server, form_ensemble, start_all
from harness.network import Host, Network


class Member(Server):
    """`host` is None on loopback."""

    def __init__(self, scope: Scope, program: Argv, myid: int, host: Host | None) -> None:
        super().__init__(scope, "admin.enableServer=false", "maxClientCnxns=0", "preAllocSize=1024", myid=myid)
        self.log = scope.dir / f"server{myid}.log"
        self.sync_delay_file = scope.dir / f"sync-delay{myid}"
        self.read_stall_file = scope.dir / f"read-stall{myid}"
        self.variables["SERVER_JVMFLAGS"] = QUICK_JVM

        self.host = host
        if host:
            self.hostname = host.name
            self.lines += ["clientPortAddress=0.0.0.0", "admin.serverAddress=0.0.0.0", "quorumListenOnAllIPs=true"]
        self.install(program)

    @property
    def address(self) -> str:
        return self.host.address if self.host else super().address

    def install(self, program: Argv) -> None:
        """The next start runs `program`."""
        self.program = [*self.host.prefix, *program] if self.host else program
        self.configure()

    def set_sync_delay(self, seconds: float) -> None:
        # Ending a delay must also work on a server that is exiting, and has no mappings any more.
        if seconds and self.process.poll() is None and "slow_sync" not in Path(f"/proc/{self.process.pid}/maps").read_text():
            raise RuntimeError(f"cannot delay the syncs of server {self.myid}; use sync_delay and a dynamically linked binary")

        staged = self.sync_delay_file.with_suffix(".new")
        staged.write_text(str(round(seconds * 1e6)))
        staged.replace(self.sync_delay_file)

    @contextlib.contextmanager
    def stalled_reads(self) -> Iterator[None]:
        """Blocks Oxkeeper's reads of its files. It needs a cluster with `sync_delay`."""
        self.read_stall_file.touch()
        try:
            yield
        finally:
            self.read_stall_file.unlink()

    @contextlib.contextmanager
    def limited_cpu(self, share: float) -> Iterator[None]:
        """Lets the server run for this share of every 100 ms, as a CPU quota does."""
        is_over = threading.Event()

        def throttle() -> None:
            while not is_over.wait(0.1 * share):
                self.process.send_signal(signal.SIGSTOP)
                is_over.wait(0.1 * (1 - share))
                self.process.send_signal(signal.SIGCONT)

        thread = threading.Thread(target=throttle)
        thread.start()
        try:
            yield
        finally:
            is_over.set()
            thread.join()

    def stall_disk(self) -> Process:
        """Blocks the server's log writes until the returned process is stopped."""
        calls = "fsync,fdatasync,pwrite64,pwritev,pwritev2"
        strace = Process(self.scope, f"strace{self.myid}")
        strace.start(f"strace -f -qq -e trace={calls} -e inject={calls}:delay_enter=60s -p {self.process.pid}".split())
        wait("strace to attach", self.is_traced)
        return strace

    def is_traced(self) -> bool:
        threads = Path(f"/proc/{self.process.pid}/task").iterdir()
        return all("TracerPid:\t0\n" not in (thread / "status").read_text() for thread in threads)


class Cluster:
    """`program` is the server under test. A scope holds one cluster."""

    def __init__(self, scope: Scope, program: Argv = OXKEEPER) -> None:
        self.scope = scope
        self.program = program
        self.servers: list[Member] = []

    @functools.cached_property
    def network(self) -> Network:
        return Network(self.scope)

    def program_of(self, kind: str) -> Argv:
        if kind == "p":
            return [builds.previous_release(), "server"]
        return {"o": self.program, "j": ZOOKEEPER}[kind]

    def configure(
        self,
        layout: str = "o",
        *settings: str,
        observers: int = 0,
        observer_kind: str = "o",
        own_hosts: bool = False,
        sync_delay: float | None = None,
        link_rate: int | None = None,
        round_trip: float = 0,
        loss: float = 0,
        memory_limit_mib: int | None = None,
    ) -> "Cluster":
        """Prepares the servers for `start`.

        layout: one letter per voter: `o` for the server under test, `j` for ZooKeeper, `p` for the previous release.
        settings: lines of zoo.cfg.
        observer_kind: the observers' letter.
        own_hosts: puts each server on a host of `network`.
        sync_delay: seconds added to each sync once the servers serve. Needs a dynamically linked server.
        link_rate: bytes per second that each server can receive from its peers. Implies `own_hosts`.
        round_trip: seconds between the servers. Clients have no delay. Implies `own_hosts`.
        loss: the share of the packets between the servers that is dropped. Implies `own_hosts`.
        memory_limit_mib: Oxkeeper's memoryLimitInMb, and ZooKeeper's heap size.
        """
        assert layout and set(layout) <= set("ojp"), f"a layout consists of the letters o, j and p, got {layout!r}"
        self.voters = len(layout)
        self.sync_delay = sync_delay

        own_hosts = own_hosts or bool(link_rate or round_trip or loss)
        programs = [self.program_of(kind) for kind in layout + observer_kind * observers]
        for myid, program in enumerate(programs, 1):
            host = self.network.add_host(f"server{myid}") if own_hosts else None
            self.servers.append(Member(self.scope, program, myid, host))

        if len(self.servers) > 1:
            form_ensemble(self.servers, observers=observers)
        for server in self.servers:
            server.configure(*settings)
            if sync_delay is not None:
                library = builds.c(Path(__file__).with_name("slow_sync.c"), "-shared", "-fPIC", "-ldl")
                server.variables |= {"LD_PRELOAD": str(library), "SYNC_DELAY_FILE": str(server.sync_delay_file)}
                server.variables["READ_STALL_FILE"] = str(server.read_stall_file)
            if memory_limit_mib:
                server.configure(f"memoryLimitInMb={memory_limit_mib}")
                server.variables["ZK_SERVER_HEAP"] = str(memory_limit_mib)
            if link_rate and server.host:
                server.host.limit_download(hosts(self.servers), link_rate)

        if round_trip or loss:
            self.network.impair(round_trip, loss)
        return self

    def start(self) -> list[Member]:
        """Starts a bare majority first, so that the last voter is elected."""
        assert self.servers, "call configure() before start()"
        majority = self.servers[(self.voters - 1) // 2 : self.voters]
        start_all(majority)
        start_all([server for server in self.servers if server not in majority])
        assert self.voters == 1 or majority[-1].leads(), f"server {self.voters} was not elected"

        if self.sync_delay is not None:
            self.set_sync_delay(self.sync_delay)
        return self.servers

    def set_sync_delay(self, seconds: float) -> None:
        """Changes the delay of a cluster that was configured with one, which may be 0."""
        assert self.sync_delay is not None, "the cluster was configured without sync_delay"
        for server in self.servers:
            server.set_sync_delay(seconds)

    @contextlib.contextmanager
    def slow_member(
        self, server: Member, link_rate: int | None = None, sync_delay: float | None = None, cpu_share: float | None = None
    ) -> Iterator[None]:
        """Slows one running server. `link_rate` needs a cluster with `own_hosts`, and `sync_delay` one with that setting."""
        with contextlib.ExitStack() as stack:
            if link_rate:
                assert server.host, "the cluster was configured without own_hosts"
                server.host.limit_download(hosts(self.servers), link_rate)
                stack.callback(server.host.unlimit_download)
            if sync_delay:
                server.set_sync_delay(sync_delay)
                stack.callback(server.set_sync_delay, self.sync_delay or 0)
            if cpu_share:
                stack.enter_context(server.limited_cpu(cpu_share))
            yield


def hosts(servers: Sequence[Member]) -> list[Host]:
    return [server.host for server in servers if server.host]
