"""Changes of mind on a node that has mounts and an NFS server of its own."""

import re

import pytest
from guests import Guest
from support import wait_until

SITE = "# The site's own line\nfiler:/srv/a/  /site  nfs  defaults  0 0\n"


@pytest.fixture(scope="module")
def server(network, deb):
    host = Guest(network, "filer")
    host.install(deb)
    host.write("/etc/p2pnfs/mds.yml", f"""
        role: mds
        state_dir: /var/lib/p2pnfs
        lease_seconds: 20
        gossip: {{key_file: /etc/p2pnfs/key}}
        admin: {{token_file: /etc/p2pnfs/admin-token}}
        localities: [{{cidr: {network.cidr}, node: node}}]
        exports:
          - {{path: /srv/a, pseudo: /srv/a, clients: [{network.cidr}], access: rw,
              serve: {{metadata: true}}}}
          - {{path: /srv/b, pseudo: /srv/b, clients: [{network.cidr}], serve: {{metadata: false}}}}
        """)
    host.run("cd /srv; mkdir a b; echo a >a/file; echo b >b/file; p2pnfs init")
    host.write("/etc/exports", "/srv/a *(rw)\n/srv/b *(ro)\n")
    host.write("/etc/nfs.conf.d/grace.conf", "[nfsd]\ngrace-time = 10\n")
    return host


@pytest.fixture(scope="module")
def machine(network, server, deb):
    host = Guest(network, "node")
    host.install(deb)
    host.write("/root/key", server.output("cat /etc/p2pnfs/key"))
    host.run(f"echo {server.address} filer >>/etc/hosts; mkdir /site /site2")
    host.join = f"p2pnfs join {server.address} --key-file /root/key"
    return host


@pytest.fixture
def node(machine):
    """The machine, without a peer or a mount."""
    machine.write("/etc/fstab", SITE)
    yield machine
    machine.run("p2pnfs leave --force; umount -a -t nfs4")


def join(node, options="--export /srv/a --mount /site"):
    # Doctor may notice that this kernel lacks nftables.
    output = node.output(f"{node.join} {options} 2>&1", check=False)
    print(output)
    assert "Running p2pnfs doctor" in output
    return output


def is_referred(node):
    return node.output("findmnt -no SOURCE /site").startswith("127.80.")


def test_the_sites_line_and_mounts_outlast_join_and_leave(node):
    node.run("mount /site")
    join(node)
    assert is_referred(node) and node.run("cat /etc/fstab").stdout == SITE
    join(node, "--export /srv/b --mount /added")
    assert node.run("cat /var/backups/p2pnfs/fstab.1").stdout == SITE
    node.run("touch /root/single; mount --bind /site/file /root/single; p2pnfs leave")
    assert node.run("cat /etc/fstab").stdout == SITE and not node.succeeds("mountpoint /added")
    assert not is_referred(node) and node.output("cat /site/file /root/single") == "a\na"


def test_a_node_does_not_leave_under_a_virtual_machine(network, server, node):
    join(node)
    client = Guest(network, "vm", memory_mib=256)
    client.run(f"mount {server.address}:/srv/a /mnt; grep addr={node.address} /proc/mounts")
    for command in "p2pnfs leave", "dpkg --remove p2pnfs":
        assert "virtual machines" in node.run(command, check=False).stderr
    wait_until(lambda: node.succeeds("test -e /run/p2pnfs/remote-mounts"), "the peer's mark")
    node.run("systemctl kill --kill-whom main --signal INT p2pnfs-peer; systemctl stop p2pnfs-peer")
    assert "virtual machines" in node.run("p2pnfs leave", check=False).stderr
    node.run("systemctl start p2pnfs-peer")
    client.run("umount /mnt")
    node.run("p2pnfs leave")
    client.crash()


def test_a_large_node_gets_several_connections_unless_told_otherwise(node):
    def connections():
        return int(node.output("ss -Htn state established dst 127.80.0.0/16:2049 | wc -l"))

    own = "--export /srv/a --mount /added"
    node.run("echo 0-63 >/run/cpus; mount --bind /run/cpus /sys/devices/system/cpu/online")
    assert "nconnect" not in join(node, own)
    node.run("umount /sys/devices/system/cpu/online; cat /added/file")
    wait_until(lambda: node.succeeds("stat -f /added") and connections() == 8, "8 connections")
    assert "nconnect" not in join(node, own + " --nconnect 2")
    node.run("grep /added.*nconnect=2 /proc/mounts; mount /site")
    assert "nconnect=4 is not in effect" in join(node, own + " --nconnect 4")


def test_joining_again_applies_the_new_arguments(node):
    join(node, "--export /srv/b --mount /added")
    assert "busy" in node.run(f"cd /added; {node.join} --mount /added", check=False).stderr
    assert not node.succeeds(f"{node.join} --export /typo --mount /added")
    assert node.output("cat /added/file") == "b"
    join(node, "--export /srv/a --mount /added")
    node.run("echo 'log_level: info' >>/etc/p2pnfs/peer.yml")
    key = "sed -n '/BEGIN.*KEY/,/END/p' {}/identity"
    identity = node.output(key.format("/var/cache/p2pnfs"))
    print(node.output("p2pnfs join filer --cache-dir /disk --cache-size 1GiB 2>&1", check=False))
    assert identity and node.output(key.format("/disk")) == identity
    assert node.output("ls /var/cache/p2pnfs; cat /added/file") == "a"
    assert re.fullmatch("filer:/srv/a /added nfs4 nosuid.*", node.output("grep /added /etc/fstab"))
    node.run("cd /etc/p2pnfs; grep log_level peer.yml; p2pnfs config diff peer.yml")
    node.run("systemctl reload p2pnfs-peer; echo typo >>/etc/p2pnfs/peer.yml")
    assert not node.succeeds("systemctl reload p2pnfs-peer")
    node.run("sed -i /typo/d /etc/p2pnfs/peer.yml")


def test_interrupted_commands_can_be_repeated(node):
    def interrupt(command, program, word):
        """Kills a command after it has run a program with an argument."""
        node.write(f"/usr/sbin/{program}", f"""#!/bin/sh
            /usr/bin/{program} "$@" || exit
            case "$*" in *{word}*) rm $0; kill -KILL $PPID; esac""", mode="755")
        assert node.output(f"{command} >&2 || echo $?") == "137"

    options = "--export /srv/b --mount /added"
    interrupt(f"{node.join} {options}", "mount", "/added")
    interrupt(f"{node.join} --cache-size 1GiB", "systemctl", "is-enabled")
    join(node, options)
    node.run("grep /added /etc/fstab; p2pnfs config diff /etc/p2pnfs/peer.yml; mount /site")
    interrupt("p2pnfs leave", "systemctl", "disable")
    assert "interrupted" in node.run(node.join, check=False).stderr
    node.run("p2pnfs leave")
    assert node.run("cat /etc/fstab /site/file").stdout == SITE + "a\n"


def test_a_diskless_node_gets_a_small_cache_and_a_warning(node):
    refused = node.run(f"mount /site; {node.join} --cache-dir /site/cache", check=False)
    assert "network file system" in refused.stderr
    node.run("mount -t tmpfs tmpfs /media")
    output = join(node, "--cache-dir /media/cache")
    assert int(re.search(r"is in RAM.* (\d+)MiB", output)[1]) <= 102 and "is full" not in output
    # A reboot loses the directory and the identity.
    node.run("""umount /site; systemctl stop p2pnfs-peer; rm -r /media/cache /run/p2pnfs
        systemctl start p2pnfs-peer""")
    wait_until(lambda: node.succeeds("p2pnfs status --ready; ls /media/cache/identity"), "the peer")


def test_the_nodes_own_server_gets_its_port_whenever_it_starts(node):
    def check():
        wait_until(lambda: node.succeeds("p2pnfs status --ready"), "the peer")
        node.run("grep 'tcp 2049' /proc/fs/nfsd/portlist; ss -ltnp sport = :2050 | grep p2pnfsd")
        assert node.output("mountpoint -q /site || mount /site; cat /site/file") == "a"

    join(node)
    node.run("systemctl start nfs-server", check=False)
    assert "Unmount those" in node.output("journalctl --sync; journalctl -u nfs-server")
    node.run("umount /site; systemctl enable nfs-server; systemctl restart nfs-server")
    check()
    node.write("/etc/systemd/system/nfs-server.service.d/late.conf",
               "[Unit]\nAfter=p2pnfs-peer.service\n")
    node.reboot()
    check()
    assert "Moving" not in node.output("journalctl --boot -u nfs-server")
    node.run("systemctl disable --now nfs-server")


def test_a_node_that_has_not_left_can_lose_its_package(node, deb):
    join(node, "--export /srv/b --mount /added --cache-dir /disk")
    node.run("umount /added; echo '127.80.1.2:/ /top nfs4 x-p2pnfs.added' >>/etc/fstab")
    assert "/top" in node.run("dpkg --purge p2pnfs", check=False).stderr
    assert "/added" in node.output("sed -i /top/d /etc/fstab; dpkg --purge p2pnfs")
    assert node.output("ls /disk; mount /added; cat /added/file") == "b"
    node.install(deb)
    join(node, "--export /srv/b --mount /added")


def test_a_node_leaves_after_the_server_has_switched_back(server, node):
    table = SITE + "filer:/srv/b /site2 nfs4 defaults 0 0\n"
    node.write("/etc/fstab", table)
    join(node, "--export /srv/a --mount /added")
    node.run("mount -a; cat /site/file /site2/file")
    server.run("systemctl disable --now p2pnfs-mds; systemctl start nfs-server")
    # A job already uses a new mount of the kernel's server.
    print(node.output("mount filer:/srv/a /mnt; cd /mnt; p2pnfs leave"))
    assert node.run("cat /etc/fstab").stdout == table
    assert node.output("cat /site/file /site2/file /mnt/file").split() == ["a", "b", "a"]
