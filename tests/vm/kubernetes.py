"""A Kubernetes cluster with one node, the virtual machine. The control plane and DNS run outside it, unemulated."""

import json
import os
import secrets
import shutil

import pytest

from harness.certificates import certificate
from harness.checks import becomes_true
from harness.environment import BINARY
from harness.launcher import ROOT, Process

from .machine import (
    BUSYBOX,
    GUEST_ADDRESS,
    HOST_ADDRESS,
    PACKAGES,
    WAIT_SECONDS,
    Machine,
    copy,
    copy_libraries,
    root_image,
    run,
)

PATH = ":".join([*(f"{ROOT}/target/{tools}/bin" for tools in ("kubernetes", "dns", "helm")), os.environ["PATH"]])
CLUSTER_TOOLS = "etcd kube-apiserver kube-controller-manager kube-scheduler kubelet kube-proxy kubectl coredns helm"
NEEDS_CLUSTER = pytest.mark.needs(
    "root", "buildah", "openssl", *(shutil.which(tool, path=PATH) or tool for tool in CLUSTER_TOOLS.split())
)

REGISTRY = "localhost"
PODS, SERVICES = "10.244.0.0/24", "10.96.0.0/24"
NODE = "node"
CONTROLLERS = (
    "statefulset,deployment,replicaset,disruption,serviceaccount,garbagecollector,endpointslice,"
    "persistentvolume-binder,root-ca-cert-publisher"
)

CONTAINERD = f"""
version = 2
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "{REGISTRY}/pause:1"
cni.bin_dir = "/usr/local/bin"
"""
CNI = {
    "cniVersion": "1.0.0",
    "name": "pods",
    "plugins": [{"type": "ptp", "ipam": {"type": "host-local", "subnet": PODS, "routes": [{"dst": "0.0.0.0/0"}]}}],
}
KUBELET = {
    "apiVersion": "kubelet.config.k8s.io/v1beta1",
    "kind": "KubeletConfiguration",
    "clusterDNS": [HOST_ADDRESS],
    "clusterDomain": "cluster.local",
    "resolvConf": "",
    "authentication": {"anonymous": {"enabled": True}, "webhook": {"enabled": False}},
    "authorization": {"mode": "AlwaysAllow"},
    "runtimeRequestTimeout": "10m",
}


def build_images(scope, tags):
    """Returns archives of the pause image, and of the image that packaging/Dockerfile builds around the binary."""
    buildah = ["buildah", "--root", scope.dir / "store", "--runroot", scope.dir / "run", "--storage-driver", "vfs"]
    build = [*buildah, "build", "--isolation", "chroot", "--pull-never", "--tag"]
    built, pause = scope.dir / "built", scope.dir / "pause"

    run(ROOT / "packaging/image-tree", BINARY, built / "image")
    copy_libraries(BINARY, built / "image")
    run(*build, "oxkeeper", "--build-context", f"build={built}", "--file", ROOT / "packaging/Dockerfile", built)

    copy(BUSYBOX, pause / "busybox")
    (pause / "Dockerfile").write_text('FROM scratch\nCOPY busybox /\nENTRYPOINT ["/busybox", "sleep", "1d"]\n')
    run(*build, "pause", pause)

    for name, tag in tags.items():
        run(*buildah, "push", name, f"docker-archive:{scope.dir}/{name}.tar:{REGISTRY}/{name}:{tag}")
    return [scope.dir / f"{name}.tar" for name in tags]


class Kubernetes:
    """Its namespace `default` enforces the restricted Pod Security level. The node has REGISTRY/oxkeeper:1."""

    def __init__(self, scope):
        self.scope = scope
        self.kubeconfig = scope.dir / "kubeconfig"
        # Keeps the user's own clusters and caches out of reach.
        self.environment = {"PATH": PATH, "HOME": str(scope.dir), "KUBECONFIG": str(self.kubeconfig)}

        programs = [
            *(PACKAGES / "usr/bin" / name for name in ("containerd", "containerd-shim-runc-v2", "ctr", "runc")),
            *(PACKAGES / "usr/lib/cni" / name for name in ("ptp", "host-local", "loopback")),
            *(shutil.which(name, path=PATH) for name in ("kubelet", "kube-proxy")),
            *(shutil.which(name) for name in ("mount", "umount", "nft")),
        ]
        image = root_image(scope, programs, build_images(scope, {"pause": 1, "oxkeeper": 1}))
        self.machine = Machine(scope, image, memory_mib=3072)

        self.start_control_plane()
        self.start_node()

    def sh(self, script, stdin=""):
        """Runs in a directory from which the manual's path of the chart is valid."""
        return run("bash", "-ec", script, input=stdin, env=self.environment, cwd=self.scope.dir)

    def get(self, what):
        return json.loads(self.sh(f"kubectl get --output json {what}"))

    def wait(self, what, condition):
        """A command that fails counts as false."""
        failures = []

        def is_met():
            try:
                return condition()
            except AssertionError as failure:
                failures[:] = [failure]
                return False

        assert becomes_true(is_met, WAIT_SECONDS, interval=3), f"timed out waiting for {what} {failures}"

    def start(self, command):
        name, *arguments = command.split()
        Process(self.scope, name).start(["setpriv", "--pdeathsig=KILL", shutil.which(name, path=PATH), *arguments])

    def start_control_plane(self):
        home, token = self.scope.dir, secrets.token_hex()
        (home / "packaging").symlink_to(ROOT / "packaging")
        (home / "tokens.csv").write_text(f"{token},admin,admin,system:masters\n")
        certificate(self.scope, "api", f"IP:{HOST_ADDRESS}", key_command="openssl genrsa 2048")
        self.sh(f"""
            kubectl config set-cluster test --server https://{HOST_ADDRESS}:6443 --certificate-authority api.crt --embed-certs
            kubectl config set-credentials test --token {token}
            kubectl config set-context test --cluster test --user test
            kubectl config use-context test
        """)

        self.start("etcd --unsafe-no-fsync")
        # No controller watches the node, so none would remove the taint of a new one.
        self.start(f"""
            kube-apiserver --etcd-servers http://127.0.0.1:2379 --bind-address {HOST_ADDRESS}
            --advertise-address {HOST_ADDRESS} --tls-cert-file {home}/api.crt --tls-private-key-file {home}/api.key
            --token-auth-file {home}/tokens.csv --authorization-mode RBAC --service-cluster-ip-range {SERVICES}
            --service-account-issuer test --service-account-key-file {home}/api.key
            --service-account-signing-key-file {home}/api.key --kubelet-preferred-address-types InternalIP
            --disable-admission-plugins TaintNodesByCondition
        """)
        self.wait("the API server", lambda: self.sh("kubectl get --raw /readyz"))

        client = f"--kubeconfig {self.kubeconfig} --secure-port 0 --leader-elect=false"
        self.start(f"kube-controller-manager {client} --controllers {CONTROLLERS} --root-ca-file {home}/api.crt")
        self.start(f"kube-scheduler {client}")
        (home / "Corefile").write_text(
            f". {{\nkubernetes cluster.local {{\nkubeconfig {self.kubeconfig} test\n}}\n}}\n"
        )
        self.start(f"coredns -conf {home}/Corefile")

        self.sh(f"""
            kubectl label namespace default pod-security.kubernetes.io/enforce=restricted
            ip route add {PODS} via {GUEST_ADDRESS}
            ip route add {SERVICES} via {GUEST_ADDRESS}
        """)

    def start_node(self):
        machine = self.machine.boot()
        machine.write("/etc/kubeconfig", self.kubeconfig.read_text())
        machine.write("/etc/kubelet.json", json.dumps(KUBELET))
        machine.write("/etc/containerd/config.toml", CONTAINERD)
        machine.write("/etc/cni/net.d/pods.conflist", json.dumps(CNI))
        machine.write("/etc/passwd", "root:x:0:0::/:/bin/sh")
        machine.write("/etc/hosts", "127.0.0.1 localhost")
        machine.sh(f"""
            hostname {NODE}
            ip route add default via {HOST_ADDRESS}
            mount --make-rshared /
            modprobe -a overlay veth nf_conntrack
        """)

        machine.spawn("containerd", "containerd")
        self.wait("containerd", lambda: machine.sh("ctr version"))
        machine.sh("for archive in /opt/*.tar; do ctr --namespace k8s.io images import $archive; done")

        machine.spawn(
            "kubelet", f"kubelet --config /etc/kubelet.json --kubeconfig /etc/kubeconfig --node-ip {GUEST_ADDRESS}"
        )
        self.wait("the node", lambda: self.sh(f"kubectl wait --for condition=Ready node/{NODE}"))
        machine.spawn("kube-proxy", "kube-proxy --kubeconfig /etc/kubeconfig --proxy-mode nftables")

    def add_volume(self, name):
        """A local volume, owned by root like a new disk."""
        self.machine.sh(f"mkdir -p /volumes/{name}")
        on_the_node = {"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "In", "values": [NODE]}]}
        spec = {
            "capacity": {"storage": "8Gi"},
            "accessModes": ["ReadWriteOnce"],
            "local": {"path": f"/volumes/{name}"},
            "nodeAffinity": {"required": {"nodeSelectorTerms": [on_the_node]}},
        }
        volume = {"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": name}, "spec": spec}
        self.sh("kubectl create --filename -", json.dumps(volume))

    def describe(self):
        return self.sh("""
            kubectl get pods,pvc --output wide || true
            kubectl get events --sort-by lastTimestamp | tail -n 40
            for pod in $(kubectl get pods --output name); do kubectl logs --prefix --tail 20 $pod || true; done
        """)
