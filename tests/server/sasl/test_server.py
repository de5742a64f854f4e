"""Oxkeeper's own guarantees: start-up errors, limits, keytab rotation and secrecy."""

import contextlib
import os
import re
import select
import shutil
import struct
import subprocess
import time

import pytest

from harness import wire
from harness.admin import Server, digest, ensemble
from harness.checks import TIMEOUT, equal, wait
from harness.environment import BINARY
from harness.ports import free_port

from .logins import (
    AUTH_FAILED,
    DIGEST_MODULE,
    KERBEROS_MODULE,
    NO_AUTH,
    REQUIRED,
    USERS,
    Session,
    launch,
    password,
    start,
    ticket,
)

pytestmark = pytest.mark.needs("kdc")


def test_broken_settings_stop_the_start(scope, kdc):
    for module, key, expected in [
        (f'{DIGEST_MODULE}\nuser_a="hunter', "", "jaas.conf line 3: a double quote is not closed"),
        (f"{DIGEST_MODULE}\n\nuser_a=my hunter", "", "jaas.conf line 4: expected ="),
        ('a.Custom required user_a="hunter"', "", "line 2, section Server: the login module a.Custom"),
        (USERS, "java.security.auth.login.config=gone", "cannot read the JAAS file gone"),
        (USERS, "sasl.serverconfig=Other", "no section Other (it has: Server)"),
        (USERS, "security.auth_to_local=RULE:", "invalid rule"),
        (USERS, "requireKerberosConfig=true\njava.security.krb5.conf=/dev/null", "no default_realm"),
        (f"{KERBEROS_MODULE} useTicketCache=true", "", "a server needs a keytab"),
        (kdc.module("gone"), "", "cannot read the keytab"),
        (kdc.module("app"), "", "cannot use zookeeper/localhost@EXAMPLE.COM"),
        (kdc.module(), "java.security.krb5.conf=gone", "cannot read java.security.krb5.conf"),
    ]:
        server = launch(Server(scope, key), module)
        equal(server.process.wait(TIMEOUT), 2)
        log = (server.dir / "log").read_text()
        assert expected in log and "hunter" not in log, log


def test_identities_reach_the_leader(scope):
    servers = [launch(server, USERS) for server in ensemble(scope, 3, REQUIRED)]
    for server in [server.ready() for server in servers]:
        bob, eve = (Session(server).log_in(password(user)) for user in ("bob", "eve"))
        equal(bob.one(wire.create(f"/{server.port}", acl=wire.acl((31, "auth", "")))), 0)
        equal([session.one(wire.set_data(f"/{server.port}", b"x")) for session in (bob, eve)], [0, NO_AUTH])


def test_keytab_rotation(scope, kdc):
    principal = "zookeeper/rotating"
    kdc.admin("addprinc", "-randkey", principal)
    kdc.admin("ktadd", "-k", kdc.dir / "rotating.keytab", principal)
    server = start(scope, kdc.module("rotating", principal))
    before = Session(server).log_in(ticket("rotating"))
    kdc.admin("ktadd", "-k", kdc.dir / "next.keytab", principal)
    os.replace(kdc.dir / "next.keytab", kdc.dir / "rotating.keytab")
    equal(Session(server).attempt(ticket("rotating")), AUTH_FAILED)
    kdc.kinit()
    equal(Session(server).log_in(ticket("rotating")).names(), before.names())


def test_a_hanging_keytab_blocks_only_logins(scope, kdc):
    keytab = shutil.copy(kdc.dir / "server.keytab", kdc.dir / "locked.keytab")
    server = start(scope, kdc.module("locked"))
    waiting = [Session(server) for _ in range(8)]
    # The Kerberos library waits for this lock.
    with open(keytab, "r+b") as locked:
        os.lockf(locked.fileno(), os.F_LOCK, 0)
        for session in waiting:
            token = ticket().process(None)
            session.send_frame(1, wire.SASL, len(token), token)
            session.send_frame(2, *wire.get_data("/"))
        for number in range(8):
            Session(server).create(f"/{number}")
        equal(select.select([session.socket for session in waiting], [], [], 0)[0], [])
    for session in waiting:
        equal([struct.unpack_from(">i8xi", session.read_frame()) for _ in range(2)], [(1, 0), (2, 0)])


def test_a_client_cannot_postpone_its_login(scope):
    server = start(scope, USERS, REQUIRED, "maxSessionTimeout=4000", "nio.sessionlessCnxnTimeout=1000")

    def stall():
        with contextlib.suppress(OSError):
            session = Session(server)
            for _ in range(100):
                session.one(wire.auth("ip", ""))
                time.sleep(0.2)
        return "did not authenticate in time" in (server.dir / "log").read_text()

    wait("the login deadline", stall)


def test_no_secret_in_any_output(scope):
    secrets = ["SASLAuthenticationProvider.superPassword", "ssl.keyStore.password", "ssl.quorum.trustStore.pasword"]
    server = Server(scope, "audit.enable=true", "log.level=trace", "slowRequestThresholdMs=1", "# hunter-comment")
    server.lines += [f"{key}=hunter-key" for key in secrets]
    server.lines.append(f"DigestAuthenticationProvider.superDigest={digest('root')}")
    metrics_port = free_port()
    server.lines += [
        "metricsProvider.className=org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider",
        f"metricsProvider.httpHost=127.0.0.1\nmetricsProvider.httpPort={metrics_port}",
    ]
    flags = "-Dpw=hunter-dan -Dzookeeper.ssl.trustStore.password=hunter-flag"
    launch(server, USERS + ' user_dan="${pw}"', flags=flags).ready()
    dan = Session(server).log_in(password("dan"))
    equal(dan.one(wire.auth("digest", "dan:hunter-digest")), 0)
    dan.create_for("/audited", "dan")
    equal(Session(server).one(wire.auth("sasl", "bob:hunter-bob")), AUTH_FAILED)
    equal(Session(server).attempt(password("bob", "hunter-wrong")), AUTH_FAILED)
    equal(Session(server).attempt(password("x\nforged")), AUTH_FAILED)
    plain = Session(server)
    equal([plain.token(b"\0bob\0hunter-bob")[0] for _ in range(2)], [0, AUTH_FAILED])
    equal(server.metric("auth_failed_count"), 4)

    words = ["conf", "cons", "dirs", "dump", "envi", "gtmk", "hash", "mntr", "srvr", "stat", "wchc", "wchp", "wchs"]
    outputs = {word: server.query(word).encode() for word in words}
    for name in re.findall(r"/commands/(\w+)", server.request("/commands").body.decode()):
        response = server.command(name, {"Authorization": "digest root:hunter-http"})
        outputs[f"/{name}"] = bytes(response.headers) + response.body
    outputs["/metrics"] = server.request("/metrics", port=metrics_port).expect(200).body
    check = [BINARY, "check", *flags.split(), "-Djava.security.auth.login.config=jaas.conf", "zoo.cfg"]
    result = subprocess.run(check, cwd=server.dir, capture_output=True, timeout=TIMEOUT, check=False)
    outputs["check"] = result.stdout + result.stderr
    server.process.terminate()
    equal(server.process.wait(TIMEOUT), 0)
    outputs |= {path.name: path.read_bytes() for path in server.dir.rglob("*log*")}

    assert re.search(rb"user=\S*dan.*/audited", outputs["zookeeper_audit.log"])
    assert b'wrong password for user "bob"' in outputs["log"] and b"\nforged" not in outputs["log"]
    assert b"superPassword" in outputs["/system_properties"] and b"pasword" in outputs["check"]
    planted = [b"hunter", digest("root")[5:].encode(), re.search(rb"response=(\w+)", dan.sent[1])[1]]
    equal([name for name, text in outputs.items() if any(secret in text for secret in planted)], [])


def test_a_client_cannot_ask_for_another_identity(scope, kdc):
    server = start(scope, kdc.module())
    for other in "super", "ap", "app/node2@EXAMPLE.COM":
        equal(Session(server).attempt(ticket(authorization_id=other)), AUTH_FAILED)
    equal(Session(server).log_in(ticket(authorization_id="app")).names(), ["app/node1@EXAMPLE.COM"])
