"""sessionSecretFile and its rollout."""


import pytest

from harness import wire
from harness.admin import Server, ensemble
from harness.checks import TIMEOUT, equal, wait
from harness.launcher import start_all

SECRET = "hunter2-" * 4


def test_rolling_restarts_keep_a_session(scope):
    file = scope.dir / "secret"
    file.write_text(f"{SECRET}\n")
    servers = start_all(ensemble(scope, 3))
    client = servers[0].client()
    client.create("/ephemeral", ephemeral=True)
    original = client

    def resume(server):
        nonlocal client
        client = server.client(resume=client)
        return True

    for mode in ("accept", "issue", "require"):
        for n, server in enumerate(servers):
            server.process.terminate()
            server.process.wait(TIMEOUT)
            server.lines += [f"sessionSecretFile={file}", f"sessionSecretMode={mode}"]
            server.start().ready()
            # To the restarted server, and on to one that may be a step behind.
            for target in (server, servers[(n + 1) % 3]):
                wait("a connection", lambda target=target: resume(target))
                equal(client.session, original.session)
    for server in servers:
        with pytest.raises(wire.SessionExpired):
            server.client(resume=original)
        assert SECRET not in (server.dir / "log").read_text()
    assert client.exists("/ephemeral")


def test_unusable_settings_stop_the_start(scope):
    file = scope.dir / "secret"
    for text, lines, reason in [
        (SECRET, f"sessionSecretFile={file}.missing", "no such file"),
        ("\n", f"sessionSecretFile={file}", "empty"),
        (f"{SECRET}\nhunter2\n", f"sessionSecretFile={file}", "line 2 must be a secret of at least 32"),
        (SECRET, f"sessionSecretFile={file}\nsessionSecretMode=acept", "sessionSecretMode=acept"),
        (SECRET, "sessionSecretMode=require", "sessionSecretFile to be set"),
    ]:
        file.write_text(text)
        server = Server(scope, lines).start()
        equal(server.process.wait(TIMEOUT), 2)
        server.logs(reason)
        assert "hunter2" not in (server.dir / "log").read_text()
