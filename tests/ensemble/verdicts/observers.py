"""The places from which `check` runs. All but the first need root, and a network namespace for their firewall."""

from dataclasses import dataclass

# The firewall applies to this group's connections.
GROUP = 64100
NOBODY = ("setpriv", "--reuid=65534", "--regid=65534", "--clear-groups")
FIREWALLED = ("setpriv", f"--regid={GROUP}", "--clear-groups")
CONTAINER = ("unshare", "--pid", "--fork", "--kill-child", "--mount-proc")


@dataclass(frozen=True)
class Observer:
    name: str
    prefix: tuple = ()
    # Returns the addresses that it cannot reach when it checks this server.
    blocked: object = lambda server: []


def others_client_ports(server):
    return [(other.host, port) for other in server.others() for port in (other.port, other.secure_port, other.admin_port)]


def also_own_admin_port(server):
    return [*others_client_ports(server), (server.host, server.admin_port)]


ON_HOST = Observer("the server's user")
RESTRICTED = [
    Observer("another user", NOBODY),
    Observer("another container", CONTAINER),
    Observer("the firewall of deploy.md", FIREWALLED, others_client_ports),
    Observer("another container behind that firewall", CONTAINER + FIREWALLED, also_own_admin_port),
]


def set_firewall(network, addresses):
    rules = "".join(f"meta skgid {GROUP} ip daddr {host} tcp dport {port} reject with tcp reset;" for host, port in addresses)
    chain = f"chain output {{ type filter hook output priority 0; {rules} }}"
    network.router.run("nft", "--file", "-", script=f"add table ip check\nflush table ip check\ntable ip check {{\n{chain}\n}}\n")
