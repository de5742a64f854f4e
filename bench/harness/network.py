"""Hosts in network namespaces. This process's own namespace is the router between them, and its nftables rules are the faults."""

import os
import socket
import subprocess
from pathlib import Path

# The prefix for a process that creates a Network. Its namespaces, mounts and descendants disappear when it ends.
SANDBOX = ["unshare", "--net", "--pid", "--fork", "--kill-child", "--mount-proc"]
HOSTS_FILE = Path("/run/hosts")
DROP, RESET = "drop", "reject with tcp reset"


def run(*argv, script=None):
    return subprocess.run(argv, input=script, stdout=subprocess.PIPE, text=True, check=True, timeout=60).stdout


class Host:
    """A namespace with its own subnet. `prefix` runs a command in it."""

    def __init__(self, name, number):
        self.name, self.subnet = name, f"10.0.{number}"
        self.prefix = ["nsenter", f"--net=/run/netns/{name}"]
        script = f"""
            netns add {name}
            link add name {name} up type veth peer name eth0 netns {name}
            address add {self.subnet}.1/24 dev {name}
        """
        run("ip", "-batch", "-", script=script)
        self.assign(2)

    def assign(self, number):
        self.address = f"{self.subnet}.{number}"
        script = f"""
            link set lo up
            link set eth0 up
            address flush dev eth0
            address add {self.address}/24 dev eth0
            route replace 10.0.0.0/16 via {self.subnet}.1
        """
        run(*self.prefix, "ip", "-batch", "-", script=script)

    def reset_connections(self, port):
        """Resets the host's connections from or to `port`, and returns their number."""
        selector = f"( sport = :{port} or dport = :{port} )"
        return len(run(*self.prefix, "ss", "--kill", "--tcp", "--no-header", "state", "established", selector).splitlines())

    def limit_download(self, bytes_per_second):
        run(*f"tc qdisc add dev {self.name} root tbf rate {bytes_per_second}bps burst 64k latency 100ms".split())


class Network:
    def __init__(self):
        if os.getpid() != 1:
            raise RuntimeError("refusing to change the network outside a sandbox; use tests/partitions/run")
        self.hosts = []
        run("mount", "-t", "tmpfs", "tmpfs", "/run")
        self.publish_names()
        run("mount", "--bind", HOSTS_FILE, "/etc/hosts")
        run("ip", "link", "set", "lo", "up")
        Path("/proc/sys/net/ipv4/ip_forward").write_text("1")
        run("nft", "add table ip faults; add chain ip faults forward { type filter hook forward priority 0; }")

    def add_host(self, name):
        self.hosts.append(Host(name, len(self.hosts) + 1))
        self.publish_names()
        return self.hosts[-1]

    def publish_names(self):
        lines = [f"127.0.0.1 localhost {socket.gethostname()}", *(f"{host.address} {host.name}" for host in self.hosts)]
        HOSTS_FILE.write_text("\n".join(lines) + "\n")

    def block(self, sources, targets, action=DROP):
        """One direction only."""
        run("nft", rule(sources, targets, action))

    def cut(self, some, others, action=DROP):
        run("nft", f"{rule(some, others, action)}; {rule(others, some, action)}")

    def unplug(self, host):
        self.cut([host], self.hosts)

    def heal(self):
        run("nft", "flush chain ip faults forward")

    def change_address(self, host):
        """Packets for the old address are lost silently."""
        self.unplug(host)
        host.assign(3)
        self.publish_names()


def rule(sources, targets, action):
    source, target = (", ".join(host.address for host in hosts) for hosts in (sources, targets))
    return f"add rule ip faults forward ip saddr {{ {source} }} ip daddr {{ {target} }} meta l4proto tcp {action}"
