"""Upgrades and rolls back a cluster through its packages, while a node's job keeps running.

P2PNFS_PREVIOUS names a directory with the programs of the previous release. Without it, both
packages have the current programs. The newer one always claims a further protocol version.
"""

import json
import os
import tempfile
from pathlib import Path

import pytest
import yaml
from guests import Guest
from support import REPOSITORY, Container, run, wait_until

# The protocol version of the previous package, and the highest one of the newer package.
OLD, NEW = 9, 10
# Reads, creates, renames and removes files, and records the longest time that a round has taken.
JOB = """
set -e
longest=0
until [ -e /run/stop ]; do
  start=$(date +%s%3N)
  dd if=/mnt/env/library iflag=direct bs=1M status=none | md5sum | cmp - /mnt/env/library.md5
  took=$(($(date +%s%3N) - start))
  [ $took -le $longest ] || echo $((longest = took)) >>/run/pauses
  [ ! -e /run/reset ] || { rm /run/reset; longest=0; }
  mkdir /mnt/env/team/a; mv /mnt/env/team/a /mnt/env/team/b; rmdir /mnt/env/team/b
  touch /run/progress
done
"""


@pytest.fixture(scope="module")
def previous_deb(programs):
    with tempfile.TemporaryDirectory(prefix="p2pnfs-previous-") as directory:
        options = ["--fast", "--format", "deb", "--version", "0.0.9", "--output", directory]
        binaries = os.environ.get("P2PNFS_PREVIOUS", programs)
        run([REPOSITORY / "Tools/package", "--binaries", binaries, *options])
        yield next(Path(directory).glob("*.deb"))


def status(host):
    return json.loads(host.run("p2pnfs status --json", check=False).stdout or "{}")


def install(host, deb, highest=OLD):
    for role in "mds", "peer":
        host.write(f"/etc/systemd/system/p2pnfs-{role}.service.d/versions.conf",
                   f"[Service]\nEnvironment=P2PNFS_PROTOCOL_VERSIONS={OLD}-{highest}\n")
    host.copy(deb, "/root/p2pnfs.deb")
    host.run("dpkg --install /root/p2pnfs.deb")


def test_a_job_runs_through_an_upgrade_and_a_rollback_in_either_order(network, deb, previous_deb):
    mds, node = Container(network, "mds"), Guest(network, "node")
    for host in mds, node:
        install(host, previous_deb)
    mds.run("""
        p2pnfs key new --output /etc/p2pnfs/key
        mkdir -p /srv/env; install -d -m 777 /srv/env/team
        head -c 8M /dev/urandom >/srv/env/library
        md5sum </srv/env/library >/srv/env/library.md5""")
    mds.write("/etc/p2pnfs/mds.yml", yaml.safe_dump({
        "role": "mds", "state_dir": "/var/lib/p2pnfs", "lease_seconds": 20,
        "gossip": {"key_file": "/etc/p2pnfs/key"},
        "exports": [{"path": "/srv/env", "pseudo": "/env", "clients": [network.cidr],
                     "access": "rw", "serve": {"metadata": True}}]}))
    mds.write("/etc/systemd/system/p2pnfs-mds.service.d/env.conf",
              "[Service]\nReadWritePaths=/srv/env\n")
    mds.run("systemctl daemon-reload; systemctl enable --now p2pnfs-mds")
    node.write("/etc/p2pnfs/key", mds.output("cat /etc/p2pnfs/key") + "\n", mode="600")
    node.write("/etc/p2pnfs/peer.yml", yaml.safe_dump({
        "role": "peer", "mds": mds.address, "gossip": {"key_file": "/etc/p2pnfs/key"},
        "cache": {"path": "/var/cache/p2pnfs", "bytes": "1GiB"}}))
    node.run("chown p2pnfs /etc/p2pnfs/key; systemctl enable --now p2pnfs-peer")
    wait_until(lambda: status(node).get("health") == "healthy", "the peer has registered")
    node.write("/root/job", JOB)
    node.run(f"""
        mkdir /mnt/env; mount -t nfs4 {mds.address}:/env /mnt/env; ls /mnt/env
        findmnt /mnt/env | grep -q 127.80
        systemd-run --unit job bash /root/job""")

    def assert_progress():
        for _ in range(2):
            node.run("rm -f /run/progress")
            wait_until(lambda: node.succeeds("test -e /run/progress || ! systemctl is-active job"))
        assert node.succeeds("systemctl is-active job"), node.output("journalctl -u job")

    assert_progress()
    new, old = deb, previous_deb
    steps = [(mds, new, OLD), (node, new, NEW), (mds, old, OLD), (node, old, OLD),
             (node, new, OLD), (mds, new, NEW), (node, old, OLD), (mds, old, OLD)]
    for host, package, version in steps:
        node.run("touch /run/reset")
        install(host, package, NEW if package is new else OLD)
        assert_progress()
        wait_until(lambda: status(mds).get("peers"), "the peer has registered")
        wait_until(lambda: version in [status(one).get("protocol_version") for one in (mds, node)],
                   f"protocol {version} is in use")
        print(f"{'MDS' if host is mds else 'peer'} to {package.name}: a read took",
              node.output("tail -n 1 /run/pauses"), "ms")
        if host is node:
            # This process has had the whole file from the cache of the previous one.
            assert status(node)["bytes_by_source"]["mds"] < 1 << 20
    node.run("touch /run/stop")
