"""Who may run the protected commands, and what a failed login reveals."""

import json
import ssl
import subprocess

from harness.admin import ROOT, Server, digest, ensemble
from harness.certificates import NOT_A_CA, certificate, stores
from harness.checks import equal, wait
from harness.environment import OXKEEPER
from harness.launcher import start_all
from harness.ports import HOST, free_port

IP = {"Authorization": "ip"}
NO_BACKUPS = "admin.snapshot.enabled=false\nadmin.restore.enabled=false"


def with_sasl_user(scope, *lines):
    jaas = scope.dir / "jaas.conf"
    jaas.write_text('Server { org.apache.zookeeper.server.auth.DigestLoginModule required user_app="hunter2"; };')
    program = [*OXKEEPER, f"-Djava.security.auth.login.config={jaas}"]
    provider = "authProvider.1=org.apache.zookeeper.server.auth.SASLAuthenticationProvider"
    return Server(scope, provider, *lines, program=program).start().ready()


def shed(server, headers):
    return server.command("shed", headers, "POST", '{"percentage": 0}')


def move(server, headers):
    return server.command("move_leader?id=1", headers, "POST")


def audited(server, count):
    def records():
        lines = (server.dir / "zookeeper_audit.log").read_text().split("\n")[:-1]
        return [line.partition(": ")[2].replace("\t", " ") for line in lines if "serverStart" not in line]

    wait("the audit records", lambda: len(records()) >= count)
    return records()


def test_certificates_need_the_client_ports_trust(scope):
    def issue(name, ca, address=HOST):
        certificate(scope, name, f"IP:{address}", options=f"-subj /CN=admin -CA {ca}.crt -CAkey {ca}.key {NOT_A_CA}")

    for ca in "clients", "peers":
        certificate(scope, ca)
    issue("valid", "clients")
    issue("revoked", "clients")
    issue("foreign", "peers")
    issue("elsewhere", "clients", "192.0.2.1")

    script = """
        cat clients.crt peers.crt >quorum.pem; cp clients.crt clients.pem
        touch index; printf '[ca]\\ndatabase=index' >ca.cnf
        ca='openssl ca -config ca.cnf -name ca -md sha256 -cert clients.pem -keyfile clients.key'
        $ca -revoke revoked.pem; $ca -gencrl -crldays 2 >clients.crl
    """
    subprocess.run(["bash", "-ec", script], cwd=scope.dir, check=True, capture_output=True)
    pem = certificate(scope, "server")
    lines = [
        "admin.forceHttps=true\nadmin.needClientAuth=true\nadmin.console.enabled=true\nadmin.console.requireLogin=true",
        f"ssl.quorum.keyStore.location={pem}\nssl.quorum.trustStore.location={scope.dir}/quorum.pem",
        f"ssl.keyStore.location={pem}\nssl.trustStore.location={scope.dir}/clients.pem",
        f"ssl.crl=true\nssl.crl.location={scope.dir}/clients.crl\nssl.clientHostnameVerification=true",
    ]
    for clients in [
        f"secureClientPort={free_port()}\nsecureClientPortAddress={HOST}",
        "authProvider.1=org.apache.zookeeper.server.auth.X509AuthenticationProvider",
    ]:
        server = Server(scope, *lines, clients).start()
        server.logs("ZooKeeper audit is disabled.")
        for name, status in [("revoked", 401), ("foreign", 401), ("elsewhere", 401), ("valid", 200)]:
            server.tls = ssl.create_default_context(cafile=pem)
            server.tls.load_cert_chain(scope.dir / f"{name}.pem")
            server.command("snapshot", {"Authorization": "x509"}).expect(status)
            server.request("/ui/api/node?path=/").expect(status)
        equal(server.metric("auth_failed_count"), 3)
        server.stop()


def test_a_quorum_certificate_alone_is_no_identity(scope):
    pem = certificate(scope, "member")
    provider = "authProvider.1=org.apache.zookeeper.server.auth.X509AuthenticationProvider"
    server = Server(scope, stores(pem), provider, "admin.forceHttps=true", "admin.needClientAuth=true")
    server.tls = ssl.create_default_context(cafile=pem)
    server.tls.load_cert_chain(pem)
    server.start().ready().command("snapshot", {"Authorization": "x509"}).expect(401)
    server.logs("ssl.trustStore.location")


def test_an_unsynchronised_member_authorises_nothing(scope):
    first, second, third = ensemble(scope, 3)
    start_all([first, second])
    snapshot = first.snapshot()
    for server in (first, second):
        server.stop()
    # One member is empty, and the other cannot know whether its ACL is current.
    for server in (third, first):
        server.start().logs("Started AdminServer")
        for response in (server.restore(snapshot), shed(server, ROOT), move(server, ROOT)):
            response.expect(503, "until it has synchronised")
        server.stop()


def test_password_guesses_are_logged_counted_and_limited(scope):
    server = with_sasl_user(scope, "admin.console.enabled=true")
    server.client().protect_root((31, "digest", digest("root")), (31, "ip", HOST))
    right, wrong = (server.command("snapshot", {"Authorization": f"sasl app:{word}"}) for word in ("hunter2", "guess"))
    equal((right.status, right.body), (wrong.expect(401).status, wrong.body))
    server.logs(f'snapshot login as "app" from {HOST} failed: unknown user or wrong password')
    for _ in range(4):
        server.command("snapshot", {"Authorization": "digest hunter2"}).expect(403)
        server.request("/ui/api/login", {}, "POST", json.dumps({"user": "app", "password": "guess"})).expect(401)
    equal(server.metric("auth_failed_count"), 10)
    server.command("snapshot", ROOT).expect(429, "too many failed logins")
    server.command("snapshot", IP).expect(200)
    assert "hunter2" not in (server.dir / "log").read_text()


def test_without_backups_an_open_acl_is_not_enough(scope):
    server = with_sasl_user(scope, NO_BACKUPS, f"DigestAuthenticationProvider.superDigest={digest('super')}")
    for headers in (IP, ROOT):
        shed(server, headers).expect(403, "an open ACL is not enough")
        move(server, headers).expect(403, "an open ACL is not enough")
    for header in ("digest super:secret", "sasl app:hunter2"):
        shed(server, {"Authorization": header}).expect(200)
        move(server, {"Authorization": header}).expect(400, "standalone")
    server.command("snapshot", {"Authorization": "sasl app:guess"}).expect(503, "disabled")
    server.client().protect_root((31, "digest", digest("root")), (31, "ip", HOST))
    for headers in (IP, ROOT):
        shed(server, headers).expect(200)
    shed(Server(scope, NO_BACKUPS, "skipACL=yes").start().ready(), IP).expect(403)


def test_switches_and_audit(scope):
    server = Server(scope, "audit.enable=true", "admin.moveLeader.enabled=false").start().ready()
    server.logs("ZooKeeper audit is enabled.")
    move(server, IP).expect(503, "admin.moveLeader.enabled=false")
    shed(server, {}).expect(401)
    shed(server, ROOT).expect(200)
    expected = [
        f"user={HOST} ip={HOST} operation=moveLeader target=1 result=failure",
        f"user={HOST} ip={HOST} operation=shedConnections result=failure",
        f"user={HOST},root ip={HOST} operation=shedConnections percentage=0 result=success",
    ]
    equal(audited(server, 3), expected)
    server = Server(scope, "admin.shed.enabled=false").start().ready()
    shed(server, IP).expect(503, "admin.shed.enabled=false")
    move(server, IP).expect(400, "standalone")
