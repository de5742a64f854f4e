"""Servers on hosts of their own. They know each other by name."""

import contextlib
import time
from pathlib import Path

import launcher
from kazoo.client import KazooClient
from launcher import TIMEOUT, Process, start_all

ZOOKEEPER = "3.9.5"


def wait(condition, timeout=TIMEOUT):
    """Returns whether `condition` became true in time."""
    deadline = time.monotonic() + timeout
    while not condition():
        if time.monotonic() > deadline:
            return False
        time.sleep(0.05)
    return True


def connect_string(servers):
    return ",".join(f"{server.host.address}:{server.port}" for server in servers)


def connect(servers, blocking=True):
    """A session in the router's namespace, where no network fault applies."""
    client = KazooClient(connect_string(servers), timeout=40, connection_retry={"max_tries": -1, "max_delay": 0.5})
    connected = client.start_async()
    assert not blocking or connected.wait(TIMEOUT), "no server accepted the session"
    return client


class Server(launcher.Server):
    def __init__(self, scope, network, program, myid):
        self.host = network.add_host(f"server{myid}")
        settings = ["clientPortAddress=0.0.0.0", "quorumListenOnAllIPs=true", "admin.enableServer=false"]
        settings += ["maxClientCnxns=0", "maxSessionTimeout=60000", "preAllocSize=1024"]
        super().__init__(scope, *settings, program=[*self.host.prefix, *launcher.command(program)], myid=myid)
        self.log = scope.dir / f"{self.host.name}.log"
        self.variables = {"SERVER_JVMFLAGS": launcher.QUICK_JVM, "ZK_SERVER_HEAP": "256"}

    def query(self, word, timeout=60):
        return launcher.query((self.host.address, self.port), word, timeout)

    def leads(self):
        with contextlib.suppress(OSError):
            return "Mode: leader" in self.query("srvr", 5)
        return False

    def stall_disk(self):
        """Blocks the server's log writes until the returned process is stopped."""
        calls = "fsync,fdatasync,pwrite64,pwritev,pwritev2"
        strace = Process(self.scope, f"strace{self.myid}")
        strace.start(f"strace -f -qq -e trace={calls} -e inject={calls}:delay_enter=60s -p {self.process.pid}".split())
        assert wait(self.is_traced, 30), f"strace did not attach:\n{strace.log_tail()}"
        return strace

    def is_traced(self):
        # A thread may exit meanwhile.
        with contextlib.suppress(OSError):
            threads = Path(f"/proc/{self.process.pid}/task").iterdir()
            return all("TracerPid:\t0\n" not in (thread / "status").read_text() for thread in threads)
        return False


def start(servers, voters):
    """Starts a bare majority first, so that the last voter is elected."""
    first = servers[(voters - 1) // 2 : voters]
    start_all(first)
    start_all([server for server in servers if server not in first])
    assert voters == 1 or first[-1].leads(), f"server {voters} was not elected"
