"""`check` finds ZooKeeper's settings without its process or its file, or says that it cannot."""

from pathlib import Path

import pytest

from harness.admin import digest
from harness.builds import zookeeper_classpath
from harness.checks import wait
from harness.environment import BINARY, run_binary
from harness.launcher import QUICK_JVM
from harness.wire import Client

from . import clients as use
from .deployments import NETTY, Deployment, stores
from .servers import deploy, write_credentials

pytestmark = pytest.mark.needs("zookeeper", "openssl")

SUPER = f"-Dzookeeper.DigestAuthenticationProvider.superDigest={digest('super')}"


def zookeeper(scope, settings="", release="3.9.6", **options):
    return deploy(scope, Deployment("test", "", release, f"admin.enableServer=false {settings}", **options))


def test_an_embedded_server_is_judged_by_its_behaviour(scope):
    [server] = zookeeper(scope)
    use.DIGEST.prepare(server)
    server.shut_down()

    classpath = zookeeper_classpath()
    hbase = ["maxSessionTimeout=90000", "maxClientCnxns=300", "skipACL=yes"]
    source = Path(__file__).with_name("Embedded.java")
    server.start(["java", *QUICK_JVM.split(), "-cp", classpath, source, *server.config.read_text().split(), *hbase]).wait()

    verdict = server.check("--accept=flags,limits")
    assert "set maxSessionTimeout=90000" in verdict.failures and "set skipACL=yes" in verdict.failures

    server.configure("maxSessionTimeout=90000", "skipACL=yes")
    assert server.check().gaps == ["flags", "limits"]
    assert server.check("--accept=flags,limits").go


def test_conf_shows_the_limits_of_a_server_with_another_file(scope):
    [server] = zookeeper(scope, "4lw.commands.whitelist=conf maxClientCnxns=0")
    server.configure("maxClientCnxns=60")
    assert "set maxClientCnxns=0" in server.check().failures


def test_the_verdict_is_for_the_flags_that_the_script_passes(scope):
    [server] = zookeeper(scope, flags=SUPER, variable=None)
    use.DIGEST.prepare(server)
    assert "superDigest" in server.check().failures
    assert server.check(SUPER).gaps == ["next-start"]

    (server.dir / "zookeeper-env.sh").write_text(f"SERVER_JVMFLAGS={SUPER}old\n")
    assert "another super user" in server.check().failures

    (server.dir / "zookeeper-env.sh").write_text(f"echo noise\nSERVER_JVMFLAGS={SUPER}\n")
    assert server.check().go

    server.shut_down()
    (server.dir / "zkServer.sh").symlink_to(BINARY)
    server.variables = {"ZOO_LOG_DIR": str(server.dir)}
    server.start([server.dir / "zkServer.sh", "--config", server.dir, "start-foreground"]).wait()
    assert use.SUPER_USER.outcome(server) == "ok"


@pytest.mark.full
def test_a_jaas_file_for_the_quorum_alone(scope):
    write_credentials(scope)
    peers = scope.dir / "peers.conf"
    peers.write_text((scope.dir / "jaas.conf").read_text().replace("Server {", "Unused {", 1))

    settings = " ".join(f"quorum.auth.{key}=true" for key in ("enableSasl", "learnerRequireSasl", "serverRequireSasl"))
    servers = zookeeper(scope, f"{settings} fips-mode=false", size=3, flags=f"-Djava.security.auth.login.config={peers}")
    assert servers[0].check().go

    peers.write_text(peers.read_text().replace('password="b"', 'password="c"'))
    assert "cannot log in to server.2" in servers[0].check().failures


@pytest.mark.full
@pytest.mark.parametrize("release", ["3.6.4", "3.9.7", "3.10.0"])
def test_the_admin_server_shows_the_flags(scope, release):
    [server] = zookeeper(scope, "admin.enableServer=true", release, flags=SUPER)
    assert server.check().go

    server.variable = None
    assert "superDigest" in server.check().failures
    assert "another super user" in server.check(f"{SUPER}old").failures


@pytest.mark.full
def test_a_leader_that_serves_no_clients(scope):
    servers = zookeeper(scope, size=3)
    for server in servers:
        server.shut_down()
        server.add_settings("leaderServes=no")
        server.start_zookeeper()

    for server in servers:
        wait("a GO", lambda server=server: server.check().go)


def test_a_stopped_zookeeper_is_not_verified(scope):
    [server] = zookeeper(scope)
    use.BASICS.prepare(server)
    server.shut_down()
    assert server.check().gaps == ["flags"]

    server.start_oxkeeper()
    assert server.serves()
    server.shut_down()
    assert server.check().go


@pytest.mark.full
def test_tls_ports_whose_clients_have_another_ca(scope):
    # The servers' certificate is `member`, and they trust only `named` on the client port.
    settings = f"{NETTY} secureClientPortAddress={{host}} secureClientPort={{secure_port}} {stores('ssl')}"
    servers = zookeeper(scope, settings, size=3)
    certificate = f"--tls-cert={scope.dir}/named.pem"

    def is_ready(server, *words):
        return run_binary("healthcheck", "--ready", "--config", server.config, *words).returncode == 0

    for server in servers:
        server.shut_down()
        server.lines = [line for line in server.lines if not line.startswith("clientPort")]
        server.add_settings("ssl.trustStore.location={shared}/named-trusted.pem")
        server.start_zookeeper()
    for server in servers:
        wait("ZooKeeper", lambda server=server: is_ready(server, certificate))

    for server in servers:
        assert "--tls-cert" in server.check().unknowns
        wait("a GO", lambda server=server: server.check(certificate).go)

        server.shut_down()
        server.start_oxkeeper()
        wait("Oxkeeper", lambda server=server: is_ready(server, certificate))
        assert not is_ready(server)

    assert all(server.check().go for server in servers)


@pytest.mark.full
def test_queries_leave_zookeepers_election_intact(scope):
    servers = zookeeper(scope, "standaloneEnabled=false", size=3)
    first, second, leader = sorted(servers, key=lambda server: server.leads())

    # Each ID is used again, and then gets the response to its previous query first.
    for _ in range(24):
        assert first.check().go
    second.shut_down()
    first.shut_down()
    wait("the end of the quorum", lambda: not leader.leads())
    for _ in range(8):
        assert f"server.{leader.myid}: running, but not in a quorum" in first.check().warnings

    first.start_zookeeper()
    assert first.serves() and leader.serves()
    Client(first.port, host=first.address).close()


@pytest.mark.full
def test_a_backup_of_3_4_without_a_snapshot_names_a_next_step(scope):
    [server] = zookeeper(scope, release="3.4.14")
    use.BASICS.prepare(server)

    result = run_binary("backup", "--timeout=1s", server.config, scope.dir / "archive")
    assert result.returncode != 0 and "copying its dataDir" in result.stderr
