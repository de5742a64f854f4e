"""The verdict of `check` matches what clients see when Oxkeeper replaces ZooKeeper, and when ZooKeeper returns.

A GO must be followed by the same results for every use, unless a warning announced the change. A NO-GO must be followed
by a break, and its remedy by a GO. That holds for every observer. The advice of a NOT VERIFIED is to run the check as the
server's user and on its host, or to accept the finding, and where nothing breaks both must lead to a GO.
"""

import shutil
import subprocess

import pytest

from harness.checks import TIMEOUT, becomes_true, wait
from harness.launcher import command
from harness.network import Network

from ...conftest import why_missing
from .clients import BASICS
from .deployments import DEPLOYMENTS
from .observers import ON_HOST, RESTRICTED, set_firewall
from .servers import deploy

pytestmark = pytest.mark.needs("zookeeper", "openssl")

SHORT = ["debian", "kafka-with-sasl", "pulsar", "compose"]
# How long to wait for a service that is not expected.
BREAK_TIMEOUT = 20


class Migration:
    def __init__(self, scope, deployment):
        self.deployment = deployment
        self.network = None
        self.observers = [ON_HOST]
        if not why_missing("network"):
            # The namespace has no network in which to resolve the release.
            subprocess.run([*command(deployment.release), "--classpath"], stdout=subprocess.DEVNULL, check=True)
            self.network = Network(scope)
            self.observers += RESTRICTED
            scope.dir.chmod(0o755)

        self.servers = deploy(scope, deployment)
        self.uses = [BASICS, *deployment.uses]
        self.failures = ""

        for use in self.uses:
            use.prepare(self.servers[0])
        self.expected = {use: use.outcome(self.servers[0]) for use in self.uses}
        for use in self.uses:
            assert use.announcement or self.expected[use] == "ok", f"{use.name} does not work on ZooKeeper"

    def await_all(self):
        for server in self.servers:
            assert server.serves()
        for server in self.servers:
            wait("a write", lambda server=server: BASICS.outcome(server) == "ok")

    def leader_last(self):
        self.await_all()
        return sorted(self.servers, key=lambda server: server.leads())

    def verdicts(self, server):
        """Those of all observers, after accepting what they could not verify. The first one needs no such help."""
        verdicts = []
        for observer in self.observers:
            if self.network:
                set_firewall(self.network, observer.blocked(server))

            verdict = server.check(observer=observer)
            if verdict.name == "not verified":
                # A remedy edits the file of a running server.
                assert observer is not ON_HOST or verdict.gaps == ["edits"], verdict.unknowns
                accepted = server.check(f"--accept={','.join(verdict.gaps)}", observer=observer)
                assert accepted.go, accepted
                verdict = accepted if observer is ON_HOST else verdict
            verdicts.append(verdict)
        return verdicts

    def breaks(self, server, start, verdicts):
        """Replaces the server, and returns what clients notice although the warnings of a GO did not announce it."""
        timeout = TIMEOUT if verdicts[0].go else BREAK_TIMEOUT
        others = server.others()

        server.shut_down()
        has_service = not others or becomes_true(lambda: BASICS.outcome(others[0]) == "ok", timeout)
        start()
        if not has_service:
            return ["an outage"]
        if not server.serves(timeout):
            return ["the server does not serve"]

        def is_announced(use):
            trusted = [verdict for verdict in verdicts if verdict.go] or verdicts[:1]
            return use.announcement and all(use.announcement in verdict.warnings for verdict in trusted)

        outcomes = {use: use.outcome(server) for use in self.uses}
        changed = [use for use in self.uses if outcomes[use] != self.expected[use]]
        return [f"{use.name}: {outcomes[use]}" for use in changed if not is_announced(use)]

    def check_with_a_voter_down(self, server, voter):
        """Stopping the leader's last follower ends the quorum."""
        voter.shut_down()
        verdicts = self.verdicts(server)
        assert [verdict.name for verdict in verdicts] == ["no-go"] * len(verdicts)

        server.shut_down()
        wait("the end of the quorum", lambda: not any(other.leads() for other in server.others()))
        for stopped in voter, server:
            stopped.start_zookeeper()

    def replace(self, server):
        """Returns whether the migration can go on."""
        self.await_all()
        verdicts = self.verdicts(server)
        self.failures += verdicts[0].failures

        if not verdicts[0].go:
            assert not any(verdict.go for verdict in verdicts), "a GO is followed by a break"
            saved = shutil.copytree(server.dir, server.scope.dir / "saved", ignore=shutil.ignore_patterns("log"))
            assert self.breaks(server, server.start_oxkeeper, verdicts), "a NO-GO was followed by a clean swap"
            if self.deployment.remedy is None:
                return False

            self.undo(server, saved)
            self.apply_remedy()
            verdicts = self.verdicts(server)

        assert verdicts[0].go and not any(verdict.failures for verdict in verdicts), verdicts
        assert self.breaks(server, server.start_oxkeeper, verdicts) == []
        return True

    def undo(self, server, saved):
        server.shut_down()
        for directory in list(server.dir.rglob("version-2")):
            shutil.rmtree(directory)
        shutil.copytree(saved, server.dir, dirs_exist_ok=True)

        server.start_zookeeper()
        self.await_all()

    def apply_remedy(self):
        for server in self.servers:
            server.variable = "SERVER_JVMFLAGS"
            server.add_settings(self.deployment.remedy)

    def roll_back(self, server):
        action, failure = self.deployment.later or (None, None)
        self.await_all()
        if action:
            action(server)

        verdict = server.check("--rollback", "--to", self.deployment.release)
        breaks = self.breaks(server, server.start_zookeeper, [verdict])
        assert verdict.go == (not breaks), (verdict.failures, breaks)
        assert failure in verdict.failures if failure else verdict.go


@pytest.mark.parametrize(
    "deployment",
    [pytest.param(each, id=each.name, marks=[] if each.name in SHORT else pytest.mark.full) for each in DEPLOYMENTS],
)
def test_the_verdict_matches_the_outcome(scope, deployment):
    migration = Migration(scope, deployment)
    if deployment.size == 3 and "weight." not in deployment.settings:
        migration.check_with_a_voter_down(*migration.leader_last()[:2])
    is_complete = all(migration.replace(server) for server in migration.leader_last())

    assert [text for text in deployment.failures if text not in migration.failures] == []
    assert bool(migration.failures) == bool(deployment.failures), migration.failures
    if is_complete:
        migration.roll_back(min(migration.servers, key=lambda server: server.leads()))
