"""The package's service in a real firewalld. The tests run in order."""

import pytest
from support import Container, debian_root, wait_until
from test_quick_start import commands


@pytest.fixture(scope="module")
def hosts(network, deb):
    root = debian_root("bookworm", ("firewalld",))
    hosts = [Container(network, name, "--capability=CAP_NET_ADMIN", root=root)
             for name in ("server", "node")]
    for host in hosts:
        host.install(deb)
        host.run("firewall-cmd --state")
    return hosts


def open_ports(network, host):
    """Those ports of p2pnfs that are refused by the host itself, and not by its firewall."""
    script = f"""nsenter -t {host.pid} -n sysctl -q net.ipv4.icmp_ratelimit=0
        for port in tcp/{{2049,2050,2051,9700,9701}} udp/7946; do
          (exec 3<>/dev/${{port%/*}}/{host.address}/${{port#*/}}; echo >&3; read -t 30 <&3) 2>&1 |
            sed -n "s|.*refused|$port|p" | uniq
        done"""
    return network.run("LC_ALL=C; " + script).stdout.split()


def test_the_service_opens_the_ports_of_a_cluster_and_no_others(network, hosts):
    for host in hosts:
        assert open_ports(network, host) == []
        host.run(commands("Ports", "deploy/hosts.md"))
        assert open_ports(network, host) == ["tcp/2049", "tcp/2050", "tcp/2051", "udp/7946"]


def test_a_node_joins_and_stays_through_a_reload(network, hosts):
    server, node = hosts
    server.run(f"mount -t tmpfs -o mode=755 tmpfs /srv; p2pnfs init /srv --clients {network.cidr}")
    # The command's checks fail if the machine's kernel has no NFS client.
    report = node.output(f"p2pnfs join {server.address} --key-file - || true; p2pnfs doctor",
                         input=server.output("cat /etc/p2pnfs/key"), check=False)
    for protocol in "TCP", "UDP":
        assert f"the metadata server reaches this node at {protocol}" in report
    for host in hosts:
        host.run("firewall-cmd --reload")
    node.run("nft list table inet p2pnfs | grep 'jump handshake'; systemctl restart p2pnfs-peer")
    wait_until(lambda: node.succeeds("p2pnfs status --ready"), "the peer")


def test_a_zone_with_the_service_loads_after_a_purge(hosts):
    hosts[1].run("""p2pnfs leave; systemctl stop firewalld; dpkg --purge p2pnfs
        systemctl start firewalld; firewall-cmd --state; firewall-cmd --query-service p2pnfs""")
    hosts[1].run("systemctl stop firewalld; rm /etc/firewalld/services/p2pnfs.xml")
    assert "INVALID_SERVICE" in hosts[1].output("firewall-offline-cmd --check-config 2>&1 || true")
