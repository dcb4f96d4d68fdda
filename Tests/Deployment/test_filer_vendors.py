"""Follows docs/start/existing-server.md in front of each profile of Tests/Support/vendor-filer.py."""

import pytest
from guests import Guest
from support import REPOSITORY, wait_until
from test_filer import CONFIGURATION, INIT, SIZE, problems, status
from test_quick_start import commands, join_command

# Root on a node is the anonymous user, whom one profile refuses.
MEMBER = "setpriv --reuid 4201 --regid 4201 --clear-groups"


@pytest.fixture(scope="module")
def hosts(network, deb):
    hosts = [Guest(network, name, 768) for name in ("server", "filer", "node1", "node2")]
    server, filer, *_ = hosts
    # The relay calls the server from the loopback network.
    filer.write("/etc/exports", f"""
        /data 127.0.0.0/8(rw,no_subtree_check) {server.address}(rw,no_subtree_check)
        /sw 127.0.0.0/8(no_subtree_check) {server.address}(no_subtree_check)\n""")
    filer.copy(REPOSITORY / "Tests/Support/vendor-filer.py", "/root/vendor-filer.py")
    filer.run(f"""useradd -u 4201 member; mkdir /data /sw; mkdir -m 777 /data/out
        head -c {SIZE} /dev/urandom >/data/sample; echo tool >/sw/tool; chown -R member /data /sw""")
    return hosts


@pytest.mark.parametrize("profile, version, shows_acls", [
    ("efs", "4.1", False), ("ontap", "3", False), ("powerscale", "3", True), ("truenas", "4.2", True),
])
def test_two_nodes_share_one_copy(network, hosts, deb, profile, version, shows_acls):
    server, filer, *nodes = hosts
    addresses = [filer.address, network.new_address()]
    filer.reboot()
    filer.run(f"""ip address add {addresses[1]}/24 dev vec0; systemctl start nfs-server
        systemd-run python3 /root/vendor-filer.py {profile} {" ".join(addresses)}""")
    wait_until(lambda: filer.succeeds("test -e /run/vendor-filer"), "the relay")
    server.run("sed -i /filer/d /etc/hosts")
    for address in addresses[: 2 if profile == "powerscale" else 1]:
        server.run(f"echo {address} filer >>/etc/hosts")
    for host in server, *nodes:
        host.install(deb)

    output = server.output(INIT)
    print(output)
    assert f"filer_version: {version}" in server.output(f"cat {CONFIGURATION}")
    assert ("shows its ACLs" in output) == shows_acls and "Warning" not in output
    for node in nodes:
        assert "Mounted" in node.output(join_command(output), check=False)
    for node in nodes:
        assert node.output(f"{MEMBER} cat /mnt/data/sample | cksum") == filer.output("cksum </data/sample")
        assert node.output(f"{MEMBER} stat -c %u /mnt/data/sample") == "4201"
    wait_until(lambda: status(server)["filers"][0]["served_read_bytes"] == 2 * SIZE, "the reports")
    assert status(server)["filers"][0]["filer_read_bytes"] <= SIZE + (256 << 10)
    job = f"flock /mnt/data/out/{profile} sh -c 'echo new >/mnt/data/out/{profile}'"
    nodes[0].run(f"{MEMBER} {job}")
    assert filer.output(f"cat /data/out/{profile}") == "new"
    # A `Guest` lacks nftables.
    assert set(problems(server)) <= {"mount_port_unprotected"}

    output = server.output(commands("Add another export", "start/existing-server.md"))
    assert "Export /data (rw)" in output and "Export /sw (ro)" in output
    for node in nodes:
        node.run(commands("Remove it"))
    if version == "3":
        assert "seem to belong to nobody" in server.output(f"{INIT} --filer-version 4.2 --force")
    server.run(commands("Go back", "start/existing-server.md"))
