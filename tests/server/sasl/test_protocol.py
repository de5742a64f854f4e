"""Behaviour that ZooKeeper and Oxkeeper share. The full run checks these expectations against both."""

from functools import partial

import pytest

from harness import wire
from harness.checks import equal

from . import logins
from .logins import AUTH_FAILED, NO_AUTH, REQUIRED, SASL_REQUIRED, USERS, Session, output, password, ticket

pytestmark = pytest.mark.needs("kdc")


@pytest.fixture
def start(scope, program):
    return partial(logins.start, scope, program=program)


def rejects(server, *tokens):
    session = Session(server)
    equal([session.token(token) for token in tokens][-1], (AUTH_FAILED, None))
    session.expect_close()


def test_acls_and_super_users(start):
    keys = ["superUser.a=super", "SASLAuthenticationProvider.superPassword=new", "letAnySaslUserDoX=anyone"]
    server = start(USERS, *keys, "sasl.serverconfig=Other", section="Other")
    bob, eve = (Session(server).log_in(password(user)) for user in ("bob", "eve"))
    root, anonymous = Session(server).log_in(password("super", "new")), Session(server)
    equal(Session(server).attempt(password("super")), AUTH_FAILED)
    bob.create_for("/bob", "bob")
    bob.create_for("/shared", "anyone")
    equal(bob.one((1, "/digest", "", 1, 31, "digest", "a:b", 0)), 0)
    for path, allowed in ("/bob", [bob, root]), ("/shared", [bob, eve, root]), ("/digest", [root]):
        for session in bob, eve, root, anonymous:
            equal(session.get(path), 0 if session in allowed else NO_AUTH)
    # Watch events are filtered by the identities of the connection.
    assert bob.exists("/bob", watch=True)
    equal(root.one((5, "/bob", "x", -1)), 0)
    assert bob.read_frame().endswith(b"/bob")


def test_bad_digest_tokens(start):
    server = start(USERS)
    bob = Session(server).log_in(password("bob"))
    for mechanism in password("bob", "wrong"), password("nobody", "hunter-bob"):
        equal(Session(server).attempt(mechanism), AUTH_FAILED)
    for token in b"", b"\0bob\0hunter-bob", b'username="bob', bob.sent[1], ticket().process(None):
        rejects(server, b"", token)
    rejects(server, bytes(500_000))
    equal(bob.token(b""), (AUTH_FAILED, None))
    session = Session(server)
    assert session.token(b"ignored")[1].startswith(b'realm="zk-sasl-md5",nonce="')
    equal(session.names(), [])
    session.send_frame(1, wire.SASL, -1)
    session.expect_close()


def test_bad_kerberos_tokens(start, kdc):
    server = start(kdc.module())
    app = Session(server).log_in(ticket(authorization_id="app"))
    equal(app.names(), ["app/node1@EXAMPLE.COM"])
    for token in b"", b"\x60\x01x", app.sent[0], app.sent[0][:-9], ticket("127.0.0.1").process(None), bytes(500_000):
        rejects(server, token)
    rejects(server, ticket().process(None), b"unexpected")
    rejects(server, ticket().process(None), b"", app.sent[2])


def test_failed_clients_can_stay(start):
    server = start(USERS, "allowSaslFailedClients=true")
    session = Session(server).log_in(password("bob", "wrong"))
    equal(session.token(b""), (0, None))
    equal((session.names(), session.get("/")), ([], 0))


def test_required_login(start):
    for keys in REQUIRED, "enforce.auth.enabled=true\nenforce.auth.schemes=digest,sasl":
        server = start(USERS, keys, "allowSaslFailedClients=true")
        equal(Session(server).log_in(password("bob")).get("/"), 0)
        wrong, halfway = Session(server), Session(server)
        equal(wrong.attempt(password("bob", "wrong")), SASL_REQUIRED)
        wrong.expect_close()
        halfway.token(b"")
        equal(halfway.get("/"), SASL_REQUIRED)
        halfway.expect_close()


def test_name_mapping(start, kdc):
    host, realm = "kerberos.removeHostFromPrincipal=true", "kerberos.removeRealmFromPrincipal=true"
    for keys, expected in [
        ([host, realm], "app"),
        ([host, realm.replace("true", "True")], "app@EXAMPLE.COM"),
        ([realm, "security.auth_to_local=RULE:[2:$1@$0](app@.*)s/(.)pp@.*/$1lias/ DEFAULT"], "alias/node1"),
        ([host, realm, "security.auth_to_local=RULE:[1:$1]"], "app/node1@EXAMPLE.COM"),
    ]:
        server = start(kdc.module(), *keys)
        equal(Session(server).log_in(ticket()).names(), [expected])
        server.stop()


def test_jaas_syntax(start):
    module = USERS + r""" /* user_a="old"; */ user_a = plain-word.1 // comment
        "user_b@OTHER"="${prefix}${/}x" / one slash
        user_c="\"\\\101\q//" """
    server = start(module, flags="-Dprefix=p")
    for user, text in ("a", "plain-word.1"), ("b@OTHER", "p/x"), ("c", '"\\Aq//'):
        equal(Session(server).log_in(password(user, text)).names(), [user])


def test_ktutil_keytab_with_the_wrong_key_version(scope, start, kdc):
    host = f"h{abs(hash(scope.dir))}"
    kdc.admin("addprinc", "-pw", "hunter", "-kvno", "5", f"zookeeper/{host}")
    entry = f"addent -password -p zookeeper/{host} -k 1 -e aes256-cts"
    output("ktutil", input=f"{entry}\nhunter\nwkt {kdc.dir}/{host}.keytab\n")
    server = start(kdc.module(host, f"zookeeper/{host}"))
    equal(Session(server).log_in(ticket(host)).names(), ["app/node1@EXAMPLE.COM"])
