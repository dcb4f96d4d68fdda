"""What could fail unannounced after a takeover. The tests run in order."""

import pytest
from guests import Guest
from support import wait_until
from test_quick_start import joined
from test_setup import KEY, refusal

# What a site may have on a node. Each file leads to one of PATHS, with NFSv3.
FILES = {
    "/etc/fstab": "server:/srv/data /table nfs noauto,vers=3,nolock 0 0",
    "/etc/systemd/system/unit.mount":
        "[Mount]\nWhat=server:/srv/data\nWhere=/unit\nType=nfs\nOptions=nfsvers=3,nolock",
    "/etc/auto.site": "data -vers=3,nolock server:/srv/data",
    "/etc/auto.direct": "/direct -fstype=nfs,vers=3,nolock server:/srv/data",
}
PATHS = "/table /unit /site/data /direct"
MOUNT = f"""systemctl daemon-reload; mount /table; systemctl restart unit.mount autofs
    for path in {PATHS}; do cat $path/file; done"""
UNMOUNT = "systemctl stop autofs; umount /table /unit"


@pytest.fixture(scope="module")
def hosts(network, deb):
    """A server with a trial, and a node that has not joined."""
    server, node = hosts = [Guest(network, name) for name in ("server", "node")]
    for host in hosts:
        host.install(deb)
    server.write("/etc/nfs.conf", "[nfsd]\ngrace-time=10\nlease-time=10\n")
    server.write("/etc/exports", f"/srv/data {network.cidr}(rw,no_subtree_check)\n")
    server.run("""mkdir /srv/data; echo text >/srv/data/file
        systemctl enable --now nfs-server; p2pnfs init""")
    node.write("/root/key", server.output(f"cat {KEY}"), mode="600")
    node.write("/etc/auto.master", "/site auto.site\n/- /etc/auto.direct\n")
    for path, text in FILES.items():
        node.write(path, text + "\n")
    node.run(f"echo {server.address} server >>/etc/hosts; mkdir /table")
    return hosts


def test_doctor_and_join_name_what_needs_nfsv3(hosts):
    _, node = hosts
    assert node.output(f"{MOUNT}; {UNMOUNT}").split() == ["text"] * 4
    doctor = node.output("p2pnfs doctor --server server:2051", check=False)
    join = node.output("p2pnfs join server:2051 --key-file /root/key 2>&1", check=False)
    joined(join)
    for path in FILES:
        assert f"{path}:" in doctor and f"{path}:" in join


def test_the_remedy_keeps_the_mounts_working_after_the_takeover(hosts):
    server, node = hosts
    node.run(["sed", "-i", "s/vers=3/vers=4/", *FILES])
    assert "does not serve" not in node.output("p2pnfs doctor", check=False)
    server.run("p2pnfs init --take-over")
    assert node.output(MOUNT).split() == ["text"] * 4


def test_the_mds_keeps_its_port_at_boot_if_the_kernels_server_is_enabled(hosts):
    server, node = hosts
    server.run("systemctl enable --now nfs-server", check=False)
    wait_until(lambda: "kernel_server_enabled" in server.output("p2pnfs status"), "the problem")
    server.reboot()
    server.run("ss -ltnp sport = :2049 | grep p2pnfsd")
    assert "kernel_server_enabled" in server.output("p2pnfs status")
    server.run("systemctl disable --now nfs-server; echo new >/srv/data/new")
    wait_until(lambda: node.output("cat /table/new", check=False) == "new", "the new file")
    wait_until(lambda: "kernel_server_enabled" not in server.output("p2pnfs status"), "its end")


def test_the_kernels_server_is_named_if_it_has_taken_the_port(hosts):
    server, _ = hosts
    before = server.output("cat /etc/p2pnfs/mds.yml")
    server.run("systemctl stop p2pnfs-mds; systemctl start nfs-server")
    assert "nfs-server" in server.output("p2pnfs doctor", check=False)
    assert "--take-over" in refusal(server, "p2pnfs init")
    assert server.output("cat /etc/p2pnfs/mds.yml") == before
    server.run("p2pnfs init --take-over --force")


def test_a_purge_says_how_to_get_an_nfs_server_back(hosts):
    server, node = hosts
    node.run(f"{UNMOUNT}; p2pnfs leave")
    warning = server.run("dpkg --purge p2pnfs").stderr
    assert "now has no NFS server" in warning
    server.run(warning.split("and then run: ")[1].splitlines()[0])
    assert node.output(MOUNT).split() == ["text"] * 4
