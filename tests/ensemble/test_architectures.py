"""mixed.py X86_BINARY ARM_BINARY: each architecture leads the other, and then opens the files that the other wrote."""

import contextlib
import signal
import sys

from kazoo.client import KazooClient
from launcher import HOST, ROOT, Scope, Server, command, start_all

X86, ARM = command(sys.argv[1]), [ROOT / "packaging/run", *command(sys.argv[2])]


@contextlib.contextmanager
def client(server):
    zk = KazooClient(f"{HOST}:{server.port}", timeout=30)
    zk.start(120)
    try:
        yield zk
    finally:
        zk.stop()
        zk.close()


def check(servers, expected):
    for server in servers:
        with client(server) as zk:
            zk.sync("/")
            assert {f"/nodes/{name}": zk.get(f"/nodes/{name}")[0] for name in zk.get_children("/nodes")} == expected
        assert "zk_digest_mismatches_count\t0" in server.query("mntr")
        assert "zk_wounded\t1" not in server.query("mntr")


with Scope("arm") as scope:
    # Snapshots are frequent, so that both kinds of file are exchanged.
    lines = ("admin.enableServer=false", "snapCount=100")
    servers = [Server(scope, *lines, program=program, myid=n + 1) for n, program in enumerate([X86, ARM, X86])]
    for server in servers:
        server.configure(*(peer.member() for peer in servers))
    written = {}
    try:
        for _ in range(2):
            # Server 2 has the higher ID and stops last, so it wins.
            start_all(servers[:2])
            start_all(servers[2:])
            with client(servers[2]) as zk:
                for n in range(150):
                    value = bytes(range(256)) * n
                    written[zk.create("/nodes/n", value, sequence=True, makepath=True)] = value
            check(servers, written)
            assert "Mode: leader" in servers[1].query("srvr")
            print(f"ok arm: {'aarch64' if servers[1].program is ARM else 'x86-64'} leads, and all members have the same {len(written)} nodes")
            for server in (servers[0], servers[2], servers[1]):
                server.stop(signal.SIGTERM)
                server.program = X86 if server.program is ARM else ARM
                server.configure()
    except BaseException:
        scope.print_logs()
        raise
