"""Follows "Rebuilding the server" in docs/operate/maintenance.md. The tests run in order."""

import pytest
from guests import Guest
from support import Container, wait_until
from test_quick_start import join_command, joined

# Keeps a file open, and appends a line to it every second. It ends at the first error.
WRITER = """systemd-run -u writer -p Type=exec -p StandardOutput=append:/mnt/data/log \
    sh -ec 'while sleep 1; do date; sync /mnt/data/log; done'"""


@pytest.fixture(scope="module")
def hosts(network, deb):
    server, node = hosts = Container(network, "server"), Guest(network, "node")
    for host in hosts:
        host.install(deb)
    server.run("mount -t tmpfs tmpfs /srv; mkdir -m 777 /srv/data; echo text >/srv/data/file")
    output = server.output(f"p2pnfs init /srv/data --clients {network.cidr} --writable")
    joined(node.output(join_command(output) + " 2>&1", check=False))
    assert node.output("findmnt -no SOURCE /mnt/data").startswith("127.80.")
    server.run("cp -a /etc/p2pnfs /root/backup")
    node.run(WRITER)
    return hosts


def rebuild(server, deb, has_secrets):
    """Leaves the server only its exports and a backup of /etc/p2pnfs, and sets it up again."""
    server.run("systemctl kill --signal KILL p2pnfs-mds; dpkg --purge p2pnfs")
    server.install(deb)
    server.run("cp -aT /root/backup /etc/p2pnfs")
    if not has_secrets:
        server.run("rm -r /etc/p2pnfs/mds.secrets")
    server.run("p2pnfs init")


def status(host):
    return host.output("p2pnfs status", check=False)


def wait_for_writer(server):
    lines = server.output("wc -l /srv/data/log")
    wait_until(lambda: server.output("wc -l /srv/data/log") != lines, "the writer", timeout=60)


def test_an_open_file_outlasts_a_rebuild(hosts, deb):
    server, _ = hosts
    rebuild(server, deb, has_secrets=True)
    wait_for_writer(server)
    assert "state_restored" in status(server)


def test_a_node_that_has_joined_again_is_not_called_revoked(hosts):
    assert "has been revoked" not in status(hosts[0])


def test_an_open_file_outlasts_a_late_restore_of_the_secrets(hosts, deb):
    server, node = hosts
    rebuild(server, deb, has_secrets=False)
    wait_until(lambda: "certificate_refused" in status(server), "the server's problem")
    wait_until(lambda: "mds_not_trusted" in status(node), "the node's problem")
    server.run("cp -a /root/backup/mds.secrets /etc/p2pnfs; systemctl restart p2pnfs-mds")
    assert "secrets_not_copied" in status(server)
    server.run("diff -r /root/backup/mds.secrets /etc/p2pnfs/mds.secrets")
    server.run("cd /var/lib/p2pnfs; rm ca.pem filehandle.key; systemctl restart p2pnfs-mds")
    wait_for_writer(server)


def test_a_node_joins_again_if_the_secrets_are_lost(hosts, deb):
    server, node = hosts
    rebuild(server, deb, has_secrets=False)
    wait_until(lambda: "mds_not_trusted" in status(node), "the node's problem")
    # SIGINT stops the peer without waiting for its mounts.
    node.run("""systemctl kill --kill-whom main --signal INT p2pnfs-peer; systemctl stop p2pnfs-peer
        rm /var/cache/p2pnfs/identity /run/p2pnfs/identity; systemctl start p2pnfs-peer""")
    wait_until(lambda: node.succeeds("p2pnfs status --ready"), "the peer")
    assert "umount -f -l" in node.output("p2pnfs doctor", check=False)
    node.run("umount -f -l /mnt/data; mount /mnt/data", timeout=120)
    assert node.output("cat /mnt/data/file") == "text"
    # The writer waits on the former mount, and would delay a shutdown.
    node.crash()
