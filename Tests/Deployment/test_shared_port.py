"""A peer leaves port 2049 to an MDS on its host, also to a standby that does not listen yet."""

from pathlib import Path

from support import Container, Network


def test_a_peer_leaves_the_port_that_the_mds_names(network: Network, deb: Path) -> None:
    host = Container(network, "standby")
    host.install(deb)
    host.run("systemctl enable p2pnfs-mds")
    for line, reserved in {
        "": "all",
        "listen: 0.0.0.0:2049": "all",
        'listen: "[::]:2049"  # both families\r': "all",
        "listen: 192.0.2.1:2049": "some",
        "listen: 0.0.0.0:20490": "",
    }.items():
        host.write("/etc/p2pnfs/mds.yml", f"role: mds\n{line}\n")
        found = host.output("""/usr/share/p2pnfs/systemd/share-port.sh peer
            cut -d = -f 2 /run/p2pnfs-reserved-port || true""")
        assert found.strip() == reserved, line
