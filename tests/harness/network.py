"""Hosts in network namespaces, joined by a router whose nftables rules are the faults. Needs root.

Every command runs inside one of these namespaces, so the machine's own network is never changed.
"""

import ctypes
import os
import socket
import subprocess
from collections.abc import Sequence
from typing import BinaryIO

from harness.launcher import Scope
from harness.tunnel import tunnel

DROP = "drop"
RESET = "reject with tcp reset"
CLONE_NEWNS = 0x20000
CLONE_NEWNET = 0x40000000
BURST_BYTES = 1 << 16


def enter(namespace: BinaryIO) -> None:
    """Moves the calling thread. Threads and processes that it starts later inherit the namespace."""
    if ctypes.CDLL(None, use_errno=True).setns(namespace.fileno(), CLONE_NEWNET) != 0:
        raise OSError(f"cannot enter {namespace.name}: {os.strerror(ctypes.get_errno())}")


def make_mounts_private() -> None:
    """What this process mounts from now on disappears with it, however it ends."""
    if ctypes.CDLL(None).unshare(CLONE_NEWNS) != 0:
        raise OSError("cannot create a mount namespace")
    subprocess.run(["mount", "--make-rprivate", "/"], check=True)


class Namespace:
    """A network and mount namespace. `prefix` runs a command in it, which is killed when the starting thread ends."""

    def __init__(self, scope: Scope) -> None:
        argv = ["unshare", "--net", "--mount", "sh", "-c", "echo ready && exec cat"]
        keeper = scope.enter_context(subprocess.Popen(argv, stdin=subprocess.PIPE, stdout=subprocess.PIPE))
        if not keeper.stdout or not keeper.stdout.readline():
            raise RuntimeError("cannot create a network namespace")

        self.pid = keeper.pid
        self.prefix = ["setpriv", "--pdeathsig=KILL", "nsenter", f"--target={self.pid}", "--net", "--mount", "--wd=."]
        self.run("ip", "link", "set", "lo", "up")

    def run(self, *argv: str, script: str = "") -> str:
        return subprocess.check_output([*self.prefix, *argv], input=script, text=True, timeout=60)


class Host(Namespace):
    """A namespace with its own subnet."""

    def __init__(self, scope: Scope, router: Namespace, name: str, number: int) -> None:
        super().__init__(scope)
        self.router = router
        self.name = name
        self.subnet = f"10.0.{number}"

        script = f"""
            link add name {name} up type veth peer name eth0 netns {self.pid}
            address add {self.subnet}.1/24 dev {name}
        """
        router.run("ip", "-batch", "-", script=script)
        self.assign(2)

    def assign(self, number: int) -> None:
        self.address = f"{self.subnet}.{number}"
        script = f"""
            link set eth0 up
            address flush dev eth0
            address add {self.address}/24 dev eth0
            route replace 10.0.0.0/16 via {self.subnet}.1
        """
        self.run("ip", "-batch", "-", script=script)

    def reset_connections(self, port: int) -> int:
        """Resets the host's connections from or to `port`, and returns their number."""
        selector = f"( sport = :{port} or dport = :{port} )"
        return len(self.run("ss", "--kill", "--tcp", "--no-header", "state", "established", selector).splitlines())

    def limit_download(self, sources: Sequence["Host"], bytes_per_second: int) -> None:
        """The sources share one link, which buffers 100 ms of traffic and one burst."""
        device = f"dev {self.name}"
        lines = [
            f"qdisc add {device} root handle 1: htb",
            f"class add {device} parent 1: classid 1:1 {htb(bytes_per_second)}",
            f"qdisc add {device} parent 1:1 bfifo limit {bytes_per_second // 10 + BURST_BYTES}",
        ]
        for source in sources:
            lines.append(f"filter add {device} parent 1: protocol ip u32 match ip src {source.address} flowid 1:1")

        self.router.run("tc", "-batch", "-", script="\n".join(lines))

    def change_download_rate(self, bytes_per_second: int) -> None:
        """Keeps the link's buffer, and leaves no moment without a limit."""
        self.router.run("tc", *f"class change dev {self.name} parent 1: classid 1:1 {htb(bytes_per_second)}".split())

    def unlimit_download(self) -> None:
        self.router.run("tc", "qdisc", "del", "dev", self.name, "root")


class Network:
    """Until the scope ends, the creating thread is on the router, where no fault or limit applies."""

    def __init__(self, scope: Scope) -> None:
        self.scope = scope
        self.hosts: list[Host] = []
        self.hosts_file = scope.dir / "hosts"

        self.router = Namespace(scope)
        self.router.run("tee", "/proc/sys/net/ipv4/ip_forward", script="1")
        self.router.run("nft", "add table ip faults; add chain ip faults forward { type filter hook forward priority 0; }")

        original = scope.enter_context(open("/proc/thread-self/ns/net", "rb"))  # noqa: SIM115
        scope.callback(enter, original)
        with open(f"/proc/{self.router.pid}/ns/net", "rb") as namespace:
            enter(namespace)

    def add_host(self, name: str) -> Host:
        host = Host(self.scope, self.router, name, len(self.hosts) + 1)
        self.hosts.append(host)

        self.publish_names()
        host.run("mount", "--no-mtab", "--bind", str(self.hosts_file), "/etc/hosts")
        return host

    def publish_names(self) -> None:
        lines = [f"127.0.0.1 localhost {socket.gethostname()}", *(f"{host.address} {host.name}" for host in self.hosts)]
        self.hosts_file.write_text("\n".join(lines) + "\n")

    def impair(self, round_trip: float, loss: float) -> None:
        """Delays all packets between the present hosts, and drops the share `loss` of them."""
        self.scope.enter_context(tunnel("far", round_trip / 2, loss))
        for device in "all", "far":
            self.router.run("tee", f"/proc/sys/net/ipv4/conf/{device}/rp_filter", script="0")

        lines = ["link set far txqueuelen 10000 up", "route add default dev far table 1"]
        lines += [f"rule add iif {host.name} table 1" for host in self.hosts]
        self.router.run("ip", "-batch", "-", script="\n".join(lines))

    def block(self, sources: Sequence[Host], targets: Sequence[Host], action: str = DROP) -> None:
        """One direction only."""
        self.router.run("nft", rule(sources, targets, action))

    def cut(self, some: Sequence[Host], others: Sequence[Host], action: str = DROP) -> None:
        self.router.run("nft", f"{rule(some, others, action)}; {rule(others, some, action)}")

    def unplug(self, host: Host) -> None:
        self.cut([host], self.hosts)

    def heal(self) -> None:
        self.router.run("nft", "flush chain ip faults forward")

    def change_address(self, host: Host) -> None:
        """Packets for the old address are lost silently."""
        self.unplug(host)
        host.assign(3)
        self.publish_names()


def rule(sources: Sequence[Host], targets: Sequence[Host], action: str) -> str:
    source, target = (", ".join(host.address for host in hosts) for hosts in (sources, targets))
    return f"add rule ip faults forward ip saddr {{ {source} }} ip daddr {{ {target} }} meta l4proto tcp {action}"


def htb(bytes_per_second: int) -> str:
    return f"htb rate {bytes_per_second}bps burst {BURST_BYTES} quantum {BURST_BYTES}"
