"""SASL and TLS in ensembles of Oxkeeper and ZooKeeper 3.9.6, under load from the Java client."""

import contextlib
import pathlib
import select
import signal
import subprocess

import pytest

from harness.admin import Server
from harness.builds import zookeeper_classpath
from harness.checks import TIMEOUT, equal, wait
from harness.environment import KDC, OXKEEPER, ZOOKEEPER
from harness.launcher import QUICK_JVM, form_ensemble
from harness.ports import HOST

TESTS = pathlib.Path(__file__).resolve().parents[2]
STEPS = [f"quorum.auth.{key}=true" for key in ("enableSasl", "learnerRequireSasl", "serverRequireSasl")]
STORES = TESTS.parent / "crates/oxkeeper-tls/tests/stores"
JVM = QUICK_JVM.split()
PRINCIPALS = {
    "QuorumServer": "zookeeper/localhost",
    "QuorumLearner": "zookeeper/localhost",
    "Server": "zookeeper/localhost",
    "Client": "app",
    "Stranger": "zookeeper/elsewhere",
}
MECHANISMS = [pytest.param("kerberos", marks=pytest.mark.needs("kdc")), "digest"]


def security_flags(scope, mechanism):
    """The system properties of servers and clients alike."""
    properties = [f"java.security.auth.login.config={scope.dir}/jaas.conf", "java.net.preferIPv4Stack=true"]
    for prefix in ("zookeeper.ssl", "zookeeper.ssl.quorum"):
        properties += [f"{prefix}.keyStore.location={STORES}/member.pem", f"{prefix}.trustStore.location={STORES}/ca.pem"]
    if mechanism == "kerberos":
        realm = scope.dir / "kdc"
        scope.callback(subprocess.run, [KDC, "stop", realm], check=False)
        subprocess.run([KDC, "start", realm, "all=" + ",".join(set(PRINCIPALS.values()))], check=True)
        properties += [f"java.security.krb5.conf={realm}/krb5.conf", "zookeeper.kerberos.removeRealmFromPrincipal=true"]
        module = "com.sun.security.auth.module.Krb5LoginModule required useKeyTab=true storeKey=true"
        module += f' keyTab="{realm}/all.keytab" principal="NAME@EXAMPLE.COM"'
    else:
        properties.append("zookeeper.fips-mode=false")
        module = 'org.apache.zookeeper.server.auth.DigestLoginModule required user_app="pw" username="app" password="pw"'
    sections = [f"{section} {{ {module.replace('NAME', name)}; }};\n" for section, name in PRINCIPALS.items()]
    (scope.dir / "jaas.conf").write_text("".join(sections))
    return [f"-D{text}" for text in properties]


class Ensemble:
    def __init__(self, scope, mechanism, programs, *lines, host="localhost"):
        self.scope, self.flags, self.load = scope, security_flags(scope, mechanism), None
        common = [
            "admin.enableServer=false",
            "authProvider.1=org.apache.zookeeper.server.auth.SASLAuthenticationProvider",
            "sessionRequireClientSASLAuth=true",
            "serverCnxnFactory=org.apache.zookeeper.server.NettyServerCnxnFactory",
            "quorum.auth.kerberos.servicePrincipal=zookeeper/_HOST",
            f"secureClientPortAddress={HOST}",
        ]
        self.servers = [Server(scope, *common, *lines, program=p, myid=n) for n, p in enumerate(programs, 1)]
        form_ensemble(self.servers, host)
        for server in self.servers:
            server.configure(f"secureClientPort={server.secure_port}")
            self.start(server)
        self.leader()

    def start(self, server):
        server.start(SERVER_JVMFLAGS=" ".join(JVM + self.flags))

    def leader(self, without=None):
        """Waits until all other servers serve."""
        servers = [server for server in self.servers if server is not without]
        expected = ["follower"] * (len(servers) - 1) + ["leader"]
        wait("a leader", lambda: sorted(server.mode() or "" for server in servers) == expected)
        return next(server for server in servers if server.mode() == "leader")

    def restart(self, server, *lines, program=None):
        """Returns the leader that the server then follows."""
        server.stop(signal.SIGTERM)
        self.leader(without=server)
        server.program, server.lines = program or server.program, [*server.lines, *lines]
        self.start(server)
        leader = self.leader()
        self.progress()
        return leader

    def start_load(self):
        classpath = zookeeper_classpath()
        command = [
            *("java", *JVM, *self.flags, "-cp", classpath, "-Dzookeeper.log.level=off"),
            f"-Dlogback.configurationFile={TESTS}/reference/logback.xml",
            "-Dzookeeper.client.secure=true",
            "-Dzookeeper.clientCnxnSocket=org.apache.zookeeper.ClientCnxnSocketNetty",
            *(pathlib.Path(__file__).with_name("Load.java"), ",".join(f"localhost:{s.secure_port}" for s in self.servers), "app"),
        ]
        self.load = self.scope.enter_context(subprocess.Popen(command, 0, stdin=subprocess.PIPE, stdout=subprocess.PIPE))
        self.scope.callback(self.load.kill)
        self.progress()

    def expect(self, word):
        assert select.select([self.load.stdout], [], [], TIMEOUT)[0], "the clients are stuck"
        line = self.load.stdout.readline().decode().strip()
        assert line.startswith(word), line
        return line

    def progress(self):
        with contextlib.suppress(BrokenPipeError):
            self.load.stdin.write(b"\n")
        self.expect("progress")

    def verify(self):
        self.load.stdin.close()
        print(f"  {self.expect('kept')}")


@pytest.mark.full
@pytest.mark.needs("javac", "zookeeper")
@pytest.mark.parametrize("mechanism", MECHANISMS)
def test_migration(scope, mechanism):
    ensemble = Ensemble(scope, mechanism, [ZOOKEEPER] * 3, "sslQuorum=true", *STEPS)
    first, second, third = ensemble.servers
    ensemble.start_load()
    equal(ensemble.restart(first, program=OXKEEPER).program, ZOOKEEPER)
    if ensemble.restart(third, program=OXKEEPER) is second:
        equal(ensemble.restart(second).program, OXKEEPER)
    ensemble.restart(second, program=OXKEEPER)
    ensemble.verify()


@pytest.mark.full
@pytest.mark.needs("javac", "zookeeper")
@pytest.mark.parametrize("mechanism", MECHANISMS)
def test_enablement(scope, mechanism):
    """The lone server of its kind follows the other kind in every step, and has peers with both a lower and a higher ID."""
    ensemble = Ensemble(scope, mechanism, [OXKEEPER, ZOOKEEPER, OXKEEPER] if mechanism == "kerberos" else [ZOOKEEPER, OXKEEPER, ZOOKEEPER])
    ensemble.start_load()
    for step in STEPS:
        for server in ensemble.servers:
            ensemble.restart(server, step)
    ensemble.verify()


@pytest.mark.needs("kdc")
def test_authorisation(scope):
    """CVE-2023-44981. The members are listed by address, so their principals depend on canonical names."""
    ensemble = Ensemble(scope, "kerberos", [OXKEEPER] * 3, "kerberos.canonicalizeHostNames=true", *STEPS, host=HOST)
    first, _, third = ensemble.servers
    for section in ("Client", "Stranger"):
        third.stop()
        third.lines.append(f"quorum.auth.learner.saslLoginContext={section}")
        ensemble.start(third)
        first.logs(f'"{PRINCIPALS[section]}@EXAMPLE.COM" is not NAME/HOST@REALM')
        third.logs("the server rejected our credentials")
        ensemble.leader(without=third)
        equal(third.mode(), None)


@pytest.mark.needs("kdc")
def test_restore(scope):
    lines = ["admin.enableServer=true", "sessionRequireClientSASLAuth=false", "sslQuorum=true"]
    ensemble = Ensemble(scope, "kerberos", [OXKEEPER] * 3, *lines, *STEPS)
    first = ensemble.servers[0]
    first.client().create("/kept")
    snapshot = first.snapshot()
    first.client().create("/dropped")
    for server in ensemble.servers:
        server.restore(snapshot).expect(200)
    for server in ensemble.servers:
        server.logs("restored the uploaded snapshot")
    client = ensemble.leader().client()
    equal([client.exists("/kept"), client.exists("/dropped")], [True, False])
