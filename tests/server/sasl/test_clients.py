"""Unmodified clients log in, and create a znode whose `auth` ACL shows the ID that they got."""

import os

import pytest
from kazoo.client import KazooClient
from kazoo.security import CREATOR_ALL_ACL

from harness.checks import TIMEOUT, equal, wait
from harness.environment import ZOOKEEPER
from harness.launcher import QUICK_JVM

from .logins import DIGEST_MODULE, HERE, KERBEROS_MODULE, REQUIRED, USERS, output, start

pytestmark = pytest.mark.needs("kdc")

APP = "sasl:app/node1@EXAMPLE.COM"


@pytest.mark.needs("javac", "zookeeper")
def test_java_client(scope, kdc):
    digest = start(scope, USERS + ' user_zoë="pässword" user_иван="пароль"', REQUIRED)
    kerberos = start(scope, kdc.module(), REQUIRED)
    account, keytab = DIGEST_MODULE + ' username="{}" password="{}"', kdc.module("app", "app/node1")
    cases = [
        (digest, account.format("bob", "hunter-bob"), "sasl:bob"),
        (digest, account.format("zoë", "pässword"), "sasl:zoë"),
        (digest, account.format("иван", "пароль"), "sasl:иван"),
        (digest, account.format("bob", "wrong"), "refused"),
        (digest, keytab, "refused"),
        (kerberos, keytab, APP),
        (kerberos, f"{KERBEROS_MODULE} useTicketCache=true doNotPrompt=true", APP),
        (kerberos, account.format("bob", "hunter-bob"), "refused"),
    ]
    jaas = scope.dir / "client.conf"
    jaas.write_text("".join(f"Client{n} {{ {case[1]}; }};\n" for n, case in enumerate(cases)), encoding="utf-8")
    flags = [f"-Djava.security.auth.login.config={jaas}", f"-Djava.security.krb5.conf={os.environ['KRB5_CONFIG']}"]
    flags += ["-Dzookeeper.fips-mode=false", "-Dzookeeper.server.principal=zookeeper/localhost"]
    classpath, results = output(*ZOOKEEPER, "--classpath").strip(), scope.dir / "results"
    hosts = [f"127.0.0.1:{case[0].port}" for case in cases]
    output("java", *QUICK_JVM.split(), *flags, "-cp", classpath, HERE / "LogIn.java", results, *hosts)
    equal(results.read_text(encoding="utf-8").split(), [case[2] for case in cases])


def test_kazoo_client(scope, kdc):
    digest = start(scope, USERS)
    # kazoo names the service after the address that it connected to.
    kerberos = start(scope, kdc.module("numeric", "zookeeper/127.0.0.1"))
    bob = {"mechanism": "DIGEST-MD5", "username": "bob", "password": "hunter-bob"}

    def client(server, options):
        made = KazooClient(f"127.0.0.1:{server.port}", timeout=TIMEOUT, sasl_options=options)
        scope.callback(made.stop)
        return made

    for server, options, expected in (digest, bob, "sasl:bob"), (kerberos, {"mechanism": "GSSAPI"}, APP):
        accepted = client(server, options)
        accepted.start(TIMEOUT)
        (entry,), _ = accepted.get_acls(accepted.create("/kazoo", acl=CREATOR_ALL_ACL))
        equal(":".join(entry.id), expected)
        refused, states = client(server, bob | {"password": "wrong"}), []
        refused.add_listener(lambda _, refused=refused, states=states: states.append(refused.client_state))
        refused.start_async()
        wait("kazoo to give up", lambda states=states: "AUTH_FAILED" in states)


@pytest.mark.full
def test_c_client(scope, kdc):
    program = scope.dir / "log_in"
    output(HERE / "build-c-client", program)
    digest, kerberos = start(scope, USERS, REQUIRED), start(scope, kdc.module(), REQUIRED)
    (scope.dir / "password").write_text("hunter-bob")
    for server, arguments, expected in [
        (digest, "DIGEST-MD5 zk-sasl-md5 bob", "sasl:bob"),
        (digest, "DIGEST-MD5 zk-sasl-md5 eve", "refused"),
        (digest, "GSSAPI localhost app", "refused"),
        (kerberos, "GSSAPI localhost app", APP),
        (kerberos, "DIGEST-MD5 zk-sasl-md5 bob", "refused"),
    ]:
        equal(output(program, f"127.0.0.1:{server.port}", *arguments.split(), scope.dir / "password").strip(), expected)
