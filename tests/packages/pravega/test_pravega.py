"""The commands of docs/guide/migrate-pravega.md in a real control plane, while a Java client writes."""

import re
import shutil
import subprocess
from pathlib import Path
from string import Template

import pytest

from harness import wire
from harness.checks import wait
from harness.control_plane import TOOLS, ControlPlane, locate
from harness.environment import BINARY
from harness.launcher import QUICK_JVM, ROOT, Process, command, query
from harness.network import Network

from .node import Node

pytestmark = [pytest.mark.full, pytest.mark.needs("network", "zookeeper", *map(locate, TOOLS))]

HERE = Path(__file__).parent
NAME = "example-solrcloud-zookeeper"
IMAGE = "REGISTRY/oxkeeper:TAG"
# That of the operator's last release.
ZOOKEEPER = command("3.7.1")
CLAIM = f"""{{metadata: {{name: data, labels: {{app: {NAME}, uid: cluster}}}},
    spec: {{accessModes: [ReadWriteOnce], resources: {{requests: {{storage: 20Gi}}}}}}}}"""

# The test's DNS has no cache, and its session outlasts that of the JVM.
GUIDE = (ROOT / "docs/guide/migrate-pravega.md").read_text().replace("sleep 60", "sleep 1")
DEFINITIONS, STOP_OPERATOR, HAND_OVER, ROLL_BACK, FINISH = re.findall(r"(?s)```sh\n(.*?)```", GUIDE)


def make_images(scope):
    old, new = scope.dir / "zookeeper", scope.dir / "oxkeeper"
    for image in old, new:
        image.mkdir()
        shutil.copy(BINARY, image / "oxkeeper")

    for name in "docker-entrypoint.sh", "zkServer.sh":
        (new / name).symlink_to("oxkeeper")

    jars = subprocess.check_output([*ZOOKEEPER, "--classpath"], text=True).strip().split(":")
    for file in *jars, HERE / "zkServer.sh":
        shutil.copy(file, old)
    (old / "java").symlink_to(Path(shutil.which("java")).resolve())
    return {"zookeeper": old, IMAGE: new}


@pytest.fixture
def node(scope):
    images = make_images(scope)
    network = Network(scope)
    router = f"{network.add_host('first').subnet}.1"
    with Node(ControlPlane(scope, router, timeout=600), network, images) as node:
        yield node


class Migration:
    def __init__(self, node, has_claims):
        self.node, self.cluster = node, node.cluster

        values = (ROOT / "packaging/migration/pravega-values.yaml").read_text()
        values = values.replace("syncLimit: 2", "syncLimit: 15\n  maxSessionTimeout: 120000")
        values = values.replace("  enabled: true", f"  enabled: {has_claims}")
        (node.scope.dir / "pravega-values.yaml").write_text(values)

        self.install_operator(has_claims)
        self.follow("await_servers")
        self.cluster.sh(f"kubectl rollout status statefulset/{NAME}")

        hosts = ",".join(f"{NAME}-{n}.{NAME}-headless.default.svc.cluster.local:2181" for n in range(3))
        java = ["java", *QUICK_JVM.split(), "-cp", f"{node.images['zookeeper']}/*", HERE / "Writer.java", hosts]
        self.writer = Process(node.scope, "writer").start([*node.add_host().prefix, *java])

    def install_operator(self, has_claims):
        text = Template((HERE / "operator.yaml").read_text()).safe_substitute(name=NAME, claim=CLAIM * has_claims)
        definition, resource, objects = text.split("---\n", 2)
        create = "kubectl create --filename -"

        self.cluster.sh(create, definition)
        self.cluster.wait("the resource type", lambda: self.cluster.sh(create, resource))
        uid = self.cluster.get(f"zookeepercluster {NAME}")["metadata"]["uid"]
        owner = f"{{apiVersion: zookeeper.pravega.io/v1beta1, kind: ZookeeperCluster, name: {NAME}, uid: {uid}}}"
        self.cluster.sh(create, objects.replace("$owner", owner))

    def follow(self, *steps):
        for step in steps:
            self.cluster.sh(f"{self.node.kubectl_with_exec()}\n{DEFINITIONS}\n{step}")

    def acknowledged(self):
        assert self.writer.process.poll() is None, "the client has lost its session"
        return set(re.findall(r"created /(\S+)\n", self.writer.log.read_text()))

    def addresses(self):
        """The ready pods behind the operator's service for clients."""
        slices = self.cluster.get(f"endpointslices --selector kubernetes.io/service-name={NAME}-client")["items"]
        endpoints = [endpoint for each in slices for endpoint in each["endpoints"] or []]
        return [endpoint["addresses"][0] for endpoint in endpoints if endpoint["conditions"]["ready"]]

    def scrape_targets(self):
        """What a ServiceMonitor for the operator's headless service finds."""
        slices = self.cluster.get(f"endpointslices --selector app={NAME},headless=true")["items"]
        return {
            (endpoint["addresses"][0], port["port"])
            for each in slices
            for endpoint in each["endpoints"] or []
            for port in each["ports"] or []
            if port["name"] == "tcp-metrics"
        }

    def check(self, oxkeepers):
        before = self.acknowledged()
        wait("another write", lambda: self.acknowledged() > before)
        self.cluster.wait("the service", lambda: len(self.addresses()) == 3)
        self.follow("await_servers")

        addresses = self.addresses()
        self.cluster.wait("the scrape targets", lambda: self.scrape_targets() == {(address, 7000) for address in addresses})
        assert sum("oxkeeper" in query((address, 2181), "srvr") for address in addresses) == oxkeepers
        assert IMAGE not in self.node.restarted_images
        for address in addresses:
            client = wire.Client(2181, host=address)
            client.sync()
            assert before <= set(client.children("/"))
            assert client.call(wire.get_data("/zookeeper/config")).count(b"participant") == 3
            client.close()


@pytest.mark.parametrize("has_claims", [True, False], ids=["persistent", "ephemeral"])
def test_to_the_chart_and_back(node, has_claims):
    migration = Migration(node, has_claims)
    migration.check(oxkeepers=0)
    first_pods = set(node.pods)

    migration.follow(STOP_OPERATOR)
    mistakes = {"replicaCount=5": "found 3 pods", f"persistence.enabled={not has_claims}": "claims; set it to"}
    if has_claims:
        mistakes["persistence.layout="] = "layout of Pravega's operator"
    for mistake, message in mistakes.items():
        with pytest.raises(AssertionError, match=message):
            migration.follow(HAND_OVER.replace("--values", f"--set {mistake} --values"))
        migration.follow("kubectl create --filename operator-objects.yaml")

    migration.follow(HAND_OVER)
    migration.check(oxkeepers=0)
    assert set(node.pods) == first_pods

    migration.follow("replace_pods 2")
    migration.check(oxkeepers=1)
    migration.follow("replace_pods 1 0")
    migration.check(oxkeepers=3)

    migration.follow(ROLL_BACK)
    migration.check(oxkeepers=0)

    migration.follow(STOP_OPERATOR, HAND_OVER, "replace_pods 2 1 0")
    migration.check(oxkeepers=3)
    last_pods = set(node.pods)
    migration.follow(FINISH)
    migration.check(oxkeepers=3)
    assert set(node.pods) == last_pods

    with pytest.raises(AssertionError, match="would not find their data"):
        migration.follow("helm upgrade $zk packaging/helm/oxkeeper --reuse-values --set persistence.layout=")
