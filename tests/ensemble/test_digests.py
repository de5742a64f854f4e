"""What a server does when its tree does not match the digests in its log or from its leader."""

import re
import shutil
import signal

import pytest

from harness import wire
from harness.admin import ROOT
from harness.checks import note_metric, wait
from harness.cluster import Cluster
from harness.environment import OXKEEPER, run_binary
from harness.launcher import connect_string, start_all
from harness.ports import free_port
from harness.txnlog import flip_last_digest


def oxkeeper(*arguments):
    ran = run_binary(*arguments)
    assert ran.returncode == 0, ran.stdout + ran.stderr
    return ran.stdout + ran.stderr


def check_data(server):
    """The last line that `check` prints about the contents of the data directory."""
    ran = run_binary("check", server.config)
    return re.findall(r"(?m)^\w+ +data (?!.*in a temporary directory).*", ran.stdout)[-1]


def stop_all(servers):
    for server in servers:
        server.stop(signal.SIGTERM)


def write(servers, operation):
    """Returns once every server has the write."""
    clients = [server.client() for server in servers]
    clients[0].call(operation)
    for client in clients:
        client.sync()


def overwrite_logs(scope, lost_write, count):
    """Returns a stopped ensemble in which `count` servers have an older copy of their first log."""
    servers = Cluster(scope).configure("ooo").start()
    write(servers, wire.create("/monday"))
    log = "version-2/log.100000001"
    wait("the write to be logged", lambda: b"/monday" in (servers[0].data / log).read_bytes())
    copy = shutil.copy(servers[0].data / log, scope.dir)

    write(servers, lost_write)
    stop_all(servers)
    start_all(servers)
    write(servers, wire.create("/wednesday"))
    stop_all(servers)

    for server in servers[:count]:
        shutil.copy(copy, server.data / log)
    return servers


@pytest.mark.parametrize("lost_write", [wire.create("/tuesday"), wire.set_data("/monday", b"new")], ids=["create", "set"])
def test_a_gap_on_every_member_is_not_served(scope, lost_write):
    servers = overwrite_logs(scope, lost_write, 3)
    assert check_data(servers[0]).startswith("FAIL")

    # The evidence must survive a start.
    for _ in range(2):
        for server in servers:
            server.log.write_text("")
            server.start()
        for server in servers:
            server.wait(expected="not currently serving")
            wait("the gap to be logged", lambda log=server.log: "transactions are missing" in log.read_text())
        stop_all(servers)

    last = re.search(r"follows (0x\w+)", servers[0].log.read_text())[1]
    oxkeeper("resolve", "--keep", last, servers[0].config)
    start_all(servers)
    for server in servers:
        assert sorted(server.client().children("/")) == ["monday", "zookeeper"]


def test_a_gap_on_one_member_is_repaired(scope):
    servers = overwrite_logs(scope, wire.create("/tuesday"), 1)
    start_all(servers)

    assert sorted(servers[0].client().children("/")) == ["monday", "tuesday", "wednesday", "zookeeper"]


def test_a_mismatch_is_reported_until_the_operator_accepts_it(scope):
    servers = Cluster(scope).configure("ooo").start()
    suspect = servers[0]
    write(servers, wire.create("/node"))
    stop_all(servers)
    flip_last_digest(max(suspect.data.glob("version-2/log.*")))

    warning = "does not match its digests"
    assert re.match(f"FAIL .*{warning}", check_data(suspect))

    metrics_port = free_port()
    suspect.configure(
        "admin.enableServer=true",
        "metricsProvider.className=org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider",
        f"metricsProvider.httpHost={suspect.address}",
        f"metricsProvider.httpPort={metrics_port}",
    )

    def get(port, path):
        return suspect.request(path, ROOT, port=port).expect(200).body

    start_all(servers)
    name = "oxkeeper_recovery_digest_mismatch"
    assert note_metric(name, f"\n{name} 1" in get(metrics_port, "/metrics").decode())
    for listed in (servers, servers[:1], servers[1:]):
        assert oxkeeper("cli", "-server", connect_string(listed), "status").count(warning) == 1

    get(suspect.admin_port, "/commands/snapshot")
    suspect.restart()
    assert b"\noxkeeper_recovery_digest_mismatch 0" in get(metrics_port, "/metrics")


@pytest.mark.needs("zookeeper")
@pytest.mark.parametrize("charset", ["ANSI_X3.4-1968", pytest.param("ISO-8859-1", marks=pytest.mark.full)])
def test_migration_from_a_jvm_without_utf8(scope, charset):
    cluster = Cluster(scope).configure("jjj", "snapCount=100")
    for server in cluster.servers:
        server.variables["SERVER_JVMFLAGS"] += f" -Dfile.encoding={charset}"
    member, _, leader = cluster.start()
    member.client().create("/café")
    member.client().pipeline(wire.create(f"/café/日本{n}") for n in range(150))

    member.stop()
    member.install(OXKEEPER)
    start_all([member])

    # ZooKeeper can finish a snapshot halfway through a write, and record the digest from before it.
    # Both products then count that digest twice: for the snapshot, and for its transaction.
    at_start = member.mntr("digest_mismatches_count")
    assert at_start in (0, 2)

    client = member.client()
    for n in range(150):
        client.call(wire.set_data("/café", b"%d" % n))
        client.call(wire.delete(f"/café/日本{n}"))

    assert member.mntr("digest_mismatches_count") == at_start
    assert "diverged" not in member.log.read_text()
    assert check_data(member).startswith("ok")
    for _ in range(2):
        client.call(wire.set_data("/café", b"archived"))
        oxkeeper("backup", leader.config, scope.dir / "archive")

    # A standalone run takes the next zxids for other writes, and only the digests show it.
    member.stop(signal.SIGTERM)
    history = member.data / "version-2/.history"
    before = history.read_bytes()
    member.config.write_text(re.sub(r"(?m)^server\..*\n", "", member.config.read_text()))
    start_all([member])
    member.client().create("/café/alone")
    member.stop(signal.SIGTERM)
    history.write_bytes(before)
    leader.client().pipeline(wire.create(f"/café/{n}") for n in range(10))

    member.configure()
    member.start()
    wait("the divergence to be found", lambda: "has diverged" in member.log.read_text())
    wait("the repair", lambda: list(member.data.glob("version-2/replaced-*")))
    member.wait()
    assert not member.client().exists("/café/alone")
