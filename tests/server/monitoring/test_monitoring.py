"""scenarios.py BINARY: checks the dashboard and the alert rules against a real ensemble with real faults.

Each fault lasts until exactly the expected alerts fire, and each recovery until all are silent, so a slow machine only takes longer.
"""

import json
import math
import os
import re
import resource
import signal
import subprocess
import sys
import uuid
from contextlib import contextmanager
from pathlib import Path

from harness import (
    GUIDE,
    REPO,
    RULES,
    Exporter,
    Prometheus,
    Server,
    Session,
    eventually,
    fetch,
    launcher,
)


class Ensemble:
    def __init__(self, servers, prometheus):
        self.servers, self.prometheus, self.fired = servers, prometheus, set()

    def traffic(self):
        session, path = Session(self.leader), f"/zookeeper/{uuid.uuid4()}".encode()
        session.create_ephemeral(path)
        session.get(path)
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


def dashboard_queries_return_numbers(e):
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


def zookeeper_dashboard_names_have_series(e):
    names = re.sub("#.*", "", Path(__file__).with_name("zookeeper-names").read_text()).split()

    def check():
        missing = [name for name in names if not e.prometheus.query(name)]
        assert not missing, f"no data: {missing}"

    eventually(check)


def paused_follower(e):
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


def slow_disk(e):
    with faulty_disk(e.leader, "delay_enter=300ms"):
        e.expect(e.traffic, SlowDisk=[e.leader])


def hung_disk(e):
    with faulty_disk(e.follower, "delay_enter=600s"):
        e.expect(e.traffic, SlowDisk=[e.follower], FollowerLagging=[e.leader])


def vanishing_clients(e):
    def vanish():
        for _ in range(20):
            Session(e.follower, timeout_ms=1000).abandon()

    e.expect(vanish, MassSessionExpiry=[e.leader])


def full_log_disk(e):
    with faulty_disk(e.follower, "error=ENOSPC", thread="disk", calls="fallocate"):
        e.expect(e.traffic, DiskFull=[e.follower], SlowDisk=[e.follower], FollowerLagging=[e.leader])


def full_snapshot_disk(e):
    with faulty_disk(e.follower, "error=ENOSPC", thread="snapshot"):
        e.expect(e.traffic, SnapshotsFailing=[e.follower])


def growing_tree(e):
    session = Session(e.leader)
    for number in range(32):
        session.create_ephemeral(b"/large-%d" % number, bytes(500_000))
    e.expect(e.traffic, MemoryLow=e.servers)
    session.close()


def leaked_connections(e):
    pid = e.follower.process.pid
    # The alert must fire while the server still accepts clients.
    sessions = [Session(e.follower) for _ in range(580 - len(os.listdir(f"/proc/{pid}/fd")))]
    e.expect(e.traffic, DescriptorsLow=[e.follower])
    for session in [Session(e.follower), *sessions]:
        session.close()


def expiring_certificate(e):
    e.follower.issue_certificate(days=13)
    e.expect(e.traffic, CertificateExpiring=[e.follower])
    e.follower.issue_certificate(days=15)


def stopped_backup(e):
    exporter = e.prometheus.exporter
    backup = ["backup", "--timeout=60s", "--metrics-file", exporter.file, e.leader.dir / "zoo.cfg", exporter.dir / "archive"]
    subprocess.run([e.leader.program[0], *backup], check=True, capture_output=True)
    e.expect(e.traffic, BackupLagging=[exporter])
    exporter.file.write_text("")


def lost_follower_quorum_and_files(e):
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
    eventually(lambda: Session(server)).create_ephemeral(b"/standalone")
    server.stop()
    config.write_text(original)


def foreign_volume(e):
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


def standalone_run(e):
    def diverge():
        e.follower.stop()
        run_standalone(e.follower)
        e.traffic()
        e.follower.start()
        eventually(lambda: fetch(e.follower.admin_port, "/readyz"))

    e.expect_once(diverge, Diverged=e.follower, DataReplaced=e.follower)


def two_lost_volumes(e):
    def lose():
        # A tree that never had a user's node has nothing to lose.
        session = Session(e.leader)
        session.create_ephemeral(b"/at-risk")
        session.close()
        for server in (e.follower, e.other):
            server.stop()
            for name in ("data", "datalog"):
                (server.dir / name / "version-2").rename(server.dir / name / "lost")
        e.follower.start()
        e.other.start()

    e.expect_once(lose, PossibleDataLoss=e.leader)


def every_alert_fired_and_is_documented(e):
    names = set(re.findall(r"- alert: (\w+)", RULES))
    assert e.fired == names, f"never fired: {names - e.fired}"
    documented = set(re.findall(r"`(Oxkeeper\w+)`", GUIDE))
    assert documented == names, f"monitoring.md and the rules differ in {documented ^ names}"


SCENARIOS = [
    dashboard_queries_return_numbers,
    zookeeper_dashboard_names_have_series,
    paused_follower,
    slow_disk,
    hung_disk,
    vanishing_clients,
    full_log_disk,
    full_snapshot_disk,
    growing_tree,
    leaked_connections,
    expiring_certificate,
    stopped_backup,
    foreign_volume,
    standalone_run,
    lost_follower_quorum_and_files,
    two_lost_volumes,
    every_alert_fired_and_is_documented,
]


def main(binary):
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    # The servers inherit it.
    resource.setrlimit(resource.RLIMIT_NOFILE, (1024, 1024))
    # In memory, because a host with a slow disk would rightly alert.
    with launcher.Scope("monitoring", parent="/dev/shm") as scope:
        servers = [Server(scope, binary, myid) for myid in (1, 2, 3)]
        prometheus = Prometheus(scope, servers, Exporter(scope))
        for server in servers:
            server.configure(*(peer.member() for peer in servers))
        for process in scope.processes:
            process.start()
        ensemble, name = Ensemble(servers, prometheus), "start"
        try:
            eventually(ensemble.check_healthy)
            for scenario in SCENARIOS:
                name = scenario.__name__.replace("_", " ")
                scenario(ensemble)
                eventually(ensemble.check_healthy)
                print(f"ok monitoring: {name}")
        except (AssertionError, OSError) as error:
            scope.print_logs()
            print(f"FAIL monitoring: {name}: {error}")
            sys.exit(1)


if __name__ == "__main__":
    main(Path(sys.argv[1]).resolve())
