"""The files in Configs/mounts, on a node with the package, systemd and the kernel's NFS client."""

import hashlib
import os
import re
import socket
import subprocess

import pytest
from guests import Guest
from support import REPOSITORY, metric, run, wait_until

EXAMPLES = "/usr/share/p2pnfs/mounts"
FILE_BYTES = 2 << 20
# The mount points of the examples. /data is mounted from the MDS, and /env from the peer.
PLAIN = ["/mnt/data", "/mnt/on-demand", "/nfs/data"]
REFERRED = ["/mnt/env", "/opt/env", "/nfs/env", "/srv/env"]
PEER = "the cluster's mount address"


class Server:
    """An MDS on the network's own address, with files that are each read only once."""

    def __init__(self, network, programs):
        self.directory = directory = network.directory / "mds"
        self.unread = {"data": [], "env": []}
        for export, files in self.unread.items():
            (directory / export).mkdir(parents=True)
            for number in range(12):
                content = os.urandom(FILE_BYTES)
                (directory / export / str(number)).write_bytes(content)
                files.append((number, hashlib.md5(content).hexdigest()))
        run(["chmod", "-R", "a+rX", directory])
        run([programs / "p2pnfs", "key", "new", "--output", directory / "key"])
        (directory / "mds.yml").write_text(f"""
            role: mds
            state_dir: {directory}/state
            gossip: {{key_file: {directory}/key}}
            admin: {{metrics_listen: "127.0.0.1:9700"}}
            # Every other guest counts as a virtual machine on the node.
            localities: [{{cidr: {network.cidr}, node: node}}]
            exports:
              - {{path: {directory}/data, pseudo: /data, clients: [{network.cidr}],
                  serve: {{metadata: false}}}}
              - {{path: {directory}/env, pseudo: /env, clients: [{network.cidr}]}}
            """)
        command = [programs / "p2pnfsd", "--config", directory / "mds.yml"]
        assert network.spawn(command, stdout=subprocess.PIPE).stdout.readline().startswith(b"ready")

    def assert_readable(self, client, directory, export):
        name, digest = self.unread[export].pop()
        assert client.output(f"md5sum {directory}/{name}").split()[0] == digest


@pytest.fixture(scope="module")
def server(network, programs):
    return Server(network, programs)


@pytest.fixture(scope="module")
def node(network, server, deb):
    """A node that has booted with all examples installed."""
    node = Guest(network, "node")
    node.install(deb)
    node.copy(server.directory / "key", "/etc/p2pnfs/key", mode="600")
    node.write("/etc/p2pnfs/peer.yml", """
        role: peer
        mds: mds.example:2049
        cache: {path: /var/cache/p2pnfs, bytes: 1GiB}
        gossip: {key_file: /etc/p2pnfs/key}
        admin: {metrics_listen: "127.0.0.1:9700"}
        """)
    node.run(f"""
        chown p2pnfs /etc/p2pnfs/key
        echo {network.address} mds.example >>/etc/hosts
        cd {EXAMPLES}
        cat fstab >>/etc/fstab
        cp opt-env.mount opt-env.automount /etc/systemd/system/
        cp p2pnfs.autofs /etc/auto.master.d/
        cp auto.p2pnfs /etc/
        ./read-ahead.sh 4096 mds.example
        for name in data env; do
          sed "s/opt/srv/g; s/env/$name/g" opt-env.mount >/etc/systemd/system/srv-$name.mount
        done
        install -D -m 644 -t /etc/nfs.conf.d gateway.conf
        install -D -m 644 -t /etc/exports.d gateway.exports
        systemctl enable --no-reload p2pnfs-peer opt-env.automount autofs nfs-server""")
    node.reboot()
    return node


def mounted_address(node, directory):
    """Uses `directory`, and returns the address of the server that the kernel sends calls to."""
    options = node.output(f"ls {directory}/ >/dev/null; findmnt -nt nfs4 -o OPTIONS {directory}")
    address = re.search(r",addr=([\d.]+)", options)[1]
    return PEER if address.startswith("127.80.") else address


def bytes_from_peer(node):
    return metric(node, "read_bytes_total")


def test_the_boot_has_no_failed_unit_and_no_ordering_cycle(node):
    assert node.output("systemctl --failed --no-legend") == ""
    assert "ordering cycle" not in node.output("journalctl --boot")


@pytest.mark.parametrize("directory", PLAIN + REFERRED)
def test_a_mount_reads_through_the_peer(network, server, node, directory):
    export, address = ("env", PEER) if directory in REFERRED else ("data", network.address)
    assert mounted_address(node, directory) == address
    before = bytes_from_peer(node)
    server.assert_readable(node, directory, export)
    assert bytes_from_peer(node) - before >= FILE_BYTES


def test_the_read_ahead_applies_to_every_mount_of_the_cluster_and_to_no_other(node):
    assert {node.read_ahead(directory) for directory in PLAIN + REFERRED} == {4096}
    # To a rule for another port, the MDS is another server.
    node.run(f"""{EXAMPLES}/read-ahead.sh 2048 mds.example:2051
        mount -t nfs4 -o X-mount.mkdir,nosharecache mds.example:/data /mnt/other""")
    assert [node.read_ahead(f"/mnt/{name}") for name in ("env", "data", "other")] == [2048, 4096, 128]
    node.run("umount /mnt/other")


@pytest.mark.quick
@pytest.mark.parametrize("endpoint, entry", [
    ("192.0.2.1", "c0000201 +801"),
    ("192.0.2.1:2050", "c0000201 +802"),
    ("2001:db8::a", "20010db800000000000000000000000a +801"),
    ("[2001:DB8:1::]:2050", "20010db8000100000000000000000000 +802"),
])
def test_the_read_ahead_rule_names_a_server_as_the_kernel_does(tmp_path, endpoint, entry):
    script = REPOSITORY / "Configs/mounts/read-ahead.sh"
    run([script, "0", endpoint], env=os.environ | {"RULES_DIRECTORY": str(tmp_path)})
    assert f"|{entry})" in next(tmp_path.iterdir()).read_text()


def test_a_plain_autofs_entry_works_without_rpcbind_on_the_mds(network, node):
    node.write("/etc/auto.master.d/plain.autofs", "/plain /etc/auto.plain\n")
    node.write("/etc/auto.plain", "* mds.example:/&\n")
    node.run("systemctl restart autofs")
    assert mounted_address(node, "/plain/data") == network.address


def test_an_nfsv3_client_reads_through_the_gateways_peer(network, server, node):
    client = Guest(network, "client", memory_mib=256)
    for export in "data", "env":
        path = f"/srv/{export}"
        client.run(f"mkdir {path}; mount -t nfs -o vers=3,nolock {node.address}:{path} {path}")
        before = bytes_from_peer(node)
        server.assert_readable(client, path, export)
        assert bytes_from_peer(node) - before >= FILE_BYTES
    client.power_off()


def test_an_upgrade_replaces_the_peer_without_unmounting(server, node, deb):
    def invocations():
        units = "p2pnfs-peer mnt-data.mount mnt-env.mount opt-env.mount autofs"
        return node.output(f"systemctl show --value -p InvocationID {units}").split()

    node.run("ls /opt/env/")
    child = "pgrep -nx p2pnfsd"
    before = invocations()
    old = node.output(child)
    node.install(deb)
    assert node.output(child) != old and invocations() == before
    server.assert_readable(node, "/mnt/data", "data")
    server.assert_readable(node, "/mnt/env", "env")
    assert mounted_address(node, "/mnt/env") == PEER
    assert "until this node's mounts are gone" not in node.output("journalctl -b -u p2pnfs-peer")


@pytest.fixture(params=["node", "virtual machine"])
def client(request, network, node):
    """A host whose /etc/fstab has mounted the node's peer on /mnt/env."""
    if request.param == "node":
        yield node
        return
    client = Guest(network, f"vm{os.urandom(2).hex()}", memory_mib=256)
    client.write("/etc/fstab", f"{network.address}:/env /mnt/env nfs4 ro,X-mount.mkdir 0 0\n")
    client.run("mount -a")
    assert mounted_address(client, "/mnt/env") == node.address
    yield client
    client.power_off()


def test_mount_a_adds_no_second_mount_even_if_the_peer_is_drained_or_stopped(network, node, client):
    count = "grep -c ' /mnt/env nfs4 ' /proc/mounts"
    for command in "true", "p2pnfs drain --wait", "p2pnfs undrain":
        node.run(command)
        client.run("mount -a")
        assert client.output(count) == "1", command

    # With expired attributes, mount.nfs would wait for the peer before it calls the MDS.
    client.run("stat --cached=never /mnt/env")
    node.run("systemctl kill --kill-whom main --signal INT p2pnfs-peer; systemctl stop p2pnfs-peer")
    before = metric(network, "referrals_total")
    mount = network.spawn(client.command("mount -a"), stdin=subprocess.DEVNULL)
    wait_until(lambda: mount.poll() is not None or metric(network, "referrals_total") > before)
    node.run("systemctl start p2pnfs-peer")
    assert mount.wait(timeout=180) == 0 and client.output(count) == "1"


def test_doctor_says_that_a_kernel_without_nftables_leaves_the_port_unprotected(node):
    assert not node.succeeds("nft list table inet p2pnfs")
    drop_in = "/run/systemd/system/p2pnfs-peer.service.d/unprotected.conf"
    restart = "systemctl daemon-reload; systemctl restart p2pnfs-peer"
    node.write(drop_in, "[Service]\nUnsetEnvironment=P2PNFSD_PORT_PROTECTED\n")
    node.run(restart)
    doctor = "p2pnfs doctor --config /etc/p2pnfs/peer.yml --no-disk"
    wait_until(lambda: "any local user could answer" in node.output(doctor, check=False), "doctor")
    assert "served by this node's peer" in node.output(doctor, check=False)
    node.run(f"rm {drop_in}; {restart}")


def test_a_peer_that_is_stopped_first_serves_until_it_is_unmounted(server, node):
    node.run("systemctl stop --no-block p2pnfs-peer")
    log = "journalctl -b -u p2pnfs-peer"
    wait_until(lambda: "until this node's mounts are gone" in node.output(log), "the signal")
    server.assert_readable(node, "/mnt/env", "env")
    node.run("systemctl stop nfs-server autofs /mnt/env /opt/env /srv/env p2pnfs-peer")
    assert "stopping with mounts" not in node.output(log)
    assert node.output("systemctl show --value -p Result p2pnfs-peer") == "success"
    # Stopping /mnt/env also stopped this target, which orders the next test's shutdown.
    node.run("systemctl start p2pnfs-peer nfs-server autofs remote-fs.target")
    assert mounted_address(node, "/mnt/env") == PEER


def test_a_shutdown_unmounts_everything_before_the_peer_stops(node):
    node.run(f"""
        mkdir /mnt/manual
        mount -t nfs4 mds.example:/ /mnt/manual
        for directory in {" ".join(PLAIN + REFERRED)} /mnt/manual/env; do
          systemd-run -p Type=exec -p After='remote-fs.target autofs.service' \\
            -p StandardInput=file:$(ls $directory/0) sleep infinity
        done""")
    node.write("/run/systemd/system/p2pnfs-peer.service.d/record.conf",
               "[Service]\nExecStop=+/bin/cp /proc/1/mounts /var/cache/p2pnfs/mounts-at-stop\n")
    node.run("systemctl daemon-reload")
    node.reboot()
    assert node.output("sed -n /nfs4/p /var/cache/p2pnfs/mounts-at-stop") == ""
    assert not re.search("timed out|not responding", node.console.read_text(errors="replace"))


@pytest.fixture
def change_peer(node):
    """Stops the peer and its mounts, and applies a sed script to peer.yml for one test."""
    yield lambda script: node.run(f"""
        systemctl stop nfs-server autofs /mnt/env /opt/env /srv/env
        systemctl stop p2pnfs-peer
        sed -i.good '{script}' /etc/p2pnfs/peer.yml""")
    node.run("""
        systemctl stop opt-env.mount
        mv /etc/p2pnfs/peer.yml.good /etc/p2pnfs/peer.yml
        systemctl restart p2pnfs-peer""")


@pytest.mark.parametrize("script, state", [("s/role/rule/", "failed"), ("s/:2049/:9/", "active")])
def test_a_broken_peer_blocks_no_mount(network, server, node, change_peer, script, state):
    change_peer(script)
    node.run("systemctl start p2pnfs-peer opt-env.mount", check=False)
    assert node.output("systemctl is-active p2pnfs-peer", check=False) == state
    assert mounted_address(node, "/opt/env") == network.address
    server.assert_readable(node, "/opt/env", "env")
    findings = node.output("p2pnfs doctor --config /etc/p2pnfs/peer.yml.good", check=False)
    assert "/opt/env sends all lookups" in findings and "was not running" in findings


@pytest.mark.quick
def test_a_peer_that_only_listens_does_not_yet_tell_systemd_that_it_is_ready(network, programs):
    directory = network.directory
    run([programs / "p2pnfs", "key", "new", "--output", directory / "key"])
    (directory / "peer.yml").write_text(f"""
        role: peer
        mds: 127.0.0.1:9
        listen: 127.0.0.1:0
        cache: {{path: {directory}/cache, bytes: 1GiB}}
        gossip: {{key_file: {directory}/key, listen: "127.0.0.1:0"}}
        admin: {{listen: "127.0.0.1:0"}}
        """)
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as manager:
        manager.bind(f"{directory}/notify")
        manager.settimeout(180)
        network.spawn(
            [programs / "p2pnfsd", "--config", directory / "peer.yml"],
            env=os.environ | {"NOTIFY_SOCKET": manager.getsockname()},
        )
        message = b""
        while b"STATUS=Waiting to register" not in message:
            message = manager.recv(4096)
            assert b"READY=1" not in message
