"""The servers of one deployment, which run ZooKeeper or Oxkeeper on the same files."""

import json
import os
import signal
import ssl
import subprocess
from dataclasses import dataclass

from harness.certificates import certificate
from harness.checks import TIMEOUT, becomes_true
from harness.environment import BINARY, OXKEEPER
from harness.launcher import QUICK_JVM, Server, command
from harness.ports import HOST

from ...server.sasl.logins import DIGEST_MODULE, USERS
from .observers import ON_HOST

EXIT_STATUS = {"go": 0, "no-go": 1, "not verified": 3}


@dataclass
class Verdict:
    name: str
    failures: str
    warnings: str
    unknowns: str
    # The names of the unknown findings.
    gaps: list

    @property
    def go(self):
        return self.name == "go"


def write_credentials(scope):
    (scope.dir / "jaas.conf").write_text(
        f'Server {{ {USERS}; }}; QuorumServer {{ {DIGEST_MODULE} user_a="b"; }};'
        f'QuorumLearner {{ {DIGEST_MODULE} username="a" password="b"; }};'
    )

    addresses = ",".join(f"IP:127.0.0.{n}" for n in range(1, 5))
    for name, subjects in ("member", addresses), ("named", "DNS:localhost"):
        certificate(scope, name, subjects, days=30)
        (scope.dir / f"{name}.crt").rename(scope.dir / f"{name}-trusted.pem")


class Member(Server):
    def __init__(self, scope, deployment, myid, first):
        super().__init__(scope, myid=myid)
        self.deployment = deployment
        self.host = HOST if deployment.is_on_one_host else f"127.0.0.{myid}"
        self.variable = deployment.variable
        if first and not deployment.is_on_one_host:
            self.port, self.quorum_port, self.election_port = first.port, first.quorum_port, first.election_port

        self.client_tls = ssl.create_default_context(cafile=scope.dir / "member-trusted.pem")
        self.client_tls.load_cert_chain(scope.dir / "member.pem")
        self.elsewhere = self.dir / "elsewhere"
        self.elsewhere.mkdir()

    @property
    def address(self):
        return self.host

    def expand(self, text):
        return text.format(shared=self.scope.dir, **vars(self))

    def add_settings(self, text):
        self.configure(*self.expand(text).split())

    def line(self, reader):
        deployment = self.deployment
        host = "0.0.0.0" if deployment.lists_itself_as_wildcard and reader is self else self.host
        role = ":observer" if deployment.has_observer and self.myid == deployment.size else ""
        return self.member(host) + role + self.expand(deployment.line_end or "")

    def set_up(self, members):
        deployment = self.deployment
        self.lines = []
        self.add_settings("tickTime=2000 initLimit=30 syncLimit=15 preAllocSize=1024 dataDir={data}")
        self.add_settings("admin.serverAddress={host} admin.serverPort={admin_port}")
        if "{port}" not in (deployment.line_end or ""):
            self.add_settings("clientPortAddress={host} clientPort={port}")
        self.add_settings(deployment.settings)

        has_lines = deployment.size > 1 or deployment.line_end is not None
        lines = [member.line(self) for member in members if has_lines]
        if deployment.has_dynamic_file:
            (self.dir / "zoo.cfg.dynamic").write_text("\n".join(lines))
            lines = [f"dynamicConfigFile={self.dir}/zoo.cfg.dynamic"]
        self.configure(*lines)

        self.data = self.dir / dict(line.split("=", 1) for line in self.lines)["dataDir"]
        self.data.mkdir(parents=True, exist_ok=True)
        (self.data / "myid").write_text(f"{self.myid}\n")

    def start_zookeeper(self):
        self.variables = {"SERVER_JVMFLAGS": f"{QUICK_JVM} {self.expand(self.deployment.flags)}", "ZK_SERVER_HEAP": "256"}
        self.popen_options = {}
        self.start([*command(self.deployment.release), self.config])

    def successor_options(self):
        """The working directory and environment that Oxkeeper is given."""
        flags = {self.variable: self.expand(self.deployment.flags)} if self.variable else {}
        return {"cwd": self.elsewhere if self.deployment.changes_directory else self.dir, "env": os.environ | flags}

    def start_oxkeeper(self):
        self.popen_options = self.successor_options()
        self.start([*OXKEEPER, self.config])

    def serves(self, timeout=TIMEOUT):
        def has_exited():
            return self.process.poll() is not None

        return becomes_true(lambda: has_exited() or self.mode(timeout=5), timeout) and not has_exited()

    def shut_down(self):
        self.stop(signal.SIGTERM)

    def others(self):
        return [other for other in self.scope.processes if other is not self]

    def check(self, *words, observer=ON_HOST):
        # Another user may be unable to enter the binary's directory.
        with open(BINARY, "rb") as binary:
            program = f"/proc/self/fd/{binary.fileno()}" if observer.prefix else BINARY
            argv = [*observer.prefix, program, "check", "--json", *words, self.config]
            options = {"pass_fds": [binary.fileno()], **self.successor_options()}
            result = subprocess.run(argv, stdout=subprocess.PIPE, timeout=TIMEOUT, check=False, **options)

        report = json.loads(result.stdout)
        assert result.returncode == EXIT_STATUS[report["verdict"]]
        assert report["go"] == (result.returncode == 0)

        def messages(status):
            return "\n".join(finding["message"] for finding in report["findings"] if finding["status"] == status)

        gaps = sorted({finding["name"] for finding in report["findings"] if finding["status"] == "unknown"})
        verdict = Verdict(report["verdict"], messages("fail"), messages("warn"), messages("unknown"), gaps)
        print(f"check {' '.join(words)} on server {self.myid}, as {observer.name}: {verdict}")
        return verdict


def deploy(scope, deployment):
    """Returns the serving members."""
    write_credentials(scope)
    members = []
    for myid in range(1, deployment.size + 1):
        members.append(Member(scope, deployment, myid, members[0] if members else None))

    for member in members:
        member.set_up(members)
        member.start_zookeeper()
    for member in members:
        assert member.serves()
    return members
