"""An autofs map that names no version, on a client without the package. The tests run in order."""

from pathlib import Path

import pytest
from guests import Guest
from support import Network, wait_until


@pytest.fixture(scope="module")
def server(network: Network, deb: Path) -> Guest:
    """A host with the package, where the kernel's server still runs."""
    host = Guest(network, "server")
    host.install(deb)
    host.write("/etc/nfs.conf", "[nfsd]\ngrace-time=10\nlease-time=10\n")
    host.write("/etc/exports", f"/srv/home {network.cidr}(rw,no_subtree_check)\n")
    host.run("""mkdir -p /srv/home/alice; echo text >/srv/home/alice/file
        systemctl enable --now nfs-server""")
    return host


@pytest.fixture(scope="module")
def client(network: Network, server: Guest) -> Guest:
    host = Guest(network, "client", memory_mib=256)
    host.write("/etc/auto.master", "/site /etc/auto.site\n")
    host.write("/etc/auto.site", f"* {server.address}:/srv/home/&\n")
    return host


def assert_map_works(client: Guest) -> None:
    """Mounts with both kinds of probe. Debian's autofs.conf selects 3, and Red Hat's selects 4."""
    for version in 3, 4:
        client.write("/etc/autofs.conf", f"[ autofs ]\nmount_nfs_default_protocol = {version}\n")
        client.run("systemctl reset-failed; systemctl start autofs")
        assert client.output("cat /site/alice/file") == "text"
        client.run("umount /site/alice; systemctl stop autofs")


def entries(server: Guest) -> list[str]:
    """Returns the version, the transport and the port of each entry for NFS in rpcbind."""
    rows = [line.split() for line in server.output("rpcinfo -p").splitlines()]
    return sorted(" ".join(row[1:4]) for row in rows if row[0] == "100003")


def wait_for_entry(server: Guest) -> None:
    wait_until(lambda: entries(server) == ["4 tcp 2049"], "the entry of the MDS")


def holds_udp_port(server: Guest) -> bool:
    return "p2pnfsd" in server.output("ss -lunp sport = :111")


def test_a_trial_leaves_rpcbind_to_the_kernels_server(server: Guest, client: Guest) -> None:
    before = entries(server)
    assert "3 tcp 2049" in before
    server.run("p2pnfs init; systemctl restart p2pnfs-mds")
    assert entries(server) == before and not holds_udp_port(server)
    assert_map_works(client)


def test_the_map_works_after_the_takeover(server: Guest, client: Guest) -> None:
    server.run("p2pnfs init --take-over")
    wait_for_entry(server)
    assert_map_works(client)
    assert "client_mount_options" not in server.output("p2pnfs status")


def test_the_map_works_without_rpcbind(server: Guest, client: Guest) -> None:
    server.run("systemctl stop rpcbind.socket rpcbind")
    wait_until(lambda: holds_udp_port(server), "the MDS to take the port")
    assert_map_works(client)


def test_rpcbind_can_start_later_and_gets_the_entry_again(server: Guest, client: Guest) -> None:
    # Without its files, rpcbind does not remember its entries.
    server.run("rm -f /run/rpcbind/*.xdr; systemctl start rpcbind")
    wait_for_entry(server)
    wait_until(lambda: not holds_udp_port(server), "the MDS to release the port")
    assert_map_works(client)


def test_the_mds_removes_its_entry_when_it_stops(server: Guest) -> None:
    server.run("systemctl stop p2pnfs-mds")
    assert entries(server) == []
