"""Checks the dashboard and the alert rules against a real ensemble with real faults.

Each fault lasts until exactly the expected alerts fire, and each recovery until all are silent, so a slow machine only takes longer.
The tests share one ensemble, and the last one needs the others to have run.
"""

import json
import math
import os
import re
import signal
import subprocess
import uuid
from contextlib import contextmanager
from pathlib import Path

import pytest

from harness import wire
from harness.checks import note_metric
from harness.launcher import form_ensemble
from harness.txnlog import flip_last_digest
from harness.wire import Client

from .processes import GUIDE, REPO, RULES, Exporter, Prometheus, Server, eventually, fetch

pytestmark = pytest.mark.needs("prometheus", "promtool", "strace", "openssl")



class Ensemble:
    def __init__(self, servers, prometheus):
        self.servers, self.prometheus, self.fired = servers, prometheus, set()

    def traffic(self):
        session, path = Client(self.leader.port), f"/zookeeper/{uuid.uuid4()}"
        session.create(path, "data", ephemeral=True)
        session.call(wire.get_data(path))
        session.close()

    def check_healthy(self):
        leaders = [s for s in self.servers if 'oxkeeper_role{role="leader"} 1' in fetch(s.metrics, "/metrics")]
        assert len(leaders) == 1, "no single leader"
        for server in self.servers:
            fetch(server.admin_port, "/readyz")
        self.leader = leaders[0]
        self.follower, self.other = (s for s in self.servers if s is not self.leader)
        self.traffic()
        busy = self.prometheus.query("oxkeeper_serving == 1 and rate(oxkeeper_fsync_duration_seconds_count[5s]) > 0")
        assert len(busy) == 3, "Prometheus does not see three servers under load"
        active = [alert["labels"] for alert in self.prometheus.alerts()]
        assert not active, f"alerts without a fault: {active}"

    def expect(self, action, **expected):
        """Repeats `action` until the given alerts fire for the given servers and no other is even pending."""
        wanted = {(f"Oxkeeper{name}", server.instance, "firing") for name, servers in expected.items() for server in servers}

        def check():
            if action:
                action()
            alerts = self.prometheus.alerts()
            active = {(a["labels"]["alertname"], a["labels"]["instance"], a["state"]) for a in alerts}
            assert active == wanted, f"missing {wanted - active}, unexpected {active - wanted}"
            return alerts

        alerts = eventually(check)
        for alert in alerts:
            summary = alert["annotations"]["summary"]
            print(f"  {summary}")
            assert alert["labels"]["instance"] in summary and not re.search("<|  ", summary), f"broken template: {summary}"
            self.fired.add(alert["labels"]["alertname"])
        return alerts

    def expect_once(self, action, **expected):
        """For events that pass by themselves: each alert must have fired for its server at some time."""
        action()
        for name, server in expected.items():
            series = f'ALERTS{{alertname="Oxkeeper{name}", instance="{server.instance}", alertstate="firing"}}'

            def check(series=series):
                assert self.prometheus.query(f"count_over_time({series}[1h])"), f"never fired: {series}"

            eventually(check)
            self.fired.add(f"Oxkeeper{name}")


@pytest.fixture(scope="module")
def ensemble(module_scope):
    servers = [Server(module_scope, myid) for myid in (1, 2, 3)]
    prometheus = Prometheus(module_scope, servers, Exporter(module_scope))
    form_ensemble(servers)
    for process in module_scope.processes:
        process.start()

    ensemble = Ensemble(servers, prometheus)
    eventually(ensemble.check_healthy)
    return ensemble


@pytest.fixture
def e(ensemble):
    """The ensemble, which must be healthy again after the test."""
    yield ensemble

    ensemble.prometheus.scope.print_logs()
    eventually(ensemble.check_healthy)


def test_thresholds_and_durations():
    subprocess.run(["promtool", "test", "rules", Path(__file__).with_name("rules.yml")], check=True)


def test_dashboard_queries_return_numbers(e):
    dashboard = json.loads((REPO / "packaging/monitoring/dashboard.json").read_text())
    values = {"__rate_interval": "1m"}

    def query(text):
        return e.prometheus.query(re.sub(r"\$(\w+)", lambda match: values[match[1]], text))

    def check():
        e.traffic()
        for variable in dashboard["templating"]["list"]:
            if variable["type"] == "query":
                series, label = re.fullmatch(r"label_values\((.*), (\w+)\)", variable["query"]).groups()
                values[variable["name"]] = "|".join({row["metric"][label] for row in query(series)})
        targets = [target for panel in dashboard["panels"] if panel["type"] != "row" for target in panel["targets"]]
        for target in targets:
            rows = [row for row in query(target["expr"]) if math.isfinite(float(row["value"][1]))]
            assert rows, f"no data: {target['expr']}"
            assert set(re.findall(r"{{(\w+)}}", target["legendFormat"])) <= set(rows[0]["metric"]), f"unknown label: {target}"
        print(f"  {len(targets)} queries")

    eventually(check)


def test_zookeeper_dashboard_names_have_series(e):
    names = re.sub("#.*", "", Path(__file__).with_name("zookeeper-names").read_text()).split()

    def check():
        missing = [name for name in names if not e.prometheus.query(name)]
        assert not missing, f"no data: {missing}"

    eventually(check)


def test_paused_follower(e):
    e.follower.process.send_signal(signal.SIGSTOP)
    alerts = e.expect(e.traffic, FollowerLagging=[e.leader], ServerDown=[e.follower])
    assert str(e.follower.myid) in [alert["labels"].get("server") for alert in alerts], "the alert names another follower"
    e.follower.process.send_signal(signal.SIGCONT)


@contextmanager
def faulty_disk(server, fault, thread=None, calls="fdatasync,pwrite64"):
    """Injects an strace fault into the server's writes, or into those of one named thread. With O_DSYNC, the write is the sync."""
    target = f"-f -p {server.process.pid}"
    if thread:
        tasks = Path(f"/proc/{server.process.pid}/task")
        threads = eventually(lambda: {(task / "comm").read_text().strip(): task.name for task in tasks.iterdir()})
        target = f"-p {threads[thread]}"
    command = f"strace -qq -o /dev/null -e trace={calls} -e inject={calls}:{fault} {target}"
    with subprocess.Popen(command.split()) as strace:
        try:
            yield
        finally:
            strace.terminate()


def test_slow_disk(e):
    with faulty_disk(e.leader, "delay_enter=300ms"):
        e.expect(e.traffic, SlowDisk=[e.leader])


def test_hung_disk(e):
    with faulty_disk(e.follower, "delay_enter=600s"):
        e.expect(e.traffic, SlowDisk=[e.follower], FollowerLagging=[e.leader])


def test_member_beyond_sync_limit(e):
    def restart_with(line):
        for server in e.servers:
            server.stop(signal.SIGTERM)
            server.configure(line)
            server.start()
        eventually(e.check_healthy)

    def write():
        session = Client(e.leader.port)
        session.create(path := f"/{uuid.uuid4()}", ephemeral=True)
        session.pipeline([wire.set_data(path, bytes(200_000))] * 10)
        session.close()

    # A new log file takes four delayed calls. They must fit into syncLimit, or the disk counts as hung.
    restart_with("syncLimit=16")
    with faulty_disk(e.follower, "delay_enter=1s"):
        e.expect(write, MemberLagging=[e.follower], SlowDisk=[e.follower], FollowerLagging=[e.leader])
        [peak] = e.prometheus.query(f'max_over_time(oxkeeper_lagging{{instance="{e.follower.instance}"}}[1h])')
        assert note_metric("oxkeeper_lagging", float(peak["value"][1])) == 1
    restart_with("syncLimit=600")


def test_vanishing_clients(e):
    def vanish():
        for _ in range(20):
            Client(e.follower.port, timeout_ms=1000).drop()

    e.expect(vanish, MassSessionExpiry=[e.leader])


def test_full_log_disk(e):
    with faulty_disk(e.follower, "error=ENOSPC", thread="disk", calls="fallocate"):
        e.expect(e.traffic, DiskFull=[e.follower], SlowDisk=[e.follower], FollowerLagging=[e.leader])


def test_full_snapshot_disk(e):
    with faulty_disk(e.follower, "error=ENOSPC", thread="snapshot"):
        e.expect(e.traffic, SnapshotsFailing=[e.follower])


def test_growing_tree(e):
    session = Client(e.leader.port)
    for number in range(57):
        session.call(wire.create(f"/large-{number}", bytes(500_000), ephemeral=True))
    e.expect(e.traffic, MemoryLow=e.servers)
    session.close()


def test_leaked_connections(e):
    pid = e.follower.process.pid
    # The alert must fire while the server still accepts clients.
    sessions = [Client(e.follower.port) for _ in range(580 - len(os.listdir(f"/proc/{pid}/fd")))]
    e.expect(e.traffic, DescriptorsLow=[e.follower])
    for session in [Client(e.follower.port), *sessions]:
        session.close()


def test_expiring_certificate(e):
    e.follower.issue_certificate(days=13)
    e.expect(e.traffic, CertificateExpiring=[e.follower])
    e.follower.issue_certificate(days=15)


def test_stopped_backup(e):
    exporter = e.prometheus.exporter
    backup = ["backup", "--timeout=60s", "--metrics-file", exporter.file, e.leader.dir / "zoo.cfg", exporter.dir / "archive"]
    subprocess.run([e.leader.program[0], *backup], check=True, capture_output=True)
    e.expect(e.traffic, BackupLagging=[exporter])
    exporter.file.write_text("")


def test_lost_follower_quorum_and_files(e):
    e.follower.stop()
    e.expect(e.traffic, ServerDown=[e.follower], FollowerMissing=[e.leader])
    e.leader.stop()
    e.expect(None, ServerDown=[e.follower, e.leader], NoLeader=[e.other])
    fetch(e.other.admin_port, "/livez")
    for file in [*e.follower.dir.glob("datalog/version-2/log.*"), *e.follower.dir.glob("data/version-2/snapshot.*")]:
        file.write_bytes(b"corrupt" * 100)
    e.follower.start()
    e.expect(None, ServerDown=[e.leader], NoLeader=[e.follower, e.other], DataDamaged=[e.follower])
    e.leader.start()


def run_standalone(server):
    """Takes a write outside the ensemble, where Prometheus does not look."""
    config = server.dir / "zoo.cfg"
    original = config.read_text()
    config.write_text(re.sub(r"(?m)^(server\.|metricsProvider).*\n", "", original))
    server.start()
    eventually(lambda: Client(server.port)).create("/standalone", "data", ephemeral=True)
    server.stop()
    config.write_text(original)


def test_foreign_volume(e):
    e.follower.stop()
    volumes = [e.follower.dir / name / "version-2" for name in ("data", "datalog")]
    for volume in volumes:
        volume.rename(volume.with_name("own"))
    run_standalone(e.follower)
    e.follower.start()
    e.expect(e.traffic, ForeignHistory=e.servers, NoLeader=[e.follower], FollowerMissing=[e.leader])
    e.follower.stop()
    for volume in volumes:
        volume.rename(volume.with_name("foreign"))
        volume.with_name("own").rename(volume)
    e.follower.start()


def test_standalone_run(e):
    def diverge():
        e.follower.stop()
        run_standalone(e.follower)
        e.traffic()
        e.follower.start()
        eventually(lambda: fetch(e.follower.admin_port, "/readyz"))

    e.expect_once(diverge, Diverged=e.follower, DataReplaced=e.follower)


def test_digest_mismatch(e):
    # Snapshots come at random. One could hide the edited transaction from recovery, or make it the first of a new log.
    e.follower.configure("snapCount=100000")
    e.follower.restart()
    session = Client(e.follower.port)
    session.create("/edited", "data", ephemeral=True)
    session.close()

    e.follower.stop(signal.SIGTERM)
    log = max((e.follower.dir / "datalog/version-2").glob("log.*"))
    flip_last_digest(log)
    e.follower.start()
    e.expect(e.traffic, DigestMismatch=[e.follower])

    e.follower.stop()
    flip_last_digest(log)
    e.follower.configure("snapCount=20")
    e.follower.start()


def test_two_lost_volumes(e):
    def lose():
        # A tree that never had a user's node has nothing to lose.
        session = Client(e.leader.port)
        session.create("/at-risk", "data", ephemeral=True)
        session.close()
        for server in (e.follower, e.other):
            server.stop()
            for name in ("data", "datalog"):
                (server.dir / name / "version-2").rename(server.dir / name / "lost")
        e.follower.start()
        e.other.start()

    e.expect_once(lose, PossibleDataLoss=e.leader)


def test_every_alert_fired_and_is_documented(e):
    names = set(re.findall(r"- alert: (\w+)", RULES))
    assert e.fired == names, f"never fired: {names - e.fired}"
    documented = set(re.findall(r"`(Oxkeeper\w+)`", GUIDE))
    assert documented == names, f"monitoring.md and the rules differ in {documented ^ names}"
