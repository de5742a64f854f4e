"""What applications do. Each use prepares its nodes once, and is then tried on a server."""

import contextlib
from collections.abc import Callable
from dataclasses import dataclass

from harness import wire
from harness.environment import run_binary
from harness.wire import CREATE2, CREATE_CONTAINER, CREATE_TTL

from ...server.sasl import logins

CONTAINER, PERSISTENT_WITH_TTL = 4, 5
READ, ALL = 1, 31
LARGE = b"x" * 1_500_000


@dataclass(frozen=True)
class Use:
    name: str
    attempt: Callable
    prepare: Callable = lambda server: None
    # The text of the warning that may announce another result.
    announcement: str | None = None

    def outcome(self, server):
        try:
            return self.attempt(server)
        except (OSError, RuntimeError, AssertionError) as error:
            return f"failed: {error}".replace(f"port {server.port}", "the server")


class Session(logins.Session):
    def __init__(self, server, secure=False):
        port, tls = (server.secure_port, server.client_tls) if secure else (server.port, None)
        wire.Client.__init__(self, port, host=server.address, tls=tls)
        self.sent = []

    def create_with_acl(self, path, *acl):
        self.check_error(self.one(wire.create(path, acl=wire.acl(*acl))))


@contextlib.contextmanager
def session(server, auth=None, sasl=False, secure=False):
    with contextlib.ExitStack() as stack:
        client = Session(server, secure)
        stack.callback(client.drop)
        if sasl or server.deployment.requires_sasl:
            client.log_in(logins.password("bob"))
        if auth:
            client.call(wire.auth(*auth))

        client.sync()
        yield client
        client.close()


def in_session(action, **options):
    def run(server):
        with session(server, **options) as client:
            action(client)
        return "ok"

    return run


def owned_node(name, path, acl, **login):
    """A node that only a client with this login can write."""
    return Use(
        name,
        in_session(lambda client: client.call(wire.set_data(path, b"again")), **login),
        in_session(lambda client: client.create_with_acl(path, *acl), **login),
    )


def coordinate(client):
    assert client.children("/app") == ["config"]
    owner = f"/owner-{client.session}"
    client.call(wire.multi(wire.MULTI, [wire.create(owner, ephemeral=True), wire.set_data("/app/config", b"1")]))
    assert client.exists(owner, watch=True)


def word(name):
    def attempt(server):
        assert "not executed" not in server.query(name)
        return "ok"

    return Use(name, attempt)


def list_sessions(server):
    result = run_binary("cli", "--server", f"{server.address}:{server.port}", "sessions")
    return "allowed" if "0x" in result.stdout else "not offered"


def special_node(name, path, code, *fields):
    def create(client, path):
        client.check_error(client.one((code, path, "", wire.OPEN_ACL, *fields)))

    def attempt(client):
        assert client.exists(path)
        create(client, f"{path}-{client.session}")

    return Use(name, in_session(attempt), in_session(lambda client: create(client, path)))


BASICS = Use(
    "basics",
    in_session(coordinate),
    in_session(lambda client: client.pipeline([wire.create("/app"), wire.create("/app/config")])),
)
RUOK, MNTR = word("ruok"), word("mntr")
LARGE_NODE = Use(
    "a large node",
    in_session(lambda client: client.call(wire.set_data("/large", LARGE))),
    in_session(lambda client: client.call(wire.create("/large", LARGE))),
)
CONTAINERS = special_node("containers", "/locks", CREATE_CONTAINER, CONTAINER)
TTL_NODES = special_node("TTL nodes", "/lease", CREATE_TTL, PERSISTENT_WITH_TTL, 0, 3_600_000)

SASL = owned_node("a SASL login", "/brokers", [(ALL, "sasl", "bob"), (READ, "world", "anyone")], sasl=True)
X509 = owned_node("a client certificate", "/certified", [(ALL, "auth", "")], secure=True)
PLUG_IN = owned_node("a plug-in's login", "/keyed", [(ALL, "auth", "")], auth=("key", "5"))
DIGEST = owned_node("a digest login", "/closed", [(ALL, "auth", "")], auth=("digest", "ann:secret"))

# These need the node of DIGEST.
SUPER_USER = Use(
    "the super user", in_session(lambda client: client.call(wire.get_data("/closed")), auth=("digest", "super:secret"))
)
ANONYMOUS_EXISTS = Use(
    "anonymous exists", in_session(lambda client: client.exists("/closed")), announcement="exists fails with NoAuth"
)
ANONYMOUS_RIGHTS = Use("anonymous rights", list_sessions, announcement="incidentCommands=false")
CLOSED_NODES = (DIGEST, ANONYMOUS_EXISTS, ANONYMOUS_RIGHTS)

# A request that Oxkeeper accepts and ZooKeeper 3.4 does not know.
create2 = in_session(lambda client: client.check_error(client.one((CREATE2, "/newer", "", wire.OPEN_ACL, 0))))
