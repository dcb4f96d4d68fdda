"""The first example of docs/deploy/kubernetes.md. Each test continues the one before."""

import hashlib
import json
import os

import pytest
from kube import ClusterWithPods, GuestNode, Node, example, manifest
from support import metric, wait_until

# Reads past the page cache until it is told to stop, and then reads two files that were open all
# the time. The peer opens a small file itself, and a large one at the MDS.
JOB = """
exec 3</models/held-small 4</models/held-large
until [ -e /stop ]; do
  for name in small large; do dd if=/models/$name iflag=direct bs=1M status=none; done | md5sum
  sleep 1
done
(cat <&3; cat <&4) | md5sum >/held
"""
# Appends a line to a file that stays open, and writes and renames a new file, until told to stop.
WRITER = """
exec 3>>/out/log
n=0
until [ -e /stop ]; do
  n=$((n + 1))
  seq $n 2000 | dd of=/out/new bs=64k conv=fsync status=none
  mv /out/new /out/$n
  echo $n >&3
  sleep 0.2
done
exec 3>&-
echo $n
exec sleep infinity
"""
SIZES = {"small": 2**12, "large": 2**21}


def values_file():
    """The guide's values, for a kernel that cannot load the nftables rules."""
    return example("Install the chart", "yaml") + "peer: {protectMountPort: false}\n"


class Site(ClusterWithPods):
    """node1 has the volumes, and therefore the MDS. node2 has an NFS client and the peer."""

    def __init__(self, network, programs):
        super().__init__(network, programs)
        Node(self, 1)
        self.node = GuestNode(self, 2)
        self.wait_for_nodes(2)
        self.shell("mkdir models state; kubectl taint nodes --all p2pnfs/peer-not-ready-")
        # node1 denies SYS_RESOURCE, so neither a peer nor the preflight check should run there.
        self.kubectl("label node node1 node-role.kubernetes.io/control-plane=")
        self.kubectl("taint node node1 storage:PreferNoSchedule")
        contents = {name: os.urandom(size) for name, size in SIZES.items()}
        self.checksum = hashlib.md5(b"".join(contents.values())).hexdigest() + "  -"
        for name, data in contents.items():
            for prefix in "", "held-":
                (self.directory / f"models/{prefix}{name}").write_bytes(data)
        self.shell("chmod -R a+rX models")
        node1 = {"key": "kubernetes.io/hostname", "operator": "In", "values": ["node1"]}
        affinity = {"required": {"nodeSelectorTerms": [{"matchExpressions": [node1]}]}}
        modes, size = {"accessModes": ["ReadWriteOnce"]}, {"storage": "10Gi"}
        for name, claim in ("models", "models"), ("state", "state-p2pnfs-mds-0"):
            self.create(manifest("PersistentVolume", name, spec={
                **modes, **self.volume(name), "capacity": size, "nodeAffinity": affinity,
                "claimRef": {"namespace": "p2pnfs", "name": claim}}))
        (self.directory / "values.yaml").write_text(values_file())
        (self.directory / "reader.yaml").write_text(example("Use the files in a pod", "yaml"))
        namespace, helm, arguments = example("Install the chart").partition("helm ")
        self.shell(namespace)
        claim = {**modes, "resources": {"requests": size}}
        self.create(manifest("PersistentVolumeClaim", "models", spec=claim))
        self.shell(helm + arguments)

    def wait_for_the_peer(self):
        ready = f"curl --fail --noproxy '*' http://{self.node.address}:9700/readyz"
        wait_until(lambda: self.network.run(ready, check=False).returncode == 0, "the peer", 600)

    def start_job(self):
        self.shell(f": >job.log; kubectl -n default exec reader -- sh -ec '{JOB}' &>>job.log &")

    def rounds(self):
        """Checks all that the job has printed, and returns how often it has read the files."""
        lines = (self.directory / "job.log").read_text().splitlines()
        assert set(lines) <= {self.checksum}
        return len(lines)

    def wait_for_reads_through_the_peer(self):
        """Waits for two rounds whose bytes the peer returns, while the MDS serves no READ."""
        mds = self.get("pod p2pnfs-mds-0")["status"]["podIP"]

        def counters():
            peer = metric(self.node, "read_bytes_total", self.node.address)
            return peer, metric(self.node, "reads_total", mds)

        def peer_serves():
            before, rounds = counters(), self.rounds()
            wait_until(lambda: self.rounds() >= rounds + 3, "the job")
            after = counters()
            print("rounds:", rounds, "bytes at the peer and READs at the MDS:", before, after)
            return after[0] - before[0] >= 2 * sum(SIZES.values()) and after[1] == before[1]

        wait_until(peer_serves, "reads through the peer")


@pytest.fixture(scope="module")
def site(network, programs):
    return Site(network, programs)


def test_a_pod_reads_a_claim_through_the_peer_of_its_node(site):
    site.kubectl("cordon node1")
    assert "127.80." in site.follow("Use the files in a pod")
    site.kubectl("uncordon node1")
    site.start_job()
    site.wait_for_reads_through_the_peer()
    assert site.node.output("stat -f -c %T /run/p2pnfs.p2pnfs/mounts-*") == "tmpfs"


def test_the_mount_has_the_read_ahead_of_the_chart(site):
    wait_until(lambda: site.node.read_ahead("/var/lib/kubelet/pods/*/volumes/*~nfs/*") == 512)


@pytest.mark.parametrize("heading", ["Upgrade", "Roll back"])
def test_the_pod_reads_on_while_all_daemons_are_replaced(site, heading):
    containers = site.containers()
    values = values_file() + "placement: {upload_slots: 5}\n"
    (site.directory / "values.yaml").write_text(values)
    site.follow(heading)
    assert containers.isdisjoint(site.containers())
    site.wait_for_reads_through_the_peer()


def test_a_rollback_repairs_an_upgrade_to_a_missing_image(site):
    site.install({"image": {"tag": "missing"}}, "--reuse-values --no-hooks")
    wait_until(lambda: site.kubectl("get pods").count("ImagePull") == 2, "the failure")
    site.follow("Roll back")
    site.wait_for_reads_through_the_peer()


def test_files_that_were_open_all_the_time_can_be_read(site):
    site.kubectl("-n default exec reader -- touch /stop")
    held = wait_until(lambda: site.kubectl("-n default exec reader -- cat /held", check=False))
    assert held.strip() == site.checksum
    assert site.rounds()


def test_a_pod_writes_on_while_its_peer_is_replaced_killed_and_resized(site):
    site.shell("mkdir -m 777 out")
    export = {"volume": site.volume("out"), "claimNamespaces": ["default"],
              "options": {"access": "rw"}}
    # The node is too small for the requests of a large one.
    sizes = {"large": {"resources": {"requests": {"cpu": "200m", "memory": "768Mi"}}}}
    values = {"exports": {"out": export}, "peer": {"sizes": sizes}}
    site.install(values, "--reuse-values --no-hooks --wait")
    peers = "exec p2pnfs-mds-0 -- p2pnfs peers"
    wait_until(lambda: "node2" in site.kubectl(peers, check=False), "the registration")
    site.wait_for_the_peer()
    pod = manifest("Pod", "writer", spec={
        "nodeName": "node2", "restartPolicy": "Never", "terminationGracePeriodSeconds": 1,
        "containers": [{"name": "writer", "image": "busybox:stable",
                        "command": ["sh", "-ec", WRITER],
                        "volumeMounts": [{"name": "out", "mountPath": "/out"}]}],
        "volumes": [{"name": "out", "persistentVolumeClaim": {"claimName": "p2pnfs-out"}}]})
    site.kubectl("-n default create -f -", input=json.dumps(pod))
    out = site.directory / "out"

    def wait_for_writes():
        count = len(os.listdir(out))
        wait_until(lambda: len(os.listdir(out)) > count + 3, "the writer", 600)

    wait_for_writes()
    assert "127.80." in site.kubectl("-n default exec writer -- df /out")
    site.kubectl("delete pod -l app.kubernetes.io/component=peer")
    wait_for_writes()
    site.node.run("kill -KILL $(pgrep --oldest -x p2pnfsd)")
    wait_for_writes()
    site.kubectl("label node node2 p2pnfs/size=large")
    site.kubectl("wait pod -l p2pnfs/size=small --for delete --timeout 9m")
    wait_for_writes()
    status = site.kubectl("exec daemonset/p2pnfs-peer-large -- p2pnfs status --json")
    assert "mount_writes_may_hang" not in status

    site.kubectl("-n default exec writer -- touch /stop")
    count = int(wait_until(lambda: site.kubectl("-n default logs writer"), "the last write"))
    site.kubectl("-n default delete pod writer")

    def lines(first, last):
        return "".join(f"{number}\n" for number in range(first, last + 1))

    assert (out / "log").read_text() == lines(1, count)
    assert [n for n in range(1, count + 1) if (out / str(n)).read_text() != lines(n, 2000)] == []


def test_after_a_reboot_the_pod_reads_through_the_same_peer(site):
    site.node.reboot()
    site.wait_for_the_peer()
    print(wait_until(lambda: site.kubectl("-n default exec reader -- df /models", check=False)))
    site.start_job()
    site.wait_for_reads_through_the_peer()
    assert site.kubectl("exec p2pnfs-mds-0 -- p2pnfs peers identities").count("node2") == 1


def test_uninstalling_leaves_nothing_on_the_node(site):
    site.follow("Uninstall")
    assert not site.containers()
    assert "v4" not in site.node.output("cat /proc/fs/nfsfs/servers")
    search = ["grep", "-rlF", site.secret("p2pnfs-key")["key"], "/run/p2pnfs.p2pnfs", "/var/cache"]
    assert site.node.run(search, check=False).returncode == 1
    # This kernel cannot load the rules. test_helm_pods.py removes them.
    site.node.run("nft() { :; }\n" + example("Clean a node"))
    assert site.node.output("find /etc /run /var/cache -xdev -name '*p2pnfs*'") == ""
