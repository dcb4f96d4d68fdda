"""A server and a node start in either order after a power cut, while a writer stays off.

The tests share the cluster and run in order.
"""

import json
import subprocess

import pytest
from guests import PC, Guest
from support import run, wait_until

# The hyphen needs an escape in the name of the mount unit.
MOUNT = "/mnt/shared-data"


class Server:
    """An MDS on the network's own address, whose grace period outlasts the tests."""

    def __init__(self, network, programs):
        self._network, self._programs = network, programs
        self.directory = directory = network.directory
        self.file = directory / "data/file"
        self.file.parent.mkdir()
        self.file.write_text("first")
        run([programs / "p2pnfs", "key", "new", "--output", directory / "key"])
        (directory / "mds.yml").write_text(f"""
            role: mds
            state_dir: {directory}/state
            lease_seconds: 1800
            gossip: {{key_file: {directory}/key}}
            admin: {{metrics_listen: "127.0.0.1:9700"}}
            exports:
              - {{path: {directory}/data, pseudo: /data, clients: [{network.cidr}], access: rw,
                  squash: none, serve: {{metadata: true, private: true}}}}
            """)
        self.boot()

    def boot(self):
        command = [self._programs / "p2pnfsd", "--config", self.directory / "mds.yml"]
        self._process = self._network.spawn(command, stdout=subprocess.PIPE)
        assert self._process.stdout.readline().startswith(b"ready")

    def crash(self):
        self._process.kill()
        self._process.wait()

    def p2pnfs(self, *words):
        return self._network.run([self._programs / "p2pnfs", *words]).stdout

    def problem(self, kind):
        """The details of the problems of one kind."""
        problems = json.loads(self.p2pnfs("status", "--json")).get("problems", [])
        return "; ".join(problem["detail"] for problem in problems if problem["kind"] == kind)


@pytest.fixture(scope="module")
def server(network, programs):
    return Server(network, programs)


@pytest.fixture(scope="module")
def node(network, server, deb):
    node = PC(network, "node", memory_mib=2048)
    node.install(deb)
    join = f"p2pnfs join {network.address} --key-file - --export /data --mount {MOUNT}"
    node.run(join, input=(server.directory / "key").read_text())
    return node


def is_referred(node):
    source = node.output(f"findmnt -no SOURCE {MOUNT}")
    print("mounted", source)
    return source.startswith("127.80.")


def test_status_advises_mounting_again_only_while_a_mount_is_at_the_mds(network, server, node):
    assert is_referred(node) and "mount again" not in server.p2pnfs("status")
    node.run(f"mount -t nfs4 {network.address}:/.direct/data /media; ls /media")
    assert "direct_mount" in server.p2pnfs("status")
    node.run(f"umount /media {MOUNT}; mount {MOUNT}")
    wait_until(lambda: "mount again" not in server.p2pnfs("status"), "the advice to end")


@pytest.mark.parametrize("options, version", [
    ("vers=4.0", "NFSv4.0"),
    # Without the ports, mount.nfs asks only rpcbind.
    ("vers=3,nolock,tcp,port=2049,mountport=2049", "NFSv3"),
])
def test_an_old_version_is_reported_until_the_next_mount(network, server, node, options, version):
    assert not node.succeeds(f"mount -t nfs -o retry=0,{options} {network.address}:/data /media")
    assert version in server.problem("client_mount_options")
    node.run(f"umount {MOUNT}; mount {MOUNT}")
    assert not server.problem("client_mount_options")


def test_a_node_that_boots_in_the_grace_period_mounts_its_peer(network, server, node):
    writer = Guest(network, "writer", memory_mib=256)
    writer.run(f"mount -t nfs4 -o X-mount.mkdir {network.address}:/data {MOUNT}")
    for host in node, writer:
        host.run(f"""cd {MOUNT}; cat file; exec 3>{host.name}; flock 3; echo text >&3
            sleep infinity &>/dev/null &""")
        host.crash()
    server.crash()
    server.file.write_text("second")
    server.boot()
    node.boot()
    assert is_referred(node) and not server.problem("mount_not_referred")
    for text in "third", "fourth":
        assert node.output(f"cat {MOUNT}/file") == server.file.read_text()
        server.file.write_text(text)
    assert server.problem("grace_period")


def test_a_node_that_has_given_up_on_the_server_mounts_its_peer_later(server, node):
    timeout = "/etc/systemd/system/mnt-.mount.d/timeout.conf"
    node.write(timeout, "[Mount]\nTimeoutSec=3\n")
    node.crash()
    server.crash()
    node.boot()
    assert not node.succeeds(f"findmnt {MOUNT}")
    node.run(f"rm {timeout}; systemctl daemon-reload")
    server.boot()
    wait_until(lambda: node.succeeds(f"findmnt {MOUNT}"), "the mount")
    assert is_referred(node) and node.output(f"cat {MOUNT}/file") == server.file.read_text()


def test_a_node_whose_peer_is_gone_mounts_the_mds_which_says_why(server, node):
    node.run(f"umount {MOUNT}; systemctl stop p2pnfs-peer; mount {MOUNT}")
    assert not is_referred(node) and "was not running" in server.problem("mount_not_referred")
    assert node.output(f"cat {MOUNT}/file") == server.file.read_text()


def test_a_revoked_peer_is_not_registered(server, node):
    def is_registered():
        return json.loads(node.output("p2pnfs status --json"))["detail"]["registered"]

    node.run("systemctl start p2pnfs-peer")
    wait_until(is_registered, "the registration")
    server.p2pnfs("peers", "revoke", node.address)
    wait_until(lambda: not is_registered(), "the refusal")
    wait_until(lambda: "has been revoked" in node.output("p2pnfs status"), "the reason")
    assert node.output("p2pnfs status").startswith("NOT READY")
