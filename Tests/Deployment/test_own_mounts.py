"""A node whose site has written the mounts of the MDS itself. The tests run in order."""

import pytest
from guests import Guest
from support import wait_until
from test_power_cut import Server


@pytest.fixture(scope="module")
def server(network, programs):
    return Server(network, programs)


@pytest.fixture(scope="module")
def node(network, server, deb):
    node = Guest(network, "node")
    node.install(deb)
    node.write("/etc/fstab", f"{network.address}:/data /data nfs4 x-systemd.mount-timeout=5 0 0\n")
    join = f"p2pnfs join {network.address} --key-file - --export /data --mount /data"
    key = (server.directory / "key").read_text()
    assert "Kept the line" in node.output(join, input=key, check=False)
    return node


def test_the_sites_line_is_retried_after_a_boot_without_the_server(server, node):
    node.power_off()
    server.crash()
    node.boot()
    assert not node.succeeds("findmnt /data")
    server.boot()
    wait_until(lambda: node.succeeds("findmnt /data"), "the mount")
    assert node.output("cat /data/file") == "first"


def test_an_idle_automount_does_not_keep_the_node_from_leaving(network, node):
    node.write("/etc/auto.master.d/site.autofs", "/- /etc/auto.direct\n/site /etc/auto.site\n")
    node.write("/etc/auto.direct", f"/direct -fstype=nfs4 {network.address}:/data\n")
    node.write("/etc/auto.site", f"data -fstype=nfs4 {network.address}:/data\n")
    node.run("systemctl start autofs; cat /direct/file /site/data/file")
    assert "/direct: used by" in node.run("cd /direct; p2pnfs leave", check=False).stderr
    assert "has left" in node.output("p2pnfs leave")
    assert node.output("cat /direct/file /site/data/file") == "firstfirst"
