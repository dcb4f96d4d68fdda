"""Stopping a peer, leaving, removing the package, and the host's firewall. The tests run in order."""

import re
import subprocess

import pytest
from guests import PC
from support import REPOSITORY, Container, wait_until

STATE = """find /etc/p2pnfs /etc/systemd/system /etc/udev/rules.d /var/cache/p2pnfs/identity \
    /usr/bin/p2pnfsd -path '*p2pnfs*' 2>/dev/null | sort
    cat /etc/fstab; grep nfs4 /proc/mounts || true; nft list tables
    systemctl is-active p2pnfs-peer p2pnfs-port || true"""
RULES = "nft list table inet p2pnfs | grep 'jump handshake'"
KILL = "systemctl kill --kill-whom main --signal INT p2pnfs-peer"


@pytest.fixture(scope="module")
def server(network, deb):
    host = Container(network, "server")
    host.install(deb)
    host.run(f"""mount -t tmpfs -o mode=755 tmpfs /srv; mkdir /srv/sub; seq 9999 >/srv/file
        p2pnfs init /srv --clients {network.cidr} --metadata --writable""")
    return host


@pytest.fixture(scope="module")
def machine(network, deb):
    host = PC(network, "node")
    host.install(deb)
    host.run("echo 'other.invalid:/srv /other nfs4 noauto 0 0' >>/etc/fstab")
    host.run("systemctl enable --now nftables")
    host.original_state = host.output(STATE)
    return host


@pytest.fixture
def node(server, machine):
    """The machine, with its peer mounted on /home."""
    if not machine.succeeds("test -e /etc/p2pnfs/peer.yml"):
        key = server.output("cat /etc/p2pnfs/key")
        machine.run(f"p2pnfs join {server.address} --key {key} --export /srv --mount /home")
    machine.run("grep '^127.80.* /home ' /proc/mounts; cat /home/file")
    return machine


def refusal(node, command):
    before = node.output(STATE)
    result = node.run(command, check=False)
    print(result.stdout, result.stderr)
    assert result.returncode != 0 and node.output(STATE) == before
    return result.stdout + result.stderr


def job(options):
    return f"systemd-run --collect -u job -p Type=exec {options} sleep infinity"


def test_the_rules_return_after_the_firewall_removes_them(node):
    others = "systemctl show -p InvocationID p2pnfs-peer p2pnfs-port; nft list table inet filter"
    before = node.output(others)
    for command in ("nft flush ruleset", "nft flush table inet p2pnfs",
                    "systemctl restart nftables", "systemctl reload nftables"):
        node.run(command)
        wait_until(lambda: node.succeeds(RULES), f"the rules after '{command}'", timeout=30)
    assert node.output(others) == before


@pytest.mark.parametrize("start, end, user", [
    (job("-p WorkingDirectory=/home/sub"), "systemctl stop job", "used by sleep"),
    (job("-p PrivateTmp=yes -p StandardInput=file:/home/file"), "systemctl stop job", "by sleep"),
    (job("unshare --mount") + "; until pgrep -x sleep; do :; done", "systemctl stop job",
     "the mount namespace of sleep"),
    ("losetup -r -f /home/file", "losetup -D", "/dev/loop0"),
    ("mount -t tmpfs tmpfs /home/sub", "umount /home/sub", "the mount /home/sub"),
    ("mount -t overlay -o lowerdir=/home:/opt overlay /media", "umount /media", "an overlay"),
], ids=["directory", "sandbox", "container", "loop", "submount", "overlay"])
def test_leave_names_the_user_of_a_busy_mount(node, start, end, user):
    node.run(start)
    try:
        assert user in refusal(node, "p2pnfs leave")
    finally:
        node.run(end)


def test_removal_is_refused_while_there_is_a_mount(server, node):
    assert "/home: idle" in refusal(node, "dpkg --purge p2pnfs")
    assert f"the mounts of {node.address}" in server.run("dpkg -r p2pnfs", check=False).stderr


def test_a_stop_names_the_job_and_a_restart_does_not(network, node):
    log = "journalctl --sync; journalctl -p warning -t p2pnfsd"
    node.run(job("-p StandardInput=file:/home/file"))
    node.run("systemctl restart p2pnfs-peer")
    assert "used by" not in node.output(log)
    stop = node.command("script -qfec 'systemctl stop p2pnfs-peer' /root/terminal")
    process = network.spawn(stop, stdin=subprocess.PIPE)
    wait_until(lambda: node.succeeds("grep '/home: used by sleep' /root/terminal"), "the notice")
    assert process.poll() is None and "/home: used by sleep" in node.output(log)
    node.run(KILL)
    process.wait(timeout=180)

    # The mount is dead now.
    assert "used by sleep" in refusal(node, "p2pnfs leave")
    assert "used by sleep" in refusal(node, "dpkg --remove p2pnfs")
    node.run("nft flush ruleset")
    wait_until(lambda: node.succeeds(RULES), "the rules")
    node.run("systemctl start p2pnfs-peer; systemctl stop job")


def test_leave_undoes_join_even_if_the_peer_is_stopped(server, node):
    node.run(f"systemctl restart nftables; {job('-p ProtectSystem=strict')}")
    node.run(f"{KILL}; systemctl stop p2pnfs-peer")
    print(node.output("p2pnfs leave; systemctl stop job"))
    assert node.output(STATE) == node.original_state
    assert node.output("find /var/cache/p2pnfs /run/p2pnfs -mindepth 1") == ""
    assert "forgotten" in server.output("p2pnfs peers identities")
    assert node.address not in server.output("p2pnfs peers; p2pnfs mounts")
    assert "nothing was changed" in node.output("p2pnfs leave")


def test_keep_mounts_moves_every_mount_to_the_server(server, node):
    node.run(f"mount -o ro,noexec,X-mount.mkdir {server.address}:/srv/sub '/mnt/by hand'")
    print(node.output("p2pnfs leave --keep-mounts; cat /home/file >/dev/null"))
    sources = node.output("findmnt -t nfs4 -no SOURCE").split()
    assert sources == [f"{server.address}:/srv", f"{server.address}:/srv/sub"]
    assert node.output("findmnt -no OPTIONS '/mnt/by hand'").startswith("ro,noexec")
    assert "p2pnfs" not in node.output("grep /home /etc/fstab")
    node.run("umount /home '/mnt/by hand'")


def test_keep_mounts_rescues_the_mount_of_a_peer_that_cannot_start(server, node):
    node.run(f"chmod -x /usr/bin/p2pnfsd; {KILL}; systemctl stop p2pnfs-peer")
    try:
        assert "the peer is down" in node.run("p2pnfs leave --keep-mounts", check=False).stderr
        node.run("p2pnfs leave --keep-mounts --force; cat /home/file", timeout=240)
    finally:
        node.run("chmod +x /usr/bin/p2pnfsd")
    assert node.output("findmnt -no SOURCE /home; umount /home") == f"{server.address}:/.direct/srv"
    # A line that was kept belongs to the site.
    node.run("sed -i '\\| /home |d' /etc/fstab")


def test_an_export_at_the_root_is_mounted_from_the_peer_until_the_node_leaves(server, machine):
    server.write("/root/exports", "/srv *(ro,fsid=0)\n/srv/sub/plain *(rw)\n/srv/sub/disk *(rw)\n")
    server.run("""cp /etc/p2pnfs/mds.yml /root; cd /srv/sub; mkdir -m 777 plain disk; touch plain/a
        mount -t tmpfs -o mode=777 tmpfs disk
        p2pnfs config import /root/exports --force --output /etc/p2pnfs/mds.yml
        p2pnfs init --metadata""")
    key = server.output("cat /etc/p2pnfs/key")
    join = f"p2pnfs join {server.address} --key {key} --export / --mount /home"
    machine.run(join)
    assert "Unmounted" not in machine.output(join)
    machine.run("umount /home; mount /home; grep '^127.80.* /home ' /proc/mounts")
    machine.run("cat /home/file /home/sub/plain/a >/home/sub/disk/copy")
    assert not machine.succeeds("touch /home/sub/plain/b")
    machine.run(join.replace("/ --mount /home", "/sub/plain --mount /mnt/plain"))
    machine.run("""grep '^127.80.* /mnt/plain ' /proc/mounts; p2pnfs why /mnt/plain/a
        umount /mnt/plain; sed -i '\\| /mnt/plain |d' /etc/fstab; rmdir /mnt/plain""")
    machine.run("p2pnfs leave --keep-mounts; cmp /home/file /home/sub/disk/copy")
    sources = machine.output("findmnt -no SOURCE /home; findmnt --fstab -no SOURCE /home")
    assert sources.split() == [f"{server.address}:/"] * 2
    machine.run("umount /home; sed -i '\\| /home |d' /etc/fstab")
    server.run("umount -l /srv/sub/disk; cp /root/mds.yml /etc/p2pnfs; p2pnfs init")


def test_a_node_can_leave_while_the_server_is_down(server, node):
    server.run("systemctl stop p2pnfs-mds")
    assert "does not reply" in refusal(node, "p2pnfs leave --keep-mounts")
    assert "would be lost" in refusal(node, "p2pnfs leave")
    output = node.output("p2pnfs leave --force")
    if "stays protected" in output:
        node.run("nft delete table inet p2pnfs")
    assert node.output(STATE) == node.original_state
    server.run("systemctl start p2pnfs-mds")
    server.run(re.search("p2pnfs peers forget .*", output)[0])


@pytest.mark.parametrize("name", ["*", "mount-port"])
def test_a_firewall_that_includes_the_rules_loads_after_a_purge(machine, deb, name):
    line = re.search("^include .*", (REPOSITORY / "docs/deploy/mounting.md").read_text(), re.M)[0]
    if not machine.succeeds("command -v p2pnfs"):
        machine.install(deb)
    machine.run("cat >>/etc/nftables.conf", input=line.replace("*", name) + "\n")
    machine.run(f"systemctl restart nftables; {RULES}")
    machine.run("dpkg --purge p2pnfs; systemctl restart nftables")
    assert machine.output("nft list tables") == "table inet filter"
