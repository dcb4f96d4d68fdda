"""The chart and the image on two nodes with real kubelets. Each test continues the one before."""

import json
import os
import re

import pytest
from guests import Guest
from kube import POD_RANGE, ClusterWithPods, Node, example, manifest
from realm import Realm
from support import run, wait_until

SERVICE = "p2pnfs-mds.p2pnfs.svc.cluster.local"


class Installation(ClusterWithPods):
    def __init__(self, network, programs):
        super().__init__(network, programs)
        self.nodes = [Node(self, number) for number in (1, 2)]
        self.shell("umask 022; mkdir export state0 state1; head -c 1M /dev/urandom >export/file")
        for name in "state0", "state1":
            spec = {"capacity": {"storage": "10Gi"}, "accessModes": ["ReadWriteOnce"]}
            self.create(manifest("PersistentVolume", name, spec={**spec, **self.volume(name)}))
        self.values = {
            "clients": [network.cidr, POD_RANGE],
            "exports": {"models": {"volume": self.volume("export")}},
            "peer": {
                "startupTaint": {"enabled": True},
                # These nodes deny SYS_RESOURCE.
                "securityContext": {"capabilities": {"add": []}},
            },
            "mds": {"config": {"lease_seconds": 10}},
        }
        self.wait_for_nodes(2)

    def upgrade(self):
        self.install(self.values, "--wait --timeout 9m")
        self.kubectl("rollout status statefulset/p2pnfs-mds daemonset/p2pnfs-peer")

    def leader(self):
        return self.kubectl("get service p2pnfs-mds -o jsonpath='{.spec.selector.*}'")

    def read_through_peers(self):
        """Reads the file with a layout on each node, from the Service's address."""
        service = self.get("service p2pnfs-mds")["spec"]["clusterIP"]
        read = [self.programs / "p2pnfs", "bench", "read", service, "models/file"]
        read += "--route layout --seconds 1 --rate 20 --size 64KiB --copy export/file".split()
        for node in self.nodes:
            def reads():
                result = run(node.command(read), check=False, cwd=self.directory)
                print(node.name, result.stdout, result.stderr)
                return result.returncode == 0 and re.match(r"[1-9]\d* per second", result.stdout)

            wait_until(reads, f"a read through the peer on {node.name}")


@pytest.fixture(scope="module")
def cluster(network, programs):
    cluster = Installation(network, programs)
    (cluster.directory / "values.yaml").write_text(json.dumps(cluster.values))
    cluster.follow("Install the chart")
    return cluster


def test_peers_remove_the_startup_taint(cluster):
    wait_until(lambda: "peer-not-ready" not in cluster.kubectl("get nodes -o jsonpath={..taints}"))


def test_nodes_read_through_their_own_peers_despite_masquerading(cluster):
    cluster.read_through_peers()


def test_nodes_have_the_rules_that_protect_the_mount_port(cluster):
    for node in cluster.nodes:
        assert "990" in run(node.command("nft -n list set inet p2pnfs owners".split())).stdout


def test_the_guide_removes_those_rules(cluster):
    node = cluster.nodes[0]
    run(node.command(re.search("^nft .*", example("Clean a node"), re.M)[0].split()))
    assert "p2pnfs" not in run(node.command(["nft", "list", "tables"])).stdout


def test_peers_have_the_locality_of_their_nodes(cluster):
    peers = cluster.follow("Operate the cluster")
    assert re.search("node1 .* a/01 ", peers) and re.search("node2 .* a/02 ", peers)


def test_a_support_bundle_can_be_collected(cluster):
    cluster.follow("Troubleshoot")
    assert "mds.yml" in cluster.shell("tar -tzf bundle.tar.gz").stdout


def test_the_key_is_rotated_without_a_restart(cluster):
    containers, former = cluster.containers(), cluster.secret("p2pnfs-key")["key"]
    logs = "logs -l app.kubernetes.io/name=p2pnfs --tail -1"
    for count, step in enumerate(["add", "use", "drop"], 1):
        cluster.follow("Rotate the cluster key", f"step={step}")
        wait_until(lambda: cluster.kubectl(logs).count("cluster keys reloaded") == 3 * count, step)
    assert former not in cluster.secret("p2pnfs-key")["key"]
    cluster.kubectl("exec daemonset/p2pnfs-peer -- test -L /run/peer/gossip.key_file")
    cluster.read_through_peers()
    assert cluster.containers() == containers


def test_a_replaced_token_stops_working(cluster):
    def status(token):
        curl = f"curl -so /dev/null -w '%{{http_code}}' -H 'Authorization: Bearer {token}'"
        return cluster.kubectl(f"exec p2pnfs-mds-0 -- {curl} http://127.0.0.1:9701/v1/status")

    former = cluster.secret("p2pnfs-tokens")["admin-token"]
    assert status(former) == "200"
    cluster.follow("Replace a token")
    wait_until(lambda: status(former) == "401", "the reload")
    assert status(cluster.secret("p2pnfs-tokens")["admin-token"]) == "200"


def test_changed_clients_are_applied_without_a_restart(cluster):
    containers = cluster.containers()
    cluster.values["clients"].append("192.0.2.0/24")
    cluster.upgrade()
    wait_until(lambda: '"changed":"exports"' in cluster.kubectl("logs p2pnfs-mds-0"), "the reload")
    assert cluster.containers() == containers


@pytest.mark.parametrize("setting, message", [
    ("mds.config.lease_secnds=30", "lease_secnds"),
    ("peer.securityContext.capabilities.add={SYS_RESOURCE}", "If it denies SYS_RESOURCE, set"),
])
def test_an_upgrade_that_cannot_work_says_why_and_changes_nothing(cluster, setting, message):
    def state():
        generations = cluster.kubectl("get statefulsets,daemonsets -o jsonpath={..generation}")
        return generations, cluster.containers(), cluster.get("configmap p2pnfs-mds")

    before = state()
    result = cluster.install(cluster.values, f"--set {setting}", check=False)
    print(result.stdout, result.stderr)
    assert result.returncode != 0 and message in cluster.kubectl("logs job/p2pnfs-preflight")
    assert state() == before


def test_peers_serve_without_the_capability_that_their_nodes_deny(cluster):
    status = "exec daemonset/p2pnfs-peer -- p2pnfs status --json"
    wait_until(lambda: json.loads(cluster.kubectl(status))["detail"]["serves_mounts"], "the export")
    cluster.read_through_peers()


def test_a_directory_with_other_files_does_not_become_a_cache(cluster):
    directory = cluster.directory / "export"
    cluster.install(cluster.values, f"--set peer.cacheHostPath={directory}")
    wait_until(lambda: "name a new directory" in cluster.kubectl("get pods -o json"), "the refusal")
    assert (directory.stat().st_uid, directory.stat().st_mode & 0o777) == (0, 0o755)
    cluster.upgrade()


def test_an_export_waits_for_the_mount_of_its_node(cluster):
    def is_waiting():
        return "export_waiting" in cluster.kubectl("exec p2pnfs-mds-0 -- p2pnfs status --json")

    cluster.shell("mkdir -p disks/late")
    cluster.values["exports"]["late"] = {"volume": cluster.volume("disks"), "mountpoint": "late"}
    cluster.upgrade()
    del cluster.values["exports"]["late"]
    wait_until(is_waiting, "the problem")
    for node in cluster.nodes:
        node.mount(f"-t tmpfs tmpfs {cluster.directory}/disks/late")
    wait_until(lambda: not is_waiting(), "the export")


@pytest.fixture(scope="module")
def realm(cluster):
    """Adds the Kerberos export /home. The nodes have no keytabs yet."""
    realm = Realm(cluster.network)
    realm.add_key(f"nfs/{SERVICE}", cluster.directory / "mds.keytab")
    cluster.follow("Kerberos")
    cluster.shell(f"mkdir -m 755 home; install -d -o {realm.uid} -m 700 home/alice")
    # Masquerading changes the source port of a client outside the cluster.
    options = {"access": "rw", "sec": ["krb5p"], "serve": {"private": True}, "secure": False}
    cluster.values["exports"]["home"] = {"volume": cluster.volume("home"), "options": options}
    users = {"passwd": f"alice:x:{realm.uid}:100::/:\n", "group": "users:x:100:\n"}
    cluster.values["kerberos"] = {
        "mdsKeytabSecret": "p2pnfs-keytab", "peerKeytabHostPath": "/var/keytab",
        "files": realm.files | users}
    cluster.upgrade()
    return realm


def test_the_mds_maps_a_kerberos_user(cluster, realm):
    client = Guest(cluster.network, "client")
    address = cluster.get("service p2pnfs-mds")["spec"]["clusterIP"]
    realm.join(client, {address: SERVICE})
    client.run(f"""ip route add {address} via {cluster.nodes[0].address}
        systemctl start rpc-gssd; mount -t nfs4 {address}:/home /mnt""")
    realm.as_alice(client, "touch /mnt/alice/new")
    assert (cluster.directory / "home/alice/new").stat().st_uid == realm.uid
    client.run("umount /mnt")
    client.power_off()


def test_a_running_peer_finds_the_kerberos_key_of_its_node(cluster, realm):
    def lacks_key(node):
        pods = f"-l app.kubernetes.io/component=peer --field-selector spec.nodeName={node}"
        status = cluster.kubectl(f"exec $(kubectl get pods {pods} -o name) -- p2pnfs status --json")
        return "kerberos_keytab_unusable" in status

    wait_until(lambda: lacks_key("node1") and lacks_key("node2"), "the problem")
    # The directory node1 is that node's /var.
    keytab = cluster.directory / "node1/keytab/krb5.keytab"
    realm.add_key("nfs/node1.example.org", keytab)
    os.chown(keytab, 990, 990)
    wait_until(lambda: not lacks_key("node1"), "the keytab")
    assert lacks_key("node2")


def test_a_single_mds_is_converted_to_failover(cluster):
    cluster.follow("Run the MDS with failover")
    failover = {"enabled": True, "endpoints": [cluster.etcd], "tlsSecret": "p2pnfs-etcd"}
    cluster.values["mds"]["config"]["failover"] = {"lease_seconds": 20}
    # The profile of Debian 12's containerd blocks name_to_handle_at(2).
    cluster.values["mds"]["seccompProfile"] = {"type": "Unconfined"}
    for replicas in 1, 2:
        cluster.values["mds"]["failover"] = {**failover, "replicas": replicas}
        cluster.upgrade()
        cluster.read_through_peers()
    wait_until(lambda: cluster.get("pdb p2pnfs-mds")["status"]["disruptionsAllowed"] == 1)


def test_the_service_follows_the_leader(cluster):
    former = cluster.leader()
    cluster.kubectl(f"delete pod {former}")
    wait_until(lambda: cluster.leader() != former, "the new selector")
    cluster.read_through_peers()


def test_an_upgrade_replaces_all_pods_and_peers_keep_their_identities(cluster):
    containers = cluster.containers()
    cluster.values["placement"] = {"upload_slots": 5}
    cluster.upgrade()
    cluster.read_through_peers()
    assert containers.isdisjoint(cluster.containers())
    command = "exec service/p2pnfs-mds -- p2pnfs peers identities"
    identities = wait_until(lambda: cluster.kubectl(command, check=False), "the leader")
    assert sorted(re.findall(r"\bnode\d\S*", identities)) == ["node1", "node2"]


def test_the_standby_takes_over_when_the_node_of_the_leader_fails(cluster):
    former = cluster.leader()
    name = cluster.get(f"pod {former}")["spec"]["nodeName"]
    cluster.network.run(f"ip link set eth0-{name[-1]} down; ip link set overlay-{name[-1]} down")
    cluster.nodes = [node for node in cluster.nodes if node.name != name]
    wait_until(lambda: cluster.leader() != former, "the new selector")
    cluster.read_through_peers()
