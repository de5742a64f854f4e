"""What unmodified clients see when an ensemble loses its leader."""

import signal

import pytest

from harness.checks import note_metric, wait
from harness.cluster import Cluster
from harness.environment import FULL, run_binary
from harness.launcher import await_leader, start_all

from .workload import Workload, address

pytestmark = pytest.mark.needs("javac", "mvn", "go", "cc", "/usr/include/zookeeper/zookeeper.h")

# A server holds its connections for a tick. The default tick is long, so that a slow machine can elect a leader in time.
# Scenarios that wait for a timeout use a short one.
LONG_TICK, SHORT_TICK = "tickTime=10000", "tickTime=2000"
LOCAL_SESSIONS = "localSessionsEnabled=true\nlocalSessionsUpgradingEnabled=true"


def start(scope, layout="ooo", settings=""):
    """One letter per server: `o` for Oxkeeper, `j` for ZooKeeper. Server 3 leads, and a fourth is an observer."""
    lines = ["admin.enableServer=true", LONG_TICK, settings]
    return Cluster(scope).configure(layout[:3], *lines, observers=len(layout) - 3).start()


def leader(servers):
    return await_leader(servers, interval=0.01)


def move_leader(target):
    """Retries, because a transfer is refused while its target is catching up."""
    words = ["cli", "-server", address(target), "move-leader", str(target.myid)]
    wait("the transfer", lambda: run_binary(*words).returncode == 0)


def counters(server):
    """The server's leader changes, by result."""
    counts = server.request("/metrics").by_label("oxkeeper_leader_changes_total")
    note_metric("oxkeeper_leader_changes_total", sum(counts.values()))
    return {result: int(count) for result, count in counts.items() if count}


def kept(server):
    """How often the server has kept its connections. It must never have closed them."""
    counts = counters(server)
    assert set(counts) <= {"kept"}, f"server {server.myid} closed its connections: {counts}"
    return counts.get("kept", 0)


def crash(victim, load, hosts):
    """Kills and restarts the leader. The clients on `hosts` must make progress without it."""
    before = [kept(host) for host in hosts]
    victim.stop()
    load.wait_for_progress()
    for host, count in zip(hosts, before, strict=True):
        assert kept(host) > count, f"server {host.myid} kept no connections; disconnected: {load.disconnected()}"
    victim.start()
    victim.wait()


@pytest.mark.parametrize(
    ("kills", "settings"),
    [
        pytest.param(200 if FULL else 3, "", id="global-sessions"),
        pytest.param(20, LOCAL_SESSIONS, id="local-sessions", marks=pytest.mark.full),
    ],
)
def test_followers(scope, kills, settings):
    """Both followers have clients, so one of them takes its clients into the leader's role."""
    *hosts, victim = servers = start(scope, settings=settings)
    load = Workload(scope, victim, [address(host) for host in hosts])
    for _ in range(kills):
        move_leader(victim)
        crash(victim, load, hosts)
    if "localSessions" in settings:
        assert all("zk_local_sessions\t2\n" in host.query("mntr") for host in hosts), "the sessions are not local"
    load.check_undisturbed(servers)


@pytest.mark.full
@pytest.mark.parametrize("layout", ["ooo", "oooo"], ids=["follower", "observer"])
def test_successors(scope, layout, kills=30):
    """One server has all clients. Each kill hits the leader that the previous one elected, unless that is this server."""
    servers = start(scope, layout)
    host = servers[3] if len(servers) == 4 else servers[0]
    load = Workload(scope, host, [address(host)])
    for _ in range(kills):
        if leader(servers) is host:
            move_leader(servers[2])
        crash(leader(servers), load, [host])
    load.check_undisturbed(servers)


def freeze(victim, servers):
    """Suspends the leader until the others have replaced it."""
    victim.freeze()
    leader([server for server in servers if server is not victim])


def thaw(victim):
    victim.process.send_signal(signal.SIGCONT)
    victim.wait("srvr", "Mode: follower")


@pytest.mark.full
def test_frozen(scope):
    *hosts, victim = servers = start(scope, settings=SHORT_TICK)
    load = Workload(scope, victim, [address(host) for host in hosts])
    for _ in range(3):
        move_leader(victim)
        # The transfer's own hold must be over, because it would expire before a frozen leader is noticed.
        load.wait_for_progress()
        before = [kept(host) for host in hosts]
        freeze(victim, servers)
        load.wait_for_progress()
        assert all(kept(host) > count for host, count in zip(hosts, before, strict=True)), "no connections were kept"
        thaw(victim)
    load.check_undisturbed(servers)


@pytest.mark.full
def test_deposed(scope):
    """The clients are on the frozen leader itself."""
    servers = start(scope, settings=SHORT_TICK)
    victim = servers[2]
    load = Workload(scope, victim, [address(victim)])
    for _ in range(5):
        move_leader(victim)
        load.wait_for_progress()
        freeze(victim, servers)
        thaw(victim)
    load.check_undisturbed(servers)


@pytest.mark.full
def test_disabled(scope):
    *hosts, victim = servers = start(scope, settings="keepConnectionsOnLeaderLoss=false")
    load = Workload(scope, victim, [address(host) for host in hosts])
    victim.restart()
    for client in [*load.clients, load.recipes]:
        client.wait("disconnected")
    load.recipes.wait("latch lost")
    assert all(set(counters(host)) == {"disabled"} for host in hosts), [counters(host) for host in hosts]
    load.check_writes(servers)


@pytest.mark.full
def test_no_quorum(scope):
    host, *others = servers = start(scope, settings=SHORT_TICK)
    load = Workload(scope, host, [address(host)])
    for server in others:
        server.freeze()
    for server in others:
        server.stop()
    for client in [*load.clients, load.recipes]:
        client.wait("disconnected")
    start_all(others)
    assert counters(host) == {"timeout": 1}, counters(host)
    load.check_writes(servers)


@pytest.mark.full
@pytest.mark.parametrize(("layout", "kills"), [("ooo", 10), ("ooj", 4), ("jjo", 4)])
def test_roaming(scope, layout, kills):
    """The clients know every server, so those of a killed leader move their sessions during the election."""
    servers = start(scope, layout)
    load = Workload(scope, servers[0], [address(*servers)])
    for _ in range(kills):
        victim = leader(servers)
        victim.stop()
        load.wait_for_progress()
        victim.start()
        victim.wait()
    load.check_writes(servers)


def interrupt_handshake(servers):
    """Returns a client of server 1 whose new session the leader did not commit before it was killed."""
    host, _, victim = servers
    victim.freeze()
    client = host.client(wait=False)
    host.wait("srvr", "Outstanding: 1")
    victim.stop()
    return client


def test_handshake_completes(scope):
    servers = start(scope)
    client = interrupt_handshake(servers)
    client.await_session()
    client.create("/created")
    assert "created" in client.children("/")


@pytest.mark.full
def test_handshake_closed(scope):
    """A handshake cannot be replayed to ZooKeeper, which wins by its higher ID."""
    servers = start(scope, "ojo")
    client = interrupt_handshake(servers)
    with pytest.raises(ConnectionError):
        client.await_session()
