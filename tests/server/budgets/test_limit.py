"""`limit`, from the shell and over HTTP. The limited clients connect from 127.0.0.2."""

import json
import subprocess
import time

from harness import wire
from harness.admin import ROOT, Server, digest
from harness.checks import equal, wait
from harness.environment import BINARY
from harness.ports import HOST

from .load import Pipeline, by_role, create, get, put, trio

PING = (11,)
OTHER = "127.0.0.2"
SUPER = f"DigestAuthenticationProvider.superDigest={digest('root')}"


def limit(server, *words, status=0):
    command = [BINARY, "cli", "--server", f"{HOST}:{server.port}", "--quiet", "--output", "json", "limit", *words]
    result = subprocess.run(command, capture_output=True, text=True, check=False, stdin=subprocess.DEVNULL)
    assert result.returncode == status, result
    return [json.loads(line) for line in result.stdout.splitlines()] if status != 1 else result.stderr


def is_blocked(server, **options):
    try:
        return Pipeline(server, **options).is_closed()
    except ConnectionError:
        return True


def login(client, credential):
    equal(client.one(wire.auth("digest", credential)), 0)


def test_a_capped_client_is_slowed_and_keeps_its_session(scope):
    server = Server(scope, SUPER, "audit.enable=true", f"log.dir={scope.dir}").start().ready()
    clients = [Pipeline(server, OTHER, timeout_ms=4000) for _ in range(2)]
    equal(clients[0].one(create("/lock", flags=1)), 0)
    [row] = limit(server, "--rate=10", "--for=1h", OTHER)
    equal((row["target"], row["rate"], row["connections"]), (OTHER, 10, 2))
    start = time.monotonic()
    counts = [client.send([get("/lock")] * 35) for client in clients]
    for client in clients * counts[0]:
        equal(client.result(), 0)
        client.send([PING])
    # Longer than the session timeout, while the clients' pings overtake their requests.
    assert time.monotonic() - start > 6 and clients[0].pings > 0

    limit(server, "--rate", "1", "--for", "1h", OTHER)
    clients[1].send([get("/lock")] * 1000)
    clients[0].send([get("/lock")] * 1000)
    clients[0].drop()
    free = Pipeline(server)
    equal(free.run([get("/")] * 1000), [0] * 1000)
    wait("the end of the dead client's session", lambda: free.one(get("/lock")) != 0)
    limit(server, "--remove", OTHER)
    equal(len([clients[1].result() for _ in range(1000)]), 1000)
    equal(limit(server), [])
    audit = scope.dir / "zookeeper_audit.log"
    wait("the audit log", lambda: f"operation=limit\tchange=remove the limit of address {OTHER}" in audit.read_text())
    assert "cap address 127.0.0.2 at 10 requests/s for 3600 s" in server.command("events", ROOT).body.decode()


def test_a_capped_client_gets_one_response_for_each_ping(scope):
    server = Server(scope).start().ready()
    client = Pipeline(server, OTHER)
    limit(server, "--rate", "10", "--for", "1h", OTHER)

    equal(client.run([get("/")] * 10), [0] * 10)
    equal(client.pings, 0)

    client.send([get("/")] * 500 + [PING] + [get("/")] * 500 + [PING])
    early = 0
    while client.pings < 2:
        equal(client.result(), 0)
        early += 1
    assert early < 500, "the pings waited for the requests"

    limit(server, "--remove", OTHER)
    equal({client.result() for _ in range(1000 - early)}, {0})
    equal(client.one(get("/")), 0)
    equal(client.pings, 2)


def test_a_backlog_beyond_the_read_ahead_is_drained(scope):
    server = Server(scope, "memoryLimitInMb=128").start().ready()
    writer = Pipeline(server, OTHER, timeout_ms=6000)
    equal(writer.one(create("/node")), 0)
    limit(server, "--rate", "1", "--for", "1h", OTHER)

    # At the rate, the sockets would accept the last request after twenty minutes.
    count = writer.send([put("/node", 10_000)] * 4000)

    limit(server, "--remove", OTHER)
    equal({writer.result() for _ in range(count)}, {0})


def test_a_range_covers_its_addresses(scope):
    server = Server(scope).start().ready()
    inside = [Pipeline(server, source) for source in ("127.0.0.2", "127.0.0.3")]
    outside = Pipeline(server, "127.0.0.4")

    [row] = limit(server, "--block", "--for", "1h", "127.0.0.3/31")
    equal((row["target"], row["kind"], row["connections"]), ("127.0.0.2/31", "range", 2))
    assert all(client.is_closed() for client in inside)
    assert not outside.is_closed()

    limit(server, "--remove", "127.0.0.2/31")
    assert not is_blocked(server, source=OTHER)


def test_a_backlog_blocks_no_writer_and_keeps_no_dead_session(scope):
    server = Server(scope).start().ready()
    writer, frozen, free = Pipeline(server, OTHER), Pipeline(server, OTHER, timeout_ms=4000), Pipeline(server)
    equal([writer.one(create("/node")), frozen.one(create("/lock", flags=1))], [0, 0])
    limit(server, "--rate", "1", "--for", "1h", OTHER)
    frozen.send([get("/lock")] * 10_000)
    # More than the sockets hold.
    count = writer.send([put("/node", 10_000)] * 1500)
    wait("the end of the frozen client's session", lambda: free.one(get("/lock")) != 0)
    limit(server, "--remove", OTHER)
    equal({writer.result() for _ in range(count)}, {0})


def test_a_block_applies_everywhere_and_survives_restarts(scope):
    servers = trio(scope, SUPER)
    clients = [Pipeline(server, OTHER) for server in servers]
    servers[2].stop()
    limit(servers[1], "--block", "--for", "1h", OTHER, status=3)
    assert clients[0].is_closed() and clients[1].is_closed()
    servers[2].start().ready()
    for server in servers[::-1]:
        wait("the block", lambda server=server: is_blocked(server, source=OTHER))
    servers[0].stop()
    by_role(servers[1:])
    servers[0].start().ready()
    wait("the block on the old leader", lambda: is_blocked(servers[0], source=OTHER))
    assert servers[0].mode() and not is_blocked(servers[0])

    servers[2].freeze()
    servers[0].command(f"limit?target={OTHER}&remove=true", ROOT, "POST").expect(200)
    servers[2].process.send_signal(18)
    wait("the removal on a member that missed it", lambda: not is_blocked(servers[2], source=OTHER))
    equal(servers[2].command("limits", ROOT).json["rows"], [])


def test_identities_and_sessions_are_blocked_until_the_time_is_over(scope):
    server = Server(scope).start().ready()
    ann, other = Pipeline(server), Pipeline(server)
    login(ann, "ann:secret")
    limit(server, "--block", "--for", "1h", "digest:ann")
    assert ann.is_closed() and not other.is_closed()
    assert is_blocked(server, resume=ann), "a handshake would renew the session"
    again = Pipeline(server)
    again.send([wire.auth("digest", "ann:secret"), create("/slipped")])
    wait("the close", again.is_closed)
    assert other.one(get("/slipped")) != 0

    limit(server, "--block", "--for", "1h", hex(other.session))
    assert other.is_closed() and is_blocked(server, resume=other)
    limit(server, "--block", "--for", "1ms", hex(other.session))
    wait("the end of the block", lambda: not is_blocked(server, resume=other))


def test_mistakes_change_nothing(scope):
    server = Server(scope, SUPER).start().ready()
    for words, text in (
        (f"--block --for 1h {HOST}", "your own address"),
        ("--block --for 1h 127.0.0.0/8", "your own range"),
        (f"--block {OTHER}", "how long"),
        (f"--block --for 10 {OTHER}", "such as"),
        (f"--block --for 31d {OTHER}", "at most 30d"),
        (f"--rate 0 --for 1m {OTHER}", "from 1 to"),
        (f"--rate 5 --block --for 1m {OTHER}", "exactly one"),
        (f"--rate 5 --for 1m {OTHER}:5000", "has a port"),
        ("--rate 5 --for 1m", "name the address"),
        (f"--remove {OTHER}", "has no limit"),
    ):
        assert text in limit(server, *words.split(), status=1), words
    server.command("limit?target=digest:root&block=true&for=1m", ROOT, "POST").expect(400, "your own identity")
    server.command(f"limit?target={OTHER}&block=true&for=1m", ROOT).expect(405)
    equal(limit(server), [])

    server.client().protect_root((31, "digest", digest("admin")))
    assert "all permissions" in limit(server, "--block", "--for", "1h", OTHER, status=1)
    # HTTP is the way back in.
    server.command(f"limit?target={HOST}&block=true&for=1h&force=true", ROOT, "POST").expect(200)
    assert is_blocked(server)
    server.command(f"limit?target={HOST}&remove=true", ROOT, "POST").expect(200)
    assert not is_blocked(server)
