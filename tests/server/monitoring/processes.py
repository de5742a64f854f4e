"""Servers and a Prometheus, all on loopback."""

import ctypes
import json
import os
import re
import resource
import sys
import time
import urllib.parse
import urllib.request

from harness import launcher, wire
from harness.certificates import certificate
from harness.checks import TIMEOUT
from harness.environment import OXKEEPER
from harness.ports import free_port

REPO = launcher.ROOT
RULES = (REPO / "packaging/monitoring/alerts.yml").read_text()
GUIDE = (REPO / "docs/guide/monitoring.md").read_text()
PR_SET_PTRACER = 0x59616D61
HTTP = urllib.request.build_opener(urllib.request.ProxyHandler({}))


def eventually(check):
    """Retries until `check` raises nothing, and returns its result."""
    deadline = time.monotonic() + TIMEOUT
    while True:
        try:
            return check()
        except (AssertionError, OSError, wire.RequestFailed):
            if time.monotonic() > deadline:
                raise
        time.sleep(0.2)


def fetch(port, path):
    with HTTP.open(f"http://127.0.0.1:{port}{path}", timeout=TIMEOUT) as response:
        return response.read().decode()


def prepare_process():
    """Sets a descriptor limit that a test can approach."""
    resource.setrlimit(resource.RLIMIT_NOFILE, (1024, 1024))
    # Lets the test's strace attach without root where Yama restricts ptrace.
    ctypes.CDLL(None).prctl(PR_SET_PTRACER, ctypes.c_ulong(os.getppid()), 0, 0, 0)


class Server(launcher.Server):
    def __init__(self, scope, myid):
        super().__init__(scope, program=OXKEEPER, myid=myid)
        self.metrics = free_port()
        self.instance = f"127.0.0.1:{self.metrics}"
        self.popen_options["preexec_fn"] = prepare_process
        self.issue_certificate(days=90)
        # The long syncLimit keeps a paused follower in the quorum until the test resumes it.
        self.lines.append(f"""\
tickTime=500
initLimit=600
syncLimit=600
maxSessionTimeout=600000
maxClientCnxns=0
snapCount=20
preAllocSize=16
memoryLimitInMb=52
dataLogDir={self.dir}/datalog
secureClientPortAddress=127.0.0.1
secureClientPort={self.secure_port}
ssl.keyStore.location={self.dir}/server.pem
ssl.clientAuth=none
client.certReload=true
metricsProvider.className=org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider
metricsProvider.httpHost=127.0.0.1
metricsProvider.httpPort={self.metrics}""")

    def issue_certificate(self, days):
        certificate(self, "localhost", days=days).replace(self.dir / "server.pem")


class Exporter(launcher.Process):
    """Stands in for the node exporter's textfile collector."""

    def __init__(self, scope):
        port = free_port()
        super().__init__(scope, "exporter", [sys.executable, "-m", "http.server", "--bind=127.0.0.1", str(port)])
        self.instance, self.file = f"127.0.0.1:{port}", self.dir / "metrics.txt"
        self.file.touch()


class Prometheus(launcher.Process):
    def __init__(self, scope, servers, exporter):
        port = free_port()
        options = ["--config.file=prometheus.yml", "--storage.tsdb.path=data", f"--web.listen-address=127.0.0.1:{port}"]
        super().__init__(scope, "prometheus", ["prometheus", *options])
        self.port, self.exporter = port, exporter
        # Only the durations shrink; rules.yml tests the real ones.
        rules = RULES.replace("> 5 * 60", "> 2")
        rules = rules.replace("offset 1h", "offset 5s")
        (self.dir / "alerts.yml").write_text(re.sub(r"\[\d+[mh]\]", "[5s]", re.sub(r"for: \w+", "for: 1s", rules)))
        config = re.search(r"```yaml\n(.*?)```", GUIDE, re.DOTALL)[1]
        for server in servers:
            config = config.replace(f"zk{server.myid}:7000", server.instance)
        assert "zk" not in config, "the guide's scrape configuration has an unknown target"
        config += f"  - {{job_name: node, metrics_path: /metrics.txt, static_configs: [targets: ['{exporter.instance}']]}}\n"
        (self.dir / "prometheus.yml").write_text(config + "global: {scrape_interval: 1s, evaluation_interval: 250ms}\n")

    def api(self, path, **parameters):
        return json.loads(fetch(self.port, f"/api/v1/{path}?{urllib.parse.urlencode(parameters)}"))["data"]

    def query(self, expression):
        return self.api("query", query=expression)["result"]

    def alerts(self):
        """Pending and firing alerts. A rule that cannot be evaluated must not pass for a silent one."""
        rules = [rule for group in self.api("rules")["groups"] for rule in group["rules"]]
        assert {rule["health"] for rule in rules} == {"ok"}, [(rule["name"], rule.get("lastError")) for rule in rules]
        return [alert for rule in rules for alert in rule["alerts"]]
