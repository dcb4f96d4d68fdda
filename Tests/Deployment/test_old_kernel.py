"""Both daemons and a client on Debian 11's Linux 5.10. The tests run in order.

The other programs are Debian 12's, because the C library of Debian 11 is too old for the package.
"""

import pytest
from guests import PC
from support import wait_until


@pytest.fixture(scope="module")
def hosts(network, deb):
    hosts = [PC(network, name, suite="bookworm", has_old_kernel=True)
             for name in ("server", "node")]
    for host in hosts:
        assert host.output("uname -r").startswith("5.10.")
        host.install(deb)
    return hosts


def test_a_node_reads_and_writes_through_its_peer(network, hosts):
    server, node = hosts
    server.run(f"""mkdir -m 777 /srv/data; head -c 4M /dev/urandom >/srv/data/file
        p2pnfs init /srv/data --clients {network.cidr} --writable""")
    node.run(f"p2pnfs join {server.address} --key-file - --export /srv/data --mount /mnt/data",
             input=server.output("cat /etc/p2pnfs/key"))
    expected = server.output("cksum </srv/data/file")
    # RWF_NOWAIT can report a false end of file on this kernel if a file is partly cached.
    server.run("sync; echo 1 >/proc/sys/vm/drop_caches; head -c 1 /srv/data/file >/dev/null")
    assert node.output("cksum </mnt/data/file") == expected
    node.run("grep '^127.80.* /mnt/data ' /proc/mounts")
    node.run("dd if=/mnt/data/file of=/mnt/data/copy bs=1M")
    assert server.output("cksum </srv/data/copy") == expected
    server.run("echo new >/srv/data/file")
    wait_until(lambda: node.succeeds("echo new | cmp - /mnt/data/file"), "the server's change")
    for host in hosts:
        assert host.output("p2pnfs status", check=False).startswith("HEALTHY")


def test_an_open_file_survives_a_restart_of_the_peer(hosts):
    server, node = hosts
    assert server.output("cksum </srv/data/copy") == node.output("""exec </mnt/data/copy
        systemctl restart p2pnfs-peer
        echo 1 >/proc/sys/vm/drop_caches; cksum""")
    node.run("nft list table inet p2pnfs | grep 'jump handshake'; p2pnfs leave")
