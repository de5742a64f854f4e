"""The snapshot and restore commands."""

import gzip

import pytest

from harness.admin import ROOT, Server, ensemble
from harness.certificates import certificate, stores
from harness.checks import TIMEOUT, equal, wait
from harness.launcher import start_all
from harness.ports import HOST, free_port
from harness.wire import create

RESTORED = "restored the uploaded snapshot"


def backup_then_write(server):
    client = server.client()
    client.create("/kept", "x" * 300_000)
    snapshot = server.snapshot()
    client.create("/later")
    return snapshot


def content(server):
    client = server.ready().client()
    return [path for path in ("/kept", "/later", "/new") if client.exists(path)]


def history(server):
    return next(line for line in (server.files / ".history").read_text().splitlines() if line.startswith("history="))


def await_metadata(server):
    """A new log is recorded in the background."""
    newest = max(int(log.suffix[1:], 16) for log in server.files.glob("log.*"))
    wait("the newest log in .history", lambda: f"\nlog={newest:x}:" in (server.files / ".history").read_text())


def move_files(server):
    await_metadata(server)
    server.files.rename(server.dir / "moved")


@pytest.mark.full
def test_a_deeply_nested_tree_survives_a_snapshot(scope):
    paths = ["/d" * depth for depth in range(1, 5001)]
    server = Server(scope).start().ready()
    server.client().pipeline(map(create, paths))

    server.restore(server.snapshot()).expect(200)
    assert server.ready().client().exists(paths[-1])


def test_restore_is_durable(scope):
    for method in ("", "gz", "snappy"):
        server = Server(scope, f"snapshot.compression.method={method}", f"dataLogDir={scope.dir}/logs{method}")
        equal(server.restore(backup_then_write(server.start().ready())).expect(200).json["last_zxid"], 2)
        equal(content(server), ["/kept"])
        equal(server.metric("cnt_restore_time"), 1)
        assert list(server.files.glob("replaced-*/snapshot.2*"))
        server.client().create("/new")
        server.stop()
        equal(content(server.start()), ["/kept", "/new"])


def test_restore_closes_sessions(scope):
    server = Server(scope).start().ready()
    server.client().create("/lock", ephemeral=True)
    server.restore(backup_then_write(server)).expect(200)
    server.logs(f"the replaced files are in {server.files}/")
    equal(server.ready().metric("global_sessions"), 0)
    assert not server.client().exists("/lock")


def test_restore_after_the_files_were_moved(scope):
    servers = start_all(ensemble(scope, 3))
    snapshot = backup_then_write(servers[0])
    for server in servers:
        server.stop()
    start_all(servers)[0].client().create("/new")
    epoch = int((servers[0].files / "currentEpoch").read_text())
    cluster = history(servers[0]).split("-")[0]
    for server in servers:
        server.await_transaction("/new")
        move_files(server)
    servers[0].files.touch()
    servers[0].restore(snapshot).expect(500, str(servers[0].files))
    servers[0].files.unlink()
    for server in servers:
        server.restore(snapshot).expect(200)
    equal([content(server) for server in servers], [["/kept"]] * 3)
    servers[0].logs(f"{RESTORED} as zxid {hex((epoch + 1) << 32)}")
    assert history(servers[0]).startswith(f"{cluster}-1-")


def test_voters_agree_on_the_restored_history(scope):
    servers = start_all(ensemble(scope, 2))
    snapshot, histories = backup_then_write(servers[0]), []
    for is_moved in (False, True):
        if is_moved:
            move_files(servers[1])
        for server in servers:
            server.restore(snapshot).expect(200)
        equal([content(server) for server in servers], [["/kept"]] * 2)
        equal(history(servers[0]), history(servers[1]))
        histories.append(history(servers[0]).split("-"))
    (cluster, generation, _), child = histories
    equal(child[:2], [cluster, str(int(generation) + 1)])


def test_bad_uploads_change_nothing(scope):
    server = Server(scope).start().ready()
    good, client = backup_then_write(server), server.client()
    await_metadata(server)
    files = sorted(server.files.iterdir())
    bad = [good[:length] for length in (0, 3, 16, 1000, *range(-70, 0))] + [good + b"x", gzip.compress(good)[:-4]]
    bad += [good[:at] + bytes([good[at] ^ 0x40]) + good[at + 1 :] for at in (*range(0, 120, 4), 9000, -20, -40)]
    for upload in bad:
        server.restore(upload).expect(400, "nothing was changed")
    head = b"POST /commands/restore HTTP/1.1\r\nAuthorization: ip\r\nContent-Length: %d\r\n\r\n"
    server.raw(head % (len(good) + 1) + good, half_close=True).expect(400, "incomplete")
    server.raw(head % 2**60).expect(413, "free space")
    equal(server.metric("restore_error_count"), len(bad) + 2)
    equal(sorted(server.files.iterdir()), files)
    assert client.exists("/later")


def test_limits_and_switches(scope):
    server = Server(scope, "admin.rateLimiterIntervalInMS=2000000000").start().ready()
    server.command("snapshot").expect(401)
    snapshot = server.snapshot()
    server.command("snapshot", ROOT).expect(429, "retry in")
    equal(server.metric("snapshot_rate_limited_count"), 1)
    server.restore(snapshot).expect(200)
    server.ready().restore(snapshot).expect(429, "retry in")
    equal(server.metric("restore_rate_limited_count"), 1)
    for lines, status, reason in [
        ("admin.snapshot.enabled=false\nadmin.restore.enabled=false", 503, "disabled by admin."),
        ("serializeLastProcessedZxid.enabled=false", 500, "requires serializeLastProcessedZxid"),
        ("enforce.auth.enabled=true\nenforce.auth.schemes=ip", 401, "Not authenticated"),
    ]:
        server = Server(scope, lines).start().ready()
        server.command("snapshot", ROOT).expect(status, reason)
        server.restore(snapshot).expect(status, reason)


def test_failed_snapshot(scope):
    server = Server(scope).start().ready()
    client = server.client()
    (server.files / "snapshot.1").mkdir()
    server.command("snapshot", ROOT).expect(500, "could not be written")
    equal(server.metric("snapshot_error_count"), 1)
    client.create("/next")
    equal(server.snapshot(), server.snapshot())


def test_every_permission_is_required(scope):
    server = Server(scope).start().ready()
    client, snapshot = server.client(), server.snapshot()
    for missing in (1, 2, 4, 8, 16):  # ADMIN last, because setting the ACL needs it
        client.protect_root((31 - missing, "world", "anyone"))
        server.command("snapshot", ROOT).expect(403)
        server.restore(snapshot).expect(403)


def test_forwarded_for_counts_only_if_trusted(scope):
    for trusted, status in (("false", 403), ("true", 200)):
        server = Server(scope, f"IPAuthenticationProvider.usexforwardedfor={trusted}").start().ready()
        server.client().protect_root((31, "ip", "192.0.2.1"))
        server.command("snapshot", {"Authorization": "ip", "X-Forwarded-For": "192.0.2.2, 192.0.2.1"}).expect(status)

        # A proxy appends to the caller's header, or adds a second one.
        server.command("snapshot", {"Authorization": "ip", "X-Forwarded-For": "192.0.2.1, 192.0.2.2"}).expect(403)
        two_headers = {"X-Forwarded-For": "192.0.2.1", "x-forwarded-for": "192.0.2.2"}
        server.command("snapshot", {"Authorization": "ip", **two_headers}).expect(403)


def test_ensemble_restore(scope):
    tls = stores(certificate(scope, "member"))
    servers = start_all(ensemble(scope, 3, tls, "sslQuorum=true", observers=1))
    snapshot = backup_then_write(servers[0])
    for server in (servers[3], servers[0], servers[1]):
        server.restore(snapshot).expect(200)
    servers[1].logs("server 3 has not received the snapshot")
    servers[1].process.terminate()
    servers[1].process.wait(TIMEOUT)
    servers[1].start()
    servers[2].restore(snapshot).expect(200)
    for server in servers[:3]:
        server.logs(RESTORED)
    equal(len({history(server) for server in servers[:3]}), 1)
    equal([content(server) for server in servers], [["/kept"]] * 4)
    servers[0].client().create("/new")
    for server in servers:
        server.stop()
    equal([content(server) for server in start_all(servers)], [["/kept", "/new"]] * 4)


def test_seeding_keeps_the_membership(scope):
    source = start_all(ensemble(scope, 2, "reconfigEnabled=true\nskipACL=yes"))[0]
    # Gives the source's membership a higher version than the copy's.
    observer = f"server.3={HOST}:{free_port()}:{free_port()}:observer;{HOST}:{free_port()}"
    equal(source.client().one((16, observer, -1, -1, b"\xff" * 8)), 0)
    snapshot = backup_then_write(source)
    unified = stores(certificate(scope, "member")) + "\nportUnification=true"
    for lines in ("reconfigEnabled=true", unified):
        servers = start_all(ensemble(scope, 3, lines))
        view = servers[0].command("voting_view").json
        equal(len(view["current_config"]), 3)
        for server in servers:
            server.restore(snapshot).expect(200)
        for server in servers:
            equal((content(server), server.command("voting_view").json), (["/kept"], view))
        stored = [file.read_text() for server in servers for file in server.dir.glob("zoo.cfg*")]
        assert not any(f":{source.quorum_port}:" in text for text in stored)


def test_different_snapshots_wait_until_cancelled(scope):
    first, second = servers = start_all(ensemble(scope, 2))
    older, newer = backup_then_write(first), first.snapshot()
    first.restore(older).expect(200)
    second.restore(newer).expect(200)
    for server in servers:
        server.logs("has received a different snapshot")
    for server in servers:
        (server.files / "restore.pending").unlink()
    equal([content(server) for server in servers], [["/kept", "/later"]] * 2)


def test_snapshot_limit_counts_microseconds(scope):
    server = Server(scope, "admin.rateLimiterIntervalInMS=300000").start().ready()
    server.snapshot()
    wait("the next snapshot", lambda: server.command("snapshot", ROOT).status == 200)
