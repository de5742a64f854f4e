"""Runs the same scenario on ZooKeeper 3.9.6 and on Oxkeeper, and compares the response to every command and alias."""

import re

import pytest

from harness.admin import ROOT, Server, digest, ensemble
from harness.checks import equal, wait
from harness.environment import OXKEEPER, ZOOKEEPER
from harness.launcher import start_all

pytestmark = pytest.mark.needs("zookeeper")


ALIASES = """conf config cons env envi gtmk icfg isro lsnp lead mntr obsr srvr stmk snap stat sysp wchs wchc wchp
    crst orst srst nonsense ruok/ stmk?traceMask=x stmk?traceMask=-7&traceMask=8 gtmk?after"""
# These depend on time, the host or the implementation, so only their types are compared.
VARYING = re.compile(
    r"^(monitor|mntr|env\w*)/(?!command|error|server_state|peer_state|znode_count|watch_count|ephemerals_count)"
    r"|/observers/0/(packets_|queued_)|/expiry_time"
    r"|(latency|dir_size|buffer_size|/uptime|/version|/established|/timestamp|/digest|response_time|exceed_count)$"
)
# Properties of the JVM, and metrics that exist only after an event or for one learner.
OPTIONAL = re.compile(
    r"^sys\w+/(?!command|error|zookeeper\.(admin|pre)|os\.name)|^(monitor|mntr)/.*(_per_namespace|_learner_handler_qp_)"
)


def flatten(path, value, into):
    if isinstance(value, (dict, list)):
        into[path] = type(value).__name__
        for key, item in value.items() if isinstance(value, dict) else enumerate(value):
            flatten(f"{path}/{key}", item, into)
    elif not OPTIONAL.search(path):
        into[path] = type(value).__name__ if VARYING.search(path) else repr(value)


def observe(server, servers, client=None):
    """Maps `command/field` to its value, with ports, directories and session IDs replaced by names."""
    index = server.request("/commands").body.decode()
    names = re.findall(r">(\w+)</a>", index)
    equal(len(names), 28)
    facts = {"index": index, "layout": server.command("ruok").body.decode()}
    for name in sorted(names + ALIASES.split() + ["rest"], key=lambda name: name.endswith(("reset", "rst"))):
        response = server.command(name, method="POST" if name.startswith("rest") else "GET")
        facts[f"{name} status"] = f"{response.status} {response.headers.get_content_type()}"
        if response.status != 500:
            body = response.json
            if buckets := body.get("expiry_time_to_session_ids"):
                body["expiry_time_to_session_ids"] = {"TIME": [n for ids in buckets.values() for n in ids]}
            flatten(name, body, facts)
    labels = {str(client.session): "SESSION"} if client else {}
    for n, member in enumerate(servers):
        labels |= {str(getattr(member, port)): f"{port}{n}" for port in ("port", "admin_port", "quorum_port", "election_port")}

    def normalise(text):
        text = re.sub(r"\d+", lambda number: labels.get(number[0], number[0]), text)
        return re.sub(r"(?<=127\.0\.0\.1:)\d+", "PORT", text)

    return {normalise(path): normalise(value) for path, value in facts.items()}


def differences(role, theirs, ours, ignore="^$"):
    # Oxkeeper has metrics of its own.
    paths = theirs.keys() | {path for path in ours if not path.startswith(("monitor/", "mntr/"))}
    differing = [path for path in sorted(paths) if theirs.get(path) != ours.get(path) and not re.search(ignore, path)]
    return "".join(f"\n  {role} {path}: ZooKeeper {theirs.get(path)}, ours {ours.get(path)}" for path in differing)


def populate(server):
    client = server.client()
    # The digest log has an entry for every 128th transaction.
    for n in range(130):
        client.create(f"/{n}")
    client.create("/ephemeral", ephemeral=True)
    client.exists("/0", watch=True)
    return client


def test_standalone(scope):
    servers = start_all([Server(scope, program=program) for program in (ZOOKEEPER, OXKEEPER)])
    facts, snapshots = [], []
    for server in servers:
        client = populate(server)
        seen = observe(server, [server], client)
        client.protect_root((31, "digest", digest("root")), (15, "digest", digest("writer")))
        for header in ("digest root:wrong", "digest writer:secret", "digest", "digest a b", "ip", "x509", "Basic eA=="):
            response = server.command("snapshot", {"Authorization": header})
            seen[header] = (response.status, response.body)
        for query in ("?streaming=false", ""):
            response = server.command(f"snapshot{query}", ROOT).expect(200)
            seen[f"headers{query}"] = [response.headers[name] for name in ("last_zxid", "Content-Type")]
        equal(int(response.headers["snapshot_size"]), len(response.body))
        snapshots.append(response.body)
        seen["trace"] = server.request("/commands", method="TRACE").status
        seen["unknown path"] = server.request("/unknown").status
        facts.append(seen)
    for n, server in enumerate(servers):
        facts[n]["restore of the other's snapshot"] = server.restore(snapshots[1 - n]).expect(200).json
        # Only ZooKeeper keeps the snapshot's sessions, and with them the ephemeral node.
        kept_ephemerals = (1, 0)[n]
        facts[n]["restored nodes"] = server.ready().command("srvr").json["node_count"] - kept_ephemerals
    found = differences("standalone", *facts)
    assert not found, found


def observe_ensemble(scope, program):
    follower, leader, observer = servers = ensemble(scope, 2, observers=1, program=program)
    follower.start()
    wait("the AdminServer", lambda: follower.request("/commands").status == 200)
    facts = {"looking": observe(follower, servers)}
    leader.start().ready()
    observer.start().ready()
    client = populate(follower.ready())
    wait("replication", lambda: len({server.metric("znode_count") for server in servers}) == 1)
    for role, server in {"follower": follower, "leader": leader, "observer": observer}.items():
        equal(server.metric("server_state"), role)
        facts[role] = observe(server, servers, client)
    for server in servers:
        server.stop()
    return facts


def test_ensemble(scope):
    theirs, ours = observe_ensemble(scope, ZOOKEEPER), observe_ensemble(scope, OXKEEPER)
    # Without a leader, Oxkeeper still reports metrics and its Zab state, and checks credentials first.
    found = differences("looking", theirs.pop("looking"), ours["looking"], "^(monitor|mntr|zabstate|snap|rest)")
    # ZooKeeper's members report a null configuration, and its leader sends a late joiner a snapshot, not a diff.
    ignore = "/initial_configuration$|^(last_snapshot|lsnp)/zxid"
    found += "".join(differences(role, theirs[role], ours[role], ignore) for role in theirs)
    assert not found, found
