"""`oxkeeper trial` against ZooKeeper ensembles."""

import json
import os
import select
import signal
import socket
import subprocess
import termios
import time
from pathlib import Path

import pytest

from harness import wire
from harness.admin import digest
from harness.checks import TIMEOUT, wait
from harness.cluster import Cluster
from harness.environment import BINARY, OXKEEPER, run_binary
from harness.launcher import Process, Server, command, form_ensemble, start_all
from harness.ports import HOST
from harness.relay import in_background, listen, shut_down

from ..applications.rounds import await_progress, start_work, verify
from .quorum_auth.test_quorum_auth import STEPS, STORES, security_flags

pytestmark = pytest.mark.needs("zookeeper")
full = pytest.mark.full
STATUSES = {"go": 0, "no-go": 1, "not verified": 3}


class Trial(Process):
    def __init__(self, scope, config, *words, parent=None, prefix=()):
        super().__init__(scope, f"trial{len(scope.processes)}")
        argv = [*prefix, BINARY, "trial", "--dir", parent or self.dir, *words, config]
        self.start(["sh", "-c", 'exec "$@" >report', "sh", *argv])

    def expect(self, text="Following the leader"):
        wait(text, lambda: text in self.log.read_text() or self.process.poll() is not None)
        assert text in self.log.read_text()
        return self

    def output(self, status):
        actual = self.process.wait(TIMEOUT)
        text = (self.dir / "report").read_text()
        print(text)
        assert actual == status
        assert not list(self.dir.glob("oxkeeper-trial-*"))
        return text

    def report(self, verdict):
        report = json.loads(self.output(STATUSES[verdict]))
        assert (report["verdict"], report["go"]) == (verdict, verdict == "go")
        return report

    def interrupt(self, how=signal.SIGINT):
        self.process.send_signal(how)
        return self

    def refused(self, text):
        assert self.expect(text).output(2) == ""


class Proxy:
    """Passes what the leader sends through `change`. `config` reaches the leader only this way."""

    def __init__(self, scope, leader):
        self.change = lambda data: data
        self.sockets = []
        self.is_open = True
        self.quorum_port = leader.quorum_port

        scope.callback(self.cut)
        port = listen(scope, self.serve)
        self.config = scope.dir / "proxied.cfg"
        self.config.write_text(leader.config.read_text().replace(f":{leader.quorum_port}:", f":{port}:"))

    def serve(self, trial):
        if not self.is_open:
            trial.close()
            return

        leader = socket.create_connection((HOST, self.quorum_port))
        self.sockets += [trial, leader]
        in_background(self.copy, trial, leader, False)
        self.copy(leader, trial, True)

    def copy(self, source, target, is_from_leader):
        while data := source.recv(4096):
            target.sendall(self.change(data) if is_from_leader else data)
        shut_down(target)

    def cut(self):
        self.is_open = False
        for each in self.sockets:
            with each:
                shut_down(each)


def zookeeper(scope, *settings, version="3.9.6", flags=(), voters=2, host=HOST):
    """Returns the servers, with the leader first."""
    servers = Cluster(scope, command(version)).configure("o" * voters, *settings).servers
    form_ensemble(servers, host)
    for server in servers:
        server.variables["SERVER_JVMFLAGS"] += " " + " ".join(flags)
    start_all(servers)
    return sorted(servers, key=lambda server: not server.leads())


def write(server, path):
    """Makes 24 transactions that change nodes, and one that fails."""
    client = server.client()
    client.create(path)
    client.pipeline([wire.set_data(path, b"x" * 5000)] * 20)
    client.call(wire.multi(wire.MULTI, [wire.create(f"{path}/a"), wire.delete(f"{path}/a")]))
    assert client.one(wire.create(path)) != 0
    client.create(f"{path}/owner", ephemeral=True)
    client.close()


def messages(report, status):
    return "\n".join(finding["message"] for finding in report["findings"] if finding["status"] == status)


def test_verdicts(scope):
    leader, follower = zookeeper(scope, "syncLimit=60", "initLimit=60")
    before = leader.query("srvr").split("Zxid: ")[1]
    snapshots = leader.mntr("snap_count")
    text = Trial(scope, follower.config, "--for=1ms").output(3)
    assert text.endswith("Not tested: reads, watches, leading.\nNOT VERIFIED\n")
    assert leader.query("srvr").split("Zxid: ")[1] == before
    assert leader.mntr("snap_count") == snapshots + 1

    trial = Trial(scope, follower.config, "--json").expect()
    assert [path.stat().st_mode & 0o777 for path in trial.dir.glob("oxkeeper-trial-*")] == [0o700]
    write(leader, "/app")
    report = trial.interrupt().report("go")
    assert (report["writes_verified"], report["mismatches"], report["transactions_without_digest"]) == (24, 0, 0)
    assert report["largest_nodes"][0] == {"path": "/app", "bytes": 5000}
    assert report["busiest_paths"][0] == {"path": "/app", "writes": 24}
    assert report["sync_latency_ms"]["max"] > 0
    assert report["leader"] == f"server.{leader.myid} at {HOST}:{leader.quorum_port}"
    assert "ZooKeeper 3.9.6 is running" in messages(report, "ok")

    proxy = Proxy(scope, leader)
    trial = Trial(scope, proxy.config, "--json").expect()
    proxy.change = lambda data: data.replace(b"x" * 16, b"y" * 16)
    stat = leader.client().call(wire.set_data("/app", b"x" * 1000))
    report = trial.report("no-go")
    assert int(report["first_mismatch_zxid"], 16) == wire.stat(stat).mzxid


def test_an_oxkeeper_leader_verifies_nothing(scope):
    servers = start_all(Cluster(scope).configure("oo", "syncLimit=60", "initLimit=60").servers)
    trial = Trial(scope, servers[0].config, "--json").expect()
    write(servers[0], "/app")
    assert "a leader ran Oxkeeper" in messages(trial.interrupt().report("not verified"), "unknown")


def test_a_second_interrupt_deletes_the_copy(scope):
    servers = start_all(Cluster(scope).configure("oo", "syncLimit=600", "initLimit=600").servers)
    trial = Trial(scope, servers[0].config).expect()

    # Without a response from the leader, the trial cannot finish by itself.
    for server in servers:
        server.freeze()
    assert trial.interrupt().expect("Stopping").interrupt().output(130) == ""


def test_the_two_signals_of_timeout_are_one_interrupt(scope):
    servers = start_all(Cluster(scope).configure("oo", "syncLimit=600", "initLimit=600").servers)
    trial = Trial(scope, servers[0].config, "--json").expect()

    # A frozen process gets both at once. They differ, because the kernel would merge equal ones.
    trial.freeze()
    trial.interrupt(signal.SIGTERM).interrupt(signal.SIGINT).interrupt(signal.SIGCONT)
    trial.report("not verified")


def test_a_blocked_terminal_does_not_keep_the_trial_connected(scope):
    *_, leader = Cluster(scope).configure("oo", "syncLimit=600", "initLimit=600").start()
    screen, terminal = os.openpty()
    scope.callback(os.close, screen)
    scope.callback(os.close, terminal)
    on_terminal = ["sh", "-c", 'TERM=xterm exec "$@" 2>"$0"', os.ttyname(terminal)]
    trial = Trial(scope, leader.config, "--json", "--for=3s", prefix=on_terminal)

    shown = b""
    while b"Following the leader" not in shown:
        assert select.select([screen], [], [], TIMEOUT)[0], shown
        shown += os.read(screen, 4096)

    # As Ctrl-S and Ctrl-Q do.
    termios.tcflow(terminal, termios.TCOOFF)
    wait("the trial to end on time", lambda: leader.mntr("learners") == 1)
    termios.tcflow(terminal, termios.TCOON)
    trial.report("not verified")


def test_credentials_without_a_plain_port(scope):
    servers = Cluster(scope).configure("oo", "syncLimit=60", "initLimit=60").servers
    stores = [f"ssl.keyStore.location={STORES}/member.pem", f"ssl.trustStore.location={STORES}/ca.pem"]
    for server in servers:
        server.configure(f"secureClientPort={server.secure_port}", f"secureClientPortAddress={HOST}", *stores)
    start_all(servers)

    lines = servers[0].config.read_text().splitlines()
    config = scope.dir / "secure.cfg"
    config.write_text("".join(f"{line}\n" for line in lines if not line.startswith("clientPort")))
    certificate = [f"-Dzookeeper.{line}" for line in stores]
    Trial(scope, config, "--json", "--for=1ms", *certificate).report("not verified")

    # TLS is not implied while another member lists a plain port.
    other = servers[1]
    config.write_text(config.read_text().replace(other.member(), f"{other.member()};{HOST}:{other.port}"))
    Trial(scope, config, "--json", "--for=1ms").report("not verified")


def only_child(pid):
    return int(Path(f"/proc/{pid}/task/{pid}/children").read_text())


@pytest.mark.needs("root")
def test_process_1(scope):
    servers = start_all(Cluster(scope).configure("oo").servers)
    container = ["unshare", "--pid", "--kill-child", "--mount-proc"]

    trial = Trial(scope, servers[0].config, "--json", prefix=container).expect()
    os.kill(only_child(trial.process.pid), signal.SIGTERM)
    trial.report("not verified")

    trial = Trial(scope, servers[0].config, prefix=container).expect()
    os.kill(only_child(only_child(trial.process.pid)), signal.SIGSTOP)
    assert trial.process.wait(TIMEOUT) == 128 + signal.SIGKILL


@pytest.mark.parametrize("program", [OXKEEPER, pytest.param(command("3.9.6"), marks=full)], ids=["oxkeeper", "zookeeper"])
def test_a_leader_of_another_ensemble_is_refused(scope, program):
    def deploy(size):
        lines = ["admin.enableServer=false", "syncLimit=60", "initLimit=60"]
        servers = [Server(scope, *lines, program=program, myid=n + 1) for n in range(size)]
        form_ensemble(servers)
        return servers

    def back_up(config):
        return run_binary("backup", "--timeout=10s", config, scope.dir / "archive")

    others = deploy(2)
    start_all(others)
    foreign = max(others, key=lambda server: server.leads())

    # On this host, the first member's wildcard address leads to the other ensemble.
    first, *rest = deploy(3)
    first.configure(f"server.1=0.0.0.0:{foreign.quorum_port}:{foreign.election_port}")
    trial = Trial(scope, first.config).expect("it leads another ensemble")
    trial.interrupt().refused("put the real host of server.1")

    result = back_up(first.config)
    assert result.returncode == 1 and "it leads another ensemble" in result.stderr
    assert not list((scope.dir / "archive").rglob("snapshot.*"))

    start_all(rest)
    leader = max(rest, key=lambda server: server.leads())
    result = back_up(first.config)
    assert result.returncode == 0
    assert result.stderr.rpartition("The leader is ")[2].startswith(f"server.{leader.myid} at {HOST}:{leader.quorum_port}")

    # A wildcard that does lead to the configured member is followed.
    leader.configure(leader.member("0.0.0.0"))
    assert back_up(leader.config).returncode == 0


@full
def test_the_trial_and_the_check_share_their_findings(scope):
    provider = "authProvider.1=org.apache.zookeeper.server.auth.SASLAuthenticationProvider"
    leader, _ = zookeeper(scope, provider, version="3.8.0", flags=["-Dzookeeper.superUser=admin"])
    leader.client().call(wire.create("/brokers", acl=wire.acl((31, "sasl", "kafka"))))

    trial = Trial(scope, leader.config, "--json", "--for=1ms").report("no-go")
    checked = run_binary("check", "--json", leader.config)
    for report in trial, json.loads(checked.stdout):
        assert "names no JAAS file" in messages(report, "warn")
        assert "lacks: zookeeper.superUser" in messages(report, "fail")
        assert "unlike in ZooKeeper 3.8.0" in messages(report, "warn")
        assert "incidentCommands=false" in messages(report, "warn")


def test_bad_input(scope):
    server = Cluster(scope).configure("oo").servers[0]
    Trial(scope, scope.dir / "missing.cfg").refused("no such file")
    Trial(scope, server.config, parent=scope.dir / "missing").refused("--dir")
    Trial(scope, server.config, parent=server.data).refused("the server's data directory")
    Trial(scope, server.config, "--auth-file=missing").refused("--auth-file missing: no such file")
    Trial(scope, server.config).expect("one snapshot").interrupt().refused("no leader accepted the trial")

    server.config.write_text(f"dataDir={server.data}\nclientPort={server.port}\n")
    Trial(scope, server.config).refused("standalone")


@full
@pytest.mark.parametrize("version", ["3.8.0", "3.9.5", "3.9.6", "3.9.7", "3.10.0"])
def test_leader_crash(scope, version):
    leader, *followers = zookeeper(scope, version=version, voters=3)
    trial = Trial(scope, leader.config, "--json").expect()
    write(leader, "/before")

    leader.stop()
    trial.expect("elections: 1")
    followers[0].wait()
    write(followers[0], "/after")

    report = trial.interrupt().report("go")
    assert (report["writes_verified"], report["elections_survived"]) == (48, 1)


@full
@pytest.mark.parametrize(
    ("mechanism", "settings"),
    [
        pytest.param("digest", ["sslQuorum=true"], id="tls"),
        pytest.param("digest", STEPS, id="sasl"),
        pytest.param("kerberos", ["sslQuorum=true", *STEPS], id="tls-kerberos", marks=pytest.mark.needs("kdc")),
    ],
)
def test_quorum_authentication(scope, mechanism, settings):
    flags = security_flags(scope, mechanism)
    leader, _ = zookeeper(
        scope, "quorum.auth.kerberos.servicePrincipal=zookeeper/localhost", *settings, flags=flags, host="localhost"
    )
    trial = Trial(scope, leader.config, "--json", *flags).expect()
    write(leader, "/app")
    assert trial.interrupt().report("go")["writes_verified"] == 24


@full
@pytest.mark.needs("javac", "mvn")
def test_kafka(scope):
    servers = zookeeper(scope, voters=3)
    trial = Trial(scope, servers[0].config).expect()
    kafka = start_work(scope, "Kafka", servers)
    await_progress(kafka, "the start")

    servers[0].stop()
    trial.expect("elections: 1")
    await_progress(kafka, "the leader's crash")
    verify(kafka)
    assert "/brokers" in trial.interrupt().output(0)


@full
def test_no_digests(scope):
    leader, _ = zookeeper(scope, flags=["-Dzookeeper.digest.enabled=false"])
    trial = Trial(scope, leader.config, "--json").expect()
    write(leader, "/app")
    assert "digest.enabled" in messages(trial.interrupt(signal.SIGTSTP).report("not verified"), "unknown")


@full
def test_properties_that_only_the_servers_have(scope):
    leader, _ = zookeeper(scope, flags=["-Djute.maxbuffer=4000000", "-Dzookeeper.extendedTypesEnabled=true"])
    client = leader.client()
    client.pipeline(wire.create(f"/large{n}", b"x" * 2_000_000) for n in range(9))
    trial = Trial(scope, leader.config, "--json", "-Dzookeeper.memoryLimitInMb=32").expect()
    persistent_with_ttl = 5
    client.call((wire.CREATE_TTL, wire.jute("/ttl", "", wire.OPEN_ACL, persistent_with_ttl, 0, 600_000)))

    failures = messages(trial.interrupt().report("no-go"), "fail")
    assert all(key in failures for key in ("jute.maxbuffer", "extendedTypesEnabled", "memoryLimitInMb"))

    # Now the TTL node is older than the trial, and no node shows how large the write was.
    trial = Trial(scope, leader.config, "--json").expect()
    client.call(wire.multi(wire.MULTI, [wire.set_data("/ttl", b"x" * 100_000)] * 15))
    failures = messages(trial.interrupt().report("no-go"), "fail")
    assert "wrote at least 1500315 bytes" in failures
    assert "TTL nodes" in failures

    trial = Trial(scope, leader.config, "--json").expect()
    client.call(wire.set_data("/ttl", b"x" * 3_000_000))
    assert "the trial cannot log" in messages(trial.report("no-go"), "fail")

    checked = run_binary("check", "-Djute.maxbuffer=4000000", leader.config)
    assert "TTL nodes, which a start would delete" in checked.stdout


@full
@pytest.mark.parametrize("inherited", [signal.SIG_DFL, signal.SIG_IGN], ids=["terminal", "nohup"])
def test_hangup(scope, inherited):
    leader, _ = zookeeper(scope)
    scope.callback(signal.signal, signal.SIGHUP, signal.signal(signal.SIGHUP, inherited))
    trial = Trial(scope, leader.config, "--json").expect().interrupt(signal.SIGHUP)

    if inherited == signal.SIG_IGN:
        trial.expect("lag:").interrupt()
    trial.report("not verified")


@full
def test_credentials(scope):
    leader, _ = zookeeper(scope)
    leader.client().protect_root((31, "digest", digest("admin")))
    Trial(scope, leader.config).refused("the trial needs an administrator's credentials")

    auth = scope.dir / "admin.auth"
    auth.write_text("admin:wrong")
    Trial(scope, leader.config, "--auth-file", auth).refused("Check the user and password")

    # The trial's own session does not count as traffic.
    auth.write_text("admin:secret")
    report = Trial(scope, leader.config, "--json", "--for=1ms", "--auth-file", auth).report("not verified")
    assert report["transactions_verified"] > 0

    # A pipe can be read only once.
    argv = [BINARY, "trial", "--for=1ms", "--auth-file=/dev/stdin", "--dir", scope.dir, leader.config]
    piped = subprocess.run(argv, input=b"admin:secret", timeout=TIMEOUT, check=False)
    assert piped.returncode == STATUSES["not verified"]


@full
def test_old_files_are_purged(scope):
    leader, _ = zookeeper(scope, "commitLogCount=10", "syncLimit=60")
    trial = Trial(scope, leader.config, "--json").expect()
    wait("a snapshot", lambda: list(trial.dir.glob("*/version-2/snapshot.*")))
    [first] = trial.dir.glob("*/version-2/snapshot.*")

    client = leader.client()
    client.create("/app")
    wait("a purge", lambda: client.call(wire.set_data("/app", b"x" * 1_000_000)) and not first.exists())
    trial.interrupt().report("go")


@full
def test_a_second_snapshot_is_declined(scope):
    leader, _ = zookeeper(scope, flags=["-Dzookeeper.forceSnapshotSync=true"])
    proxy = Proxy(scope, leader)
    trial = Trial(scope, proxy.config, "--json").expect()
    write(leader, "/app")

    proxy.cut()
    proxy.is_open = True
    assert "second snapshot" in messages(trial.report("not verified"), "unknown")


@full
def test_a_slow_trial_disconnects(scope):
    leader, _ = zookeeper(scope, "syncLimit=60")
    proxy = Proxy(scope, leader)
    proxy.config.write_text(proxy.config.read_text().replace("syncLimit=60", "syncLimit=5"))
    trial = Trial(scope, proxy.config, "--json").expect("lag:")

    proxy.change = lambda data: time.sleep(0.2) or data
    leader.client().pipeline(wire.create(f"/{n}", b"x" * 10_000) for n in range(500))
    assert "fell behind" in messages(trial.report("no-go"), "fail")


@full
def test_a_pause_of_the_leader_is_not_the_trials_fault(scope):
    leader, _ = zookeeper(scope, "syncLimit=600")
    proxy = Proxy(scope, leader)
    proxy.config.write_text(proxy.config.read_text().replace("syncLimit=600", "syncLimit=5"))
    trial = Trial(scope, proxy.config, "--json").expect("lag:")

    # The write arrives later than the limit of 10 s allows, unless the longer pause is left out.
    pauses = [4, 7]

    def delay(data):
        if pauses and b"xxxx" in data:
            time.sleep(pauses.pop())
        return data

    proxy.change = delay
    write(leader, "/app")
    assert trial.interrupt().report("go")["writes_verified"] == 24
    assert not pauses


@full
def test_the_acl_scheme_of_a_deleted_node_counts(scope):
    leader, _ = zookeeper(scope, "authProvider.1=org.apache.zookeeper.server.auth.KeyAuthenticationProvider")
    trial = Trial(scope, leader.config, "--json").expect()
    client = leader.client()
    client.call(wire.create("/lock", acl=wire.acl((31, "key", "5"))))
    client.call(wire.delete("/lock"))

    assert "/lock use the scheme key" in messages(trial.interrupt().report("no-go"), "fail")


@full
def test_a_frozen_trial_is_killed(scope):
    leader, _ = zookeeper(scope)
    trial = Trial(scope, leader.config).expect()
    trial.freeze()
    write(leader, "/app")

    assert trial.process.wait(TIMEOUT) == -signal.SIGKILL
    wait("the leader to drop the trial", lambda: leader.mntr("learners") == 1)
