"""A KDC, servers with SASL, and a client that shows each SASL response."""

import os
import pathlib
import struct
import subprocess

import pytest
from puresasl.client import SASLClient

from harness import wire
from harness.admin import Server
from harness.checks import TIMEOUT, equal
from harness.environment import KDC, OXKEEPER, ZOOKEEPER
from harness.launcher import QUICK_JVM

HERE = pathlib.Path(__file__).resolve().parent
PROVIDER = "authProvider.1=org.apache.zookeeper.server.auth.SASLAuthenticationProvider"
REQUIRED = "sessionRequireClientSASLAuth=true"
DIGEST_MODULE = "org.apache.zookeeper.server.auth.DigestLoginModule required"
KERBEROS_MODULE = "com.sun.security.auth.module.Krb5LoginModule required"
USERS = f'{DIGEST_MODULE} user_bob="hunter-bob" user_eve="hunter-eve" user_super="hunter-super"'
NO_AUTH, AUTH_FAILED, SASL_REQUIRED = -102, -115, -124


def output(*command, **options):
    result = subprocess.run(command, capture_output=True, text=True, timeout=5 * TIMEOUT, check=False, **options)
    assert result.returncode == 0, f"{command[0]}: {result.stdout[-1000:]} {result.stderr[-2000:]}"
    return result.stdout


class Kdc:
    """Also points this process and its children at the realm, until the scope ends."""

    def __init__(self, scope):
        self.dir = scope.dir
        scope.callback(output, KDC, "stop", self.dir)
        keytabs = ["server=zookeeper/localhost", "numeric=zookeeper/127.0.0.1", "app=app/node1"]
        output(KDC, "start", self.dir, *keytabs)
        environment = scope.enter_context(pytest.MonkeyPatch.context())
        environment.setenv("KRB5_CONFIG", str(self.dir / "krb5.conf"))
        environment.setenv("KRB5CCNAME", f"FILE:{self.dir}/ccache")
        self.kinit()

    def kinit(self):
        output("kinit", "-kt", self.dir / "app.keytab", "app/node1")

    def admin(self, *arguments):
        output(KDC, "admin", self.dir, *arguments)

    def module(self, keytab="server", principal="zookeeper/localhost"):
        options = f'keyTab="{self.dir}/{keytab}.keytab" principal="{principal}@EXAMPLE.COM"'
        return f"{KERBEROS_MODULE} useKeyTab=true storeKey=true useTicketCache=false {options}"


def launch(server, module, section="Server", flags=""):
    (server.dir / "jaas.conf").write_text(f"{section} {{\n{module};\n}};\n", encoding="utf-8")
    server.lines.append(PROVIDER)
    flags += f" -Djava.security.auth.login.config=jaas.conf -Djava.security.krb5.conf={os.environ['KRB5_CONFIG']}"
    if server.program == ZOOKEEPER:
        flags += " -Dzookeeper.fips-mode=false"  # Otherwise it refuses DIGEST-MD5.
    return server.start(SERVER_JVMFLAGS=f"{flags} {QUICK_JVM}", KRB5_CONFIG=os.devnull)


def start(scope, module, *lines, program=OXKEEPER, **options):
    server = Server(scope, "admin.enableServer=false", *lines, program=program)
    launch(server, module, **options).wait()
    return server


def password(user, text=None):
    return SASLClient("zk-sasl-md5", "zookeeper", "DIGEST-MD5", username=user, password=text or f"hunter-{user}")


def ticket(host="localhost", **options):
    return SASLClient(host, "zookeeper", "GSSAPI", **options)


class Session(wire.Client):
    def __init__(self, server):
        super().__init__(server.port)
        server.scope.callback(self.drop)
        self.sent = []

    def token(self, token):
        """Returns the error code and the server's token."""
        self.sent.append(token)
        response = self.exchange(9, wire.SASL, len(token), token)
        xid, zxid, code, length = struct.unpack_from(">iqii", response)
        equal((xid, zxid), (9, 0))
        return code, None if length < 0 else response[20:]

    def attempt(self, mechanism):
        """Returns the last error code."""
        token = mechanism.process(None)
        while True:
            code, challenge = self.token(token or b"")
            if challenge is None:
                return code
            token = mechanism.process(challenge)
            if mechanism.complete and token is None:
                return code

    def log_in(self, mechanism):
        equal(self.attempt(mechanism), 0)
        return self

    def names(self):
        """The `sasl` IDs that whoAmI reports."""
        strings = wire.strings(self.exchange(1, 107)[20:])
        return [name for scheme, name in zip(strings[::2], strings[1::2], strict=True) if scheme == "sasl"]

    def create_for(self, path, name):
        equal(self.one(wire.create(path, acl=wire.acl((31, "sasl", name)))), 0)

    def get(self, path):
        return self.one(wire.get_data(path))

    def expect_close(self):
        equal(self.input.read(), b"")
