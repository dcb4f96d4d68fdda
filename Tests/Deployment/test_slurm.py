"""Configs/slurm, as the package installs it, under a real slurmctld and two slurmd."""

import json
from types import SimpleNamespace

import pytest
from support import Container, self_signed, wait_until

HOOKS = "/usr/share/p2pnfs/slurm"
CACHE = "/var/cache/p2pnfs"
IN_PEER = "nsenter --mount --target $(systemctl show -P MainPID p2pnfs-peer)"


@pytest.fixture(scope="module")
def cluster(network, deb):
    hosts = head, *nodes = [Container(network, name) for name in ("head", "node1", "node2")]
    for host in hosts:
        host.install(deb)
        host.write("/etc/hosts", "".join(f"{h.address} {h.name}\n" for h in hosts))
        # No job uses control groups, but the v2 plugin fails on a machine that also has v1.
        host.write("/etc/slurm/cgroup.conf", "CgroupPlugin=cgroup/v1\n")
        host.write("/etc/slurm/slurm.conf", f"""
            ClusterName=test
            SlurmctldHost=head
            SlurmUser=slurm
            StateSaveLocation=/var/lib/slurm/slurmctld
            SlurmdSpoolDir=/var/lib/slurm/slurmd
            ProctrackType=proctrack/linuxproc
            MessageTimeout=60
            Include {HOOKS}/slurm.conf
            HealthCheckInterval=5
            ResumeProgram=/bin/true
            SuspendTime=86400
            NodeName=node[1-2]
            PartitionName=all Nodes=ALL Default=YES\n""".replace("    ", ""))

    certificate, key = self_signed(network.directory, head.address)
    head.copy(certificate, "/etc/p2pnfs/admin-ca.crt")
    head.copy(key, "/etc/p2pnfs/admin.key", "600")
    head.write("/etc/p2pnfs/mds.yml", f"""
        role: mds
        state_dir: /var/lib/p2pnfs
        exports: [{{path: /srv, pseudo: /, clients: [{network.cidr}]}}]
        gossip: {{key_file: /etc/p2pnfs/key}}
        admin:
          listen: 0.0.0.0:9701
          token_file: /etc/p2pnfs/admin-token
          tls: {{cert_file: /etc/p2pnfs/admin-ca.crt, key_file: /etc/p2pnfs/admin.key}}""")
    # The test cannot cut a host's power, so this records what the MDS knew at that moment.
    head.write("/usr/local/sbin/power-off", f"""#!/bin/sh
        p2pnfs peers --json --admin {head.address} --admin-ca /etc/p2pnfs/admin-ca.crt \
          --token-file /etc/p2pnfs/slurm-token >/tmp/peers-$1
        test ! -e /tmp/power-fails && mv /tmp/peers-$1 /tmp/off-$1""", "755")
    head.run(f"""
        cd /srv; mkdir images images-other
        for file in images/a images-other/b; do head -c 1M /dev/urandom >$file; done
        ln -s ../images-other images/link
        cd /etc/p2pnfs; p2pnfs key new --output key; p2pnfs key new --output admin-token
        install -o slurm -m 0600 admin-token /etc/p2pnfs/slurm-token
        # No server listens at the first address.
        sed 's/mds.example.org/127.0.0.1:1 {head.address}/' {HOOKS}/slurm.ini >slurm.ini
        systemctl start p2pnfs-mds munge slurmctld""")
    for node in nodes:
        node.write("/etc/p2pnfs/key", head.output("cat /etc/p2pnfs/key"), "600")
        node.write("/etc/p2pnfs/peer.yml", """
            role: peer
            mds: head
            cache: {path: /var/cache/p2pnfs, bytes: 64MiB}
            gossip: {key_file: /etc/p2pnfs/key}""")
        node.run("chown p2pnfs /etc/p2pnfs/key; systemctl start p2pnfs-peer munge slurmd")
    return SimpleNamespace(head=head, node1=nodes[0], node2=nodes[1])


@pytest.fixture
def head(cluster):
    """The controller, once the MDS and both peers serve."""
    head = cluster.head
    head.run("systemctl start p2pnfs-mds")
    serving = {"node1": "serving", "node2": "serving"}
    wait_until(lambda: states(head.output("p2pnfs peers --json")) == serving, "the peers")
    return head


def states(peers):
    return {peer["name"]: peer["state"] for peer in json.loads(peers)["peers"]}


def fetched_bytes(node):
    return json.loads(node.output("p2pnfs status --json"))["counters"]["received_block_bytes"]


def submit(head, node, comment):
    """Runs a job of an unprivileged user, which must succeed. Returns the prolog's log line."""
    job = head.output(["runuser", "-u", "games", "--", "sbatch", "--wait", "--parsable", "-w", node,
                       f"--comment={comment}", "--output=/dev/null", "--wrap=true"])
    line = f"journalctl -q -t p2pnfs-slurm -o cat --grep '^job {job} '"
    return wait_until(lambda: head.output(line, check=False), "the prolog's log")


def reason(head):
    return head.output("sinfo --noheader --Node --nodes=node1 --format=%E")


def test_the_prolog_warms_only_the_nodes_of_the_job(cluster, head):
    assert "warmed /images on node1" in submit(head, "node1", "other words p2pnfs-warm=/images")
    assert 2**20 <= fetched_bytes(cluster.node1) < 2 * 2**20
    assert fetched_bytes(cluster.node2) == 0


@pytest.mark.parametrize("path", [
    "/images-other", "/images/../images-other", "/images/link/b", "/images/link",
    "/images,--peers=node2", "/images/$(id>/tmp/ran)",
])
def test_a_job_with_a_forbidden_path_runs_and_warms_nothing(cluster, head, path):
    assert "not warmed" in submit(head, "node2", f"p2pnfs-warm={path}")
    assert fetched_bytes(cluster.node2) == 0
    assert not head.succeeds("test -e /tmp/ran")


def test_an_mds_outage_stops_neither_jobs_nor_nodes_nor_power_saving(cluster, head):
    head.run("systemctl stop p2pnfs-mds")
    wait_until(lambda: not cluster.node1.succeeds("p2pnfs status --ready"))
    cluster.node1.run(f"{HOOKS}/health-check")
    assert reason(head) == "none"
    assert "no MDS lists its peers" in submit(head, "node1", "p2pnfs-warm=/images")
    head.run(f"runuser -u slurm {HOOKS}/suspend node1; rm /tmp/off-node1")


@pytest.mark.parametrize("fault, repair, expected", [
    ("systemctl stop p2pnfs-peer", "systemctl start p2pnfs-peer", "the peer does not reply"),
    (f"{IN_PEER} mount -t tmpfs -o ro none {CACHE}", f"{IN_PEER} umount -l {CACHE}", "cache_"),
], ids=["peer", "cache"])
def test_a_node_gets_no_jobs_until_its_fault_is_repaired(cluster, head, fault, repair, expected):
    cluster.node1.run(fault)
    wait_until(lambda: reason(head).startswith(f"p2pnfs: {expected}"), "the drain")
    cluster.node1.run(repair)
    wait_until(lambda: head.output("sinfo -hN -n node1 -o '%T %E'") == "idle none", "the return")


def test_the_health_check_keeps_the_drain_of_an_operator(cluster, head):
    head.run("scontrol update NodeName=node1 State=DRAIN Reason=fan")
    for action in "stop", "start":
        cluster.node1.run(f"systemctl {action} p2pnfs-peer; {HOOKS}/health-check")
        assert reason(head) == "fan"


def test_a_peer_serves_again_if_its_node_cannot_be_powered_off(cluster, head):
    assert not head.succeeds(f"touch /tmp/power-fails; runuser -u slurm {HOOKS}/suspend node1")
    assert states(head.output("rm /tmp/power-fails; cat /tmp/peers-node1"))["node1"] == "draining"
    wait_until(lambda: cluster.node1.succeeds("p2pnfs status --ready"), "the peer")


def test_a_peer_is_drained_before_power_down_and_serves_after_its_next_start(cluster, head):
    head.run("scontrol update NodeName=node2 State=POWER_DOWN")
    peers = wait_until(lambda: head.output("cat /tmp/off-node2", check=False), "the power-down")
    assert states(peers) == {"node1": "serving", "node2": "draining"}
    cluster.node2.run("systemctl restart p2pnfs-peer")
    assert states(head.output("p2pnfs peers --json")).get("node2") == "serving"


def test_a_peer_that_lost_its_cache_is_warmed_again(cluster, head):
    cluster.node1.run(f"systemctl stop p2pnfs-peer; rm -r {CACHE}; systemctl start p2pnfs-peer")
    wait_until(lambda: cluster.node1.succeeds("p2pnfs status --ready"), "the new peer")
    head.run("p2pnfs peers | grep 'node1.*serving'")
    head.run("scontrol update NodeName=node1 State=IDLE")
    assert "warmed /images on node1" in submit(head, "node1", "p2pnfs-warm=/images")
    assert fetched_bytes(cluster.node1) >= 2**20
