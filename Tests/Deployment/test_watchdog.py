"""The packaged p2pnfs-watchdog.service, on a client that reads from another host's peer."""

from guests import Guest
from support import Container, run, wait_until
from test_setup import KEY

# Reads the start of a file, and the rest when /run/cut exists.
READER = """systemd-run -u reader -p StandardInput=file:/mnt/large sh -c '
    { dd iflag=direct bs=1M count=2; touch /run/begun
      until [ -e /run/cut ]; do sleep 0.2; done; dd iflag=direct bs=1M; } | cksum >/run/sum'"""


def test_a_read_at_a_silent_peer_goes_to_the_mds(network, deb):
    server, node = Container(network, "server"), Container(network, "node")
    client = Guest(network, "client")
    for host in server, node, client:
        host.install(deb)
    server.run(f"""mount -t tmpfs tmpfs /srv; head -c 8M /dev/urandom >/srv/large
        p2pnfs init /srv --clients {network.cidr} --no-metadata
        echo 'placement: {{max_distance: any}}' >>/etc/p2pnfs/mds.yml
        systemctl restart p2pnfs-mds""")
    # Doctor may notice that a container has no NFS client.
    node.run(f"p2pnfs join {server.address} --key-file - || p2pnfs status --ready",
             input=server.output(f"cat {KEY}"))
    client.run(f"""systemctl enable --now p2pnfs-watchdog
        mount -t nfs4 {server.address}:/srv /mnt; {READER}""")
    wait_until(lambda: client.succeeds("test -e /run/begun"), "the first READs")
    client.run(f"grep {node.address} /proc/fs/nfsfs/servers")

    run(f"nsenter --net --target {node.pid} ip link set eth0 down")
    client.run("touch /run/cut")
    checksum = wait_until(lambda: client.output("cat /run/sum"), "the reader", timeout=100)
    assert checksum == server.output("cksum </srv/large")
    assert f"{node.address} is silent" in client.output("journalctl -u p2pnfs-watchdog")
    client.crash()
