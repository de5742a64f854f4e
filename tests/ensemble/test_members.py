"""Members that join an ensemble or change their role in it."""

import contextlib
import re
import select
import signal
import socket

import pytest

from harness import wire
from harness.admin import Server, ensemble
from harness.certificates import certificate, stores
from harness.checks import wait
from harness.cluster import Cluster
from harness.environment import BINARY, OXKEEPER, ZOOKEEPER, run_binary
from harness.launcher import command, form_ensemble, start_all
from harness.ports import HOST

RECONFIG = 16
NULL = -1
ANY_VERSION = b"\xff" * 8
STRICT = "ssl.quorum.clientHostnameVerification=true"
# Servers that are listed with this address still connect from HOST, as if behind address translation.
ALIAS = "127.0.0.2"


def oxkeeper(*arguments):
    return run_binary(*arguments).stdout


def wait_until_synced(servers):
    def is_synced():
        leaders = [server for server in servers if server.leads()]
        return all(server.mode() for server in servers) and len(leaders) == 1

    wait("all members to serve", is_synced)
    for server in servers:
        server.client().sync()


def reconfigure(server, joining=NULL, leaving=NULL):
    """Returns once `server` has applied the change, or has left its old role."""
    client = server.client()
    with contextlib.suppress(ConnectionError):
        assert client.one((RECONFIG, joining, leaving, NULL, ANY_VERSION)) == 0


def assert_next_mode(server, expected):
    assert server.mode() in (None, expected)
    server.wait(expected=f"Mode: {expected}")


def start_reconfigurable(scope):
    servers = start_all(ensemble(scope, 3, "reconfigEnabled=true", "skipACL=yes"))
    wait_until_synced(servers)
    return servers


@pytest.mark.parametrize("first_mode", ["follower", "leader"])
def test_a_member_never_reports_its_old_role(scope, first_mode):
    servers = start_reconfigurable(scope)
    server = next(server for server in servers if server.mode() == first_mode)

    for role, expected in ("observer", "observer"), ("participant", "follower"):
        line = f"{server.member()}:{role};{HOST}:{server.port}"
        reconfigure(server, joining=line)
        assert_next_mode(server, expected)

        wait_until_synced(servers)
        assert line.encode() in server.client().call(wire.get_data("/zookeeper/config"))


def test_a_removed_leader_stops_reporting_that_it_leads(scope):
    leader = next(server for server in start_reconfigurable(scope) if server.leads())

    reconfigure(leader, leaving=str(leader.myid))
    assert_next_mode(leader, "follower")


def test_another_hosts_certificate_does_not_join(scope):
    member = certificate(scope, "member")
    stranger = certificate(scope, "stranger", "IP:192.0.2.1")
    trusted = scope.dir / "trusted.pem"
    trusted.write_text(member.read_text() + stranger.read_text())

    settings = f"ssl.quorum.keyStore.location={member}", f"ssl.quorum.trustStore.location={trusted}"
    first, second, third = ensemble(scope, 3, "sslQuorum=true", *settings)
    third.configure(f"ssl.quorum.keyStore.location={stranger}")
    reason = f"the certificate is for 192.0.2.1, not for {HOST}"
    assert reason in oxkeeper("check", third.config)

    start_all([first, second])
    assert "the certificate is for" not in oxkeeper("check", first.config)

    third.start().wait("ruok", "imok")
    first.logs(reason)
    second.logs(reason)
    assert third.mode() is None


def test_another_members_certificate_does_not_join(scope):
    member = certificate(scope, "member", "IP:127.0.0.2")
    first, second, third = servers = ensemble(scope, 3, "sslQuorum=true", stores(member))
    for server in servers:
        server.configure(first.member("127.0.0.2"), second.member("127.0.0.2"), third.member("127.0.0.3"))

    start_all([first, second])
    third.start().wait("ruok", "imok")
    for server in first, second:
        server.logs("nor for the host of server 3")
    assert third.mode() is None


def behind_translation(scope, size, *lines, names=f"IP:{ALIAS}"):
    servers = ensemble(scope, size, "sslQuorum=true", stores(certificate(scope, "member", names)), *lines)
    form_ensemble(servers, ALIAS, client_ports=True)
    return servers


def outsider(scope, member, program=OXKEEPER):
    """An observer with the member's settings and certificate, which only its own configuration lists."""
    server = Server(scope, program=program, myid=9)
    shared = [line for line in member.lines if line.startswith(("ssl", "server."))]
    server.configure(*shared, f"{server.member(ALIAS)}:observer;{HOST}:{server.port}")
    return server


def test_a_member_on_another_address_joins_and_is_named(scope):
    first, second = servers = start_all(behind_translation(scope, 2))
    for server in servers:
        server.client().create(f"/from-{server.myid}")

    first.logs(f"server 2 connects from {HOST}, which is neither in its certificate")
    assert f"this server connects from {HOST}, which is neither" in oxkeeper("check", second.config)
    assert "safe through" in oxkeeper("backup", first.config, scope.dir / "archive")

    second.configure(STRICT)
    assert re.search(f"FAIL .* need this server's address {HOST}", oxkeeper("check", second.config))


def test_explicit_verification_needs_the_address_of_a_member(scope):
    first, second = behind_translation(scope, 2, STRICT, names=f"IP:{ALIAS},DNS:localhost")
    for server in first, second:
        server.start().wait("ruok", "imok")

    first.logs(f"not for {HOST}")
    assert first.mode() is None


def test_explicit_verification_accepts_the_address_of_a_member(scope):
    servers = start_all(behind_translation(scope, 2, STRICT, names=f"IP:{ALIAS},IP:{HOST}"))
    servers[0].client().create("/node")
    assert not any("connects from" in server.log.read_text() for server in servers)


@pytest.mark.needs("zookeeper")
def test_an_outsider_with_a_members_certificate_cannot_write(scope):
    leader = next(server for server in start_all(behind_translation(scope, 2)) if server.leads())
    observer = outsider(scope, leader, ZOOKEEPER).start()
    observer.wait()

    with pytest.raises(ConnectionError):
        observer.client()
    leader.logs("it may only read")


def test_an_outsider_with_its_own_address_can_write(scope):
    first, _ = start_all(behind_translation(scope, 2, names=f"IP:{ALIAS},IP:{HOST}"))
    outsider(scope, first).start().ready().client().create("/node")


def test_an_outsider_can_write_once_it_is_a_member(scope):
    lines = "standaloneEnabled=false", "reconfigEnabled=true", "skipACL=yes"
    [leader] = start_all(behind_translation(scope, 1, *lines))
    joiner = outsider(scope, leader)
    joiner.configure(*lines, f"{joiner.member(ALIAS)};{HOST}:{joiner.port}")
    joiner.start()
    leader.logs("connected as a learner")

    # The new quorum needs the joiner, so the leader refuses until that has synchronised.
    request = RECONFIG, f"{joiner.member(ALIAS)};{HOST}:{joiner.port}", NULL, NULL, ANY_VERSION
    wait("the reconfig", lambda: leader.client().one(request) == 0)
    wait_until_synced([leader, joiner])
    joiner.client().create("/node")


@pytest.mark.parametrize(
    "layout", ["oo", pytest.param("oj", marks=[pytest.mark.needs("zookeeper"), pytest.mark.full])]
)
def test_separate_stores_for_connecting_and_accepting(scope, layout):
    accepting, dialling = certificate(scope, "accepting"), certificate(scope, "dialling")
    separate = f"ssl.quorum.client.keyStore.location={dialling}", f"ssl.quorum.server.trustStore.location={dialling}"
    first, second = servers = ensemble(scope, 2, "sslQuorum=true", "admin.enableServer=true", stores(accepting), *separate)
    if layout == "oj":
        second.program = command("3.10.0")
    start_all(servers)
    first.client().create("/node")
    assert "would reject" not in oxkeeper("check", first.config)

    second.stop()
    second.configure("ssl.quorum.client.keyStore.location=")
    second.start()
    first.logs("TLS: ")
    assert second.mode() is None


def test_a_member_that_has_not_been_heard_gets_no_query(scope):
    """It may run ZooKeeper, which logs an error for each."""
    *running, silent = ensemble(scope, 3)
    listener = scope.enter_context(socket.create_server((HOST, silent.election_port), backlog=1024))
    start_all(running)
    for server in running:
        server.client().create(f"/from-{server.myid}")
    for server in running:
        server.stop(signal.SIGTERM)

    versions = set()
    listener.setblocking(False)
    with contextlib.suppress(BlockingIOError):
        while True:
            with listener.accept()[0] as connection, contextlib.suppress(ConnectionError):
                versions.add(connection.recv(8))
    assert versions - {b""} == {(-65536).to_bytes(8, "big", signed=True)}


@pytest.mark.needs("zookeeper")
@pytest.mark.full
def test_zookeeper_gets_no_query_after_a_reconfig(scope):
    servers = ensemble(scope, 3, "reconfigEnabled=true", "skipACL=yes")
    zookeeper, _, changing = servers
    zookeeper.program = ZOOKEEPER
    wait_until_synced(start_all(servers))

    for role in "observer", "participant":
        reconfigure(changing, joining=f"{changing.member()}:{role};{HOST}:{changing.port}")
        wait_until_synced(servers)
    changing.restart()
    wait_until_synced(servers)

    assert "unrecognized protocol version" not in zookeeper.log.read_text()


def listed_by_address(scope, layout, *settings, name=None):
    """Each member lists itself as 0.0.0.0 and the others by address. Its certificate has only `name`, or its host's name."""
    trusted = scope.dir / "trusted.pem"
    servers = Cluster(scope).configure(layout, "sslQuorum=true", *settings, own_hosts=True).servers
    resolver = scope.dir / "nsswitch.conf"
    resolver.write_text("hosts: files\n")

    for server in servers:
        server.host.run("mount", "--no-mtab", "--bind", str(resolver), "/etc/nsswitch.conf")
        own = certificate(scope, server.host.name, f"DNS:{name or server.host.name}")
        with trusted.open("a") as file:
            file.write(own.read_text())
        server.configure(
            *(peer.member("0.0.0.0" if peer is server else peer.address) for peer in servers),
            f"ssl.quorum.keyStore.location={own}",
            f"ssl.quorum.trustStore.location={trusted}",
        )
    return servers


@pytest.mark.needs("network")
@pytest.mark.parametrize(
    "layout, name, setting",
    [
        ("ooo", None, "fips-mode=false"),
        ("ooo", "*", "fips-mode=false"),
        pytest.param("jjo", None, "fips-mode=false", marks=[pytest.mark.needs("zookeeper"), pytest.mark.full]),
        pytest.param("ojj", None, "fips-mode=false", marks=[pytest.mark.needs("zookeeper"), pytest.mark.full]),
    ],
)
def test_members_listed_by_address_accept_reverse_dns_names(scope, layout, name, setting):
    servers = listed_by_address(scope, layout, setting, name=name)
    for server in servers:
        server.start()
    wait_until_synced(servers)

    member = servers[layout.index("o")]
    member.restart()
    wait_until_synced(servers)
    assert "safe through" in member.host.run(str(BINARY), "backup", str(member.config), str(scope.dir / "archive"))


@pytest.mark.needs("network")
@pytest.mark.parametrize("settings", ["", "fips-mode=false ssl.quorum.allowReverseDnsLookup=false"])
def test_reverse_dns_names_are_refused_otherwise(scope, settings):
    first, second, _ = listed_by_address(scope, "ooo", *settings.split())
    for server in first, second:
        server.start().wait("ruok", "imok")

    wait("the refusal", lambda: f"not for {first.address}" in second.log.read_text())
    assert second.mode() is None


def test_a_backup_reaches_a_leader_that_lists_itself_as_the_wildcard_address(scope):
    member = certificate(scope, "member", "IP:192.0.2.1")
    [leader] = ensemble(scope, 1, "standaloneEnabled=false", "sslQuorum=true", stores(member))
    leader.configure(f"{leader.member('0.0.0.0')};{HOST}:{leader.port}")
    start_all([leader])

    assert "safe through" in oxkeeper("backup", leader.config, scope.dir / "archive")


@pytest.mark.needs("zookeeper")
def test_migrating_a_follower_is_no_election(scope):
    follower, _, _ = Cluster(scope).configure("jjj").start()

    follower.stop(signal.SIGTERM)
    follower.install(OXKEEPER)
    follower.start().wait()
    follower.client().sync()

    events = oxkeeper("cli", "-server", f"{HOST}:{follower.port}", "events")
    assert re.findall(r"  (election|rejoin)  ", events) == ["rejoin"], events


def test_an_election_does_not_wait_for_flush_delay(scope):
    servers = start_all(ensemble(scope, 3, "flushDelay=3600000", "maxWriteQueuePollTime=3600000"))
    *followers, leader = sorted(servers, key=Server.leads)

    client = leader.client(wait=False)
    wait("the proposal", lambda: all(server.mntr("learner_proposal_received_count") for server in followers))
    leader.stop()
    client.drop()

    wait("a new leader", lambda: any(server.leads() for server in followers))


@pytest.mark.parametrize("index", [0, 2], ids=["follower", "leader"])
def test_the_silent_connection_of_a_session_that_has_moved_is_closed(scope, index):
    servers = Cluster(scope).configure("ooo", "nio.sessionlessCnxnTimeout=3000").start()
    old = servers[index].client(timeout_ms=10_000)
    new = servers[1].client(resume=old, timeout_ms=10_000)

    wait("the old connection to close", lambda: new.exists("/") and select.select([old.socket], [], [], 0)[0])
    assert old.socket.recv(1) == b""
    assert new.exists("/")


def test_unread_responses_do_not_keep_the_connection_of_a_session_that_has_moved(scope):
    _, follower, leader = Cluster(scope).configure("ooo", "nio.sessionlessCnxnTimeout=3000").start()
    old = leader.client(timeout_ms=10_000)
    old.create("/value", "x" * 500_000)
    old.send([wire.get_data("/value")] * 100)
    new = follower.client(resume=old, timeout_ms=10_000)

    address = f":{old.socket.getsockname()[1]}["
    assert address in leader.query("cons")
    wait("the old connection to close", lambda: new.exists("/") and address not in leader.query("cons"))
