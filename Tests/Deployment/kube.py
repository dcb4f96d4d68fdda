"""A Kubernetes cluster of real components in a private network."""

import base64
import json
import os
import re
import subprocess
from pathlib import Path

from guests import Guest
from support import REPOSITORY, conda, need_packages, run, wait_until

CHART = REPOSITORY / "Configs/helm/p2pnfs"
SCRIPTS = REPOSITORY / "Tests/Deployment"
HELM_3, HELM_4 = "kubernetes-helm=3.19.0", "kubernetes-helm=4.2.0"
SERVER, CLIENT = "kubernetes-server=1.34.3", "kubernetes-client=1.34.3"
POD_RANGE = "10.244.0.0/16"


def tool(package, name):
    """Installs a package from conda-forge and returns the path of one of its programs."""
    return conda(package) / "bin" / name


class Cluster:
    """etcd, the API server and the controller manager. Commands use the namespace p2pnfs."""

    def __init__(self, network, helm=HELM_3):
        need_packages("etcd-server", "openssl", "curl")
        self.network, self.directory, self._helm = network, network.directory, tool(helm, "helm")
        self.etcd = f"https://{network.address}:2379"
        self.config = self.directory / "kubeconfig"
        server = f"https://{network.address}:6443"
        # One certificate serves all components, as servers and as clients.
        script = f"""
            new='openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes'
            $new -subj /CN=ca -keyout ca.key -out ca.crt
            $new -subj /O=system:masters/CN=admin -keyout tls.key -out tls.crt \\
              -CA ca.crt -CAkey ca.key -addext basicConstraints=CA:FALSE \\
              -addext subjectAltName=IP:{network.address},IP:10.96.0.1"""
        run(script, cwd=self.directory)
        self.config.write_text(f"""
            clusters: [{{name: a, cluster: {{server: "{server}", certificate-authority: ca.crt}}}}]
            users: [{{name: a, user: {{client-certificate: tls.crt, client-key: tls.key}}}}]
            contexts: [{{name: a, context: {{cluster: a, user: a, namespace: p2pnfs}}}}]
            current-context: a""")
        etcd = self.start("etcd", f"""
            --listen-client-urls={self.etcd} --advertise-client-urls={self.etcd}
            --cert-file=tls.crt --key-file=tls.key --trusted-ca-file=ca.crt --client-cert-auth
            --unsafe-no-fsync""")
        # An MDS gives up its leadership if etcd has to wait for the CPU.
        run(f"renice -n -10 $(ls /proc/{etcd.pid}/task)", check=False)
        self.start(tool(SERVER, "kube-apiserver"), f"""--etcd-servers={self.etcd}
            --etcd-cafile=ca.crt --etcd-certfile=tls.crt --etcd-keyfile=tls.key
            --advertise-address={network.address} --service-cluster-ip-range=10.96.0.0/24
            --tls-cert-file=tls.crt --tls-private-key-file=tls.key --client-ca-file=ca.crt
            --service-account-issuer={server} --service-account-key-file=tls.crt
            --service-account-signing-key-file=tls.key --authorization-mode=RBAC
            --default-unreachable-toleration-seconds=3600
            --kubelet-preferred-address-types=InternalIP""")
        ready = f"curl --fail --noproxy '*' --cacert {self.directory}/ca.crt {server}/readyz"
        wait_until(lambda: network.run(ready, check=False).returncode == 0, "the API server")
        self.start(tool(SERVER, "kube-controller-manager"), """--kubeconfig=kubeconfig
            --leader-elect=false --secure-port=0 --root-ca-file=ca.crt --flex-volume-plugin-dir=flex
            --pvclaimbinder-sync-period=1s""")

    def start(self, program, options):
        with open(self.directory / f"{Path(program).name}.log", "w") as log:
            command = [program, *options.split()]
            return self.network.spawn(command, cwd=self.directory, stdout=log, stderr=log)

    def shell(self, script, **options):
        """Runs a script that can call kubectl and helm."""
        programs = f"{Path(self._helm).parent}:{Path(tool(CLIENT, 'kubectl')).parent}"
        exports = f"PATH={programs}:$PATH HOME={self.directory} KUBECONFIG={self.config} NO_PROXY=*"
        return self.network.run(f"export {exports}\n{script}", cwd=self.directory, **options)

    def kubectl(self, arguments, **options):
        return self.shell(f"kubectl {arguments}", **options).stdout

    def get(self, what):
        return json.loads(self.kubectl(f"get {what} -o json"))

    def create(self, *objects):
        self.kubectl("create --validate=false -f -", input="".join(map(json.dumps, objects)))

    def secret(self, name):
        entries = self.get(f"secret {name}")["data"].items()
        return {key: base64.b64decode(value).decode() for key, value in entries}

    def install(self, values, arguments="", **options):
        """Installs or upgrades the release p2pnfs."""
        command = f"helm upgrade --install p2pnfs {CHART} --values - {arguments}"
        return self.shell(command, input=json.dumps(values), **options)


class ClusterWithPods(Cluster):
    """A cluster with a scheduler, and with the image and the chart of a release."""

    def __init__(self, network, programs):
        options = ["--binaries", programs, "--fast", "--format", "oci"]
        package = [REPOSITORY / "Tools/package", *options, "--output", network.directory]
        self.image = os.path.abspath(os.environ.get("P2PNFS_OCI") or run(package).stdout.strip())
        self.programs = programs
        super().__init__(network, HELM_4)
        self.start(tool(SERVER, "kube-scheduler"), "--kubeconfig=kubeconfig --leader-elect=false")
        self.shell(f"helm package {CHART}")

    def wait_for_nodes(self, count):
        wait_until(lambda: self.kubectl("get nodes").count(" Ready") >= count, "the nodes", 600)

    def volume(self, name):
        return {"hostPath": {"path": f"{self.directory}/{name}"}}

    def containers(self):
        return set(self.kubectl("get pods -l '!job-name' -o jsonpath='{..containerID}'").split())

    def follow(self, heading, setup=""):
        """Runs the first block of commands under a heading of the guide."""
        return self.shell(f"PATH={self.programs}:$PATH\n{setup}\n{example(heading)}").stdout


def example(heading, language="sh"):
    """Returns the first block in a language under a heading of docs/deploy/kubernetes.md."""
    page = (REPOSITORY / "docs/deploy/kubernetes.md").read_text()
    return re.search(f"# {heading}\n.*?```{language}\n(.*?)```", page, re.S)[1]


def manifest(kind, name, version="v1", labels=None, **fields):
    metadata = {"name": name, "labels": labels}
    return {"apiVersion": version, "kind": kind, "metadata": metadata, **fields}


class Node:
    """The kubelet, kube-proxy and containerd in namespaces; see the script kube-node."""

    def __init__(self, cluster, number):
        need_packages("busybox-static", "iptables", "nftables")
        network = cluster.network
        self.name, self.address = f"node{number}", network.new_address()
        self.pid = network.new_namespace()
        for link in "eth0", "overlay":
            network.run(f"""
                ip link add name {link}-{number} type veth peer name {link} netns {self.pid}
                ip link set {link}-{number} master br0 up""")
        programs = Path(tool(SERVER, "kubelet")).resolve().parent
        script = [SCRIPTS / "kube-node", number, self.address, cluster.image, programs]
        with open(cluster.directory / f"{self.name}.log", "w") as log:
            streams = {"stdin": subprocess.PIPE, "stdout": log, "stderr": log}
            process = subprocess.Popen(self.command(script), cwd=cluster.directory, **streams)
            self._process = network.enter_context(process)

    def mount(self, arguments):
        run(f"nsenter -m -t $(pgrep -x -P {self._process.pid} unshare) mount {arguments}")

    def command(self, command):
        """Returns the arguments that run `command` in the node's network."""
        return ["nsenter", f"--net=/proc/{self.pid}/ns/net", *map(str, command)]


class GuestNode(Guest):
    """A node with an NFS client. It uses the runtime that an earlier `Node` has extracted."""

    def __init__(self, cluster, number):
        self._cluster, self._number = cluster, number
        super().__init__(cluster.network, f"node{number}", memory_mib=2048)

    def boot(self):
        super().boot()
        cluster, number = self._cluster, self._number
        programs = Path(tool(SERVER, "kubelet")).resolve().parent
        self.run("""
            mkdir -p /host; mount -t hostfs -o ro none /host
            ip link add overlay link vec0 type macvlan
            # User-Mode Linux has no nftables for IP, and no clock rate, which the kubelet needs.
            for name in iptables ip6tables; do
              update-alternatives --set $name /usr/sbin/$name-legacy
            done
            modprobe -a overlay bridge veth
            (cat /proc/cpuinfo; echo 'cpu MHz : 1000.0') >/run/cpuinfo
            mount --bind /run/cpuinfo /proc/cpuinfo""")
        cluster.wait_for_nodes(number - 1)
        self.run(f"""cd /host{cluster.directory}
            (sleep infinity | /host{SCRIPTS}/kube-services {number} {self.address} \\
              /host{cluster.image} /host{programs}) &>/var/log/kube.log &""")
