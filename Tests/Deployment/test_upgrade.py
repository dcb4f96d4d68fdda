"""Follows docs/operate/maintenance.md from the previous release's package, while jobs keep running.

Tools/lib/previous-package builds that package, unless P2PNFS_PREVIOUS_DEB names it.
"""

import json
import os
import re
import subprocess
import time
from dataclasses import dataclass
from pathlib import Path

import pytest
import yaml
from guests import PC, Guest
from support import REPOSITORY, Container, Network, need_packages, run, self_signed, wait_until
from test_quick_start import join_command

FILE_BYTES = 2 << 20
# Keeps a locked log open, prints the duration of each round, and ends at any error.
JOB = """
import fcntl, hashlib, itertools, os, time
os.chdir("/mnt/data/out")
name = os.uname().nodename
log = open(name, "wb", 0)
fcntl.flock(log, fcntl.LOCK_EX)
for number in itertools.count():
    start = time.monotonic()
    with open("../library", "rb") as file, open("../library.md5") as digest:
        os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
        assert hashlib.md5(file.read()).hexdigest() == digest.read(32)
    os.mkdir(name + ".a")
    os.rename(name + ".a", name + ".b")
    os.rmdir(name + ".b")
    log.write(b"%d\\n" % number)
    os.fsync(log.fileno())
    print(time.monotonic() - start, flush=True)
    if os.path.exists("/run/stop"):
        break
    time.sleep(0.5)
"""
FILES = """mkdir -p /srv/data; cd /srv/data; chmod 755 .; mkdir -m 777 out
    head -c 64K /dev/urandom >library; md5sum <library >library.md5"""


@dataclass
class Release:
    deb: Path
    version: str
    # The extracted package.
    root: Path


@pytest.fixture(scope="module")
def releases(deb, tmp_path_factory):
    """The previous release and this one."""
    build = [REPOSITORY / "Tools/lib/previous-package"]
    previous = os.environ.get("P2PNFS_PREVIOUS_DEB") or run(build, timeout=None).stdout.strip()
    releases = []
    for package in Path(previous).resolve(), deb:
        root = tmp_path_factory.mktemp("release")
        run(["dpkg-deb", "--extract", package, root])
        version = run([root / "usr/bin/p2pnfs", "--version"]).stdout.split()[0]
        releases.append(Release(package, version, root))
    assert releases[0].version != releases[1].version
    yield releases
    run(["rm", "-r", *(release.root for release in releases)])


@pytest.fixture
def network():
    """Each test has its own network, so that its hosts end with it."""
    if os.geteuid() != 0:
        pytest.skip("creating a network needs root")
    with Network() as network:
        yield network


def status(host):
    return json.loads(host.run("p2pnfs status --json", check=False).stdout or "{}")


def counter(host, name):
    return status(host)["counters"][name]


class Cluster:
    """Servers and two nodes, which start with the previous release.

    `storage` is the host that has the exported files in /srv/data.
    """

    def __init__(self, releases, servers, nodes, storage=None):
        self.old, self.new = releases
        self.mds, self.nodes, self.storage = servers[0], nodes, storage or servers[0]
        # The version that each host's daemon must have.
        self.versions = {}
        # The files that both nodes have read.
        self.cached = []
        self.storage_is_filer = storage is not None
        for host in *servers, *nodes:
            self.install(host, self.old)
        for host in servers:
            for release in releases:
                program = f"/opt/{release.version}/p2pnfs"
                host.copy(release.root / "usr/bin/p2pnfs", program, mode="755")
        self.storage.run(FILES)
        # The versions of a filer's files do not last in their first minute.
        self.unread = [self.create_file() for _ in range(24 if self.storage_is_filer else 2)]
        time.sleep(60 if self.storage_is_filer else 0)

    def create_file(self):
        name = os.urandom(4).hex()
        self.storage.run(f"head -c {FILE_BYTES} /dev/urandom >/srv/data/{name}")
        return name

    def install(self, host, release):
        """Installs a package, and returns the output."""
        host.copy(release.deb, "/root/p2pnfs.deb")
        self.versions[host] = release.version
        option = "--allow-downgrades" if release is self.old else ""
        return host.output(f"cd /root; apt install -y {option} ./p2pnfs.deb 2>&1")

    def join(self, command):
        for node in self.nodes:
            # Doctor may fail, because a `Guest` cannot load the peer's nftables rules.
            assert "Mounted" in (output := node.output(f"{command} 2>&1", check=False)), output

    def start_jobs(self):
        for node in self.nodes:
            node.write("/etc/job.py", JOB)
            node.run("""rm -f /run/stop; touch /run/rounds
                systemd-run -u job --uid daemon -p StandardOutput=append:/run/rounds \
                  python3 /etc/job.py""")
        self.mounts = self.list_mounts()
        self.check("the start")

    def stop_jobs(self):
        """Checks that every write of the jobs has arrived exactly once."""
        for node in self.nodes:
            node.run("touch /run/stop")
            wait_until(lambda: not node.succeeds("systemctl is-active job"), "the end of the job")
            assert not node.succeeds("systemctl is-failed job"), node.output("journalctl -u job")
            lines = self.storage.output(f"cat /srv/data/out/{node.name}").split()
            assert lines and lines == [str(number) for number in range(len(lines))]

    def list_mounts(self):
        return [node.output("findmnt -no ID,MAJ:MIN,SOURCE /mnt/data") for node in self.nodes]

    def change(self, host, release):
        self.install(host, release)
        self.check(f"{host.name} to {release.version}")

    def check(self, step):
        pauses = [self.longest_round(node) for node in self.nodes]
        print(f"{step}: the jobs' longest rounds took {pauses[0]:.1f} and {pauses[1]:.1f} s")
        assert self.list_mounts() == self.mounts
        self.wait_for_health()
        for node, other in self.nodes, reversed(self.nodes):
            # Status 1 means a conflict.
            lock = node.run(f"flock -ns 3 3</mnt/data/out/{other.name}", check=False)
            assert (lock.returncode, lock.stderr) == (1, "")
            wait_until(lambda: self.shares_a_new_file(node, other), f"blocks from {node.name}", 90)
        for node in self.nodes:
            self.check_cache(node)
        self.check_commands()

    def longest_round(self, node):
        """Waits for two more rounds of the job. Returns its longest since the last call."""

        def rounds():
            result = node.run("systemctl -q is-active job && cat /run/rounds", check=False)
            assert result.returncode == 0, node.output("journalctl -u job -u p2pnfs-peer -n 60")
            return list(map(float, result.stdout.split()))

        count = len(rounds())
        wait_until(lambda: len(rounds()) >= count + 2, f"the job on {node.name}")
        longest = max(rounds())
        node.run(": >/run/rounds")
        return longest

    def wait_for_health(self):
        def is_healthy(host):
            document = status(host)
            problems = {problem["kind"] for problem in document.get("problems", [])}
            # A `Guest` lacks nftables. The other problems depend on the machine's load.
            problems -= {"mount_port_unprotected", "node_slow", "reads_slow"}
            return document.get("version") == self.versions[host] and not problems

        def listed_versions():
            counts = status(self.mds).get("peer_versions", {})
            return sorted(text.split()[0] for text, count in counts.items() for _ in range(count))

        versions = sorted(self.versions[node] for node in self.nodes)
        try:
            wait_until(lambda: listed_versions() == versions, f"the peers {versions}")
            for host in self.mds, *self.nodes:
                wait_until(lambda: is_healthy(host), f"the health of {host.name}")
        except AssertionError as error:
            reports = [host.output("p2pnfs status 2>&1 || true") for host in self.versions]
            raise AssertionError("\n\n".join([str(error), *reports])) from None

    def read(self, node, names):
        files = " ".join(names)
        drop = f"for name in {files}; do dd if=$name iflag=nocache count=0 status=none; done"
        expected = self.storage.output(f"cd /srv/data; md5sum {files}")
        assert node.output(f"cd /mnt/data; {drop}; md5sum {files}") == expected

    def shares_a_new_file(self, first, second):
        """Reads a new file on both nodes. Returns whether the first sent it all to the second.

        That can fail for a moment after a restart, until the peers have found each other.
        """
        self.unread.append(self.create_file())
        name = self.unread.pop(0)
        # A node may rely on its listing of the directory for some seconds.
        for node in self.nodes:
            wait_until(lambda: name in node.output("ls /mnt/data"), "the new file")
        before = counter(second, "downloaded_block_bytes")
        for node in first, second:
            self.read(node, [name])
        is_shared = counter(second, "downloaded_block_bytes") - before >= FILE_BYTES
        if is_shared:
            self.cached.append(name)
        else:
            print(f"{second.name} did not get a whole file from {first.name}")
        return is_shared

    def check_cache(self, node):
        """Reads all shared files from the node's cache, whichever version has stored them."""

        def traffic():
            return counter(node, "received_block_bytes") + counter(self.mds, "read_bytes")

        before, served = traffic(), counter(node, "read_bytes")
        self.read(node, self.cached)
        print(f"{node.name} fetched {traffic() - before} bytes of {len(self.cached)} cached files")
        # Version 0.2.0 fetches the start of a filer's file in pages, and later in whole blocks.
        is_old = self.storage_is_filer and self.versions[node] == self.old.version
        assert traffic() - before < (len(self.cached) / 2 if is_old else 1 / 16) * FILE_BYTES
        assert counter(node, "read_bytes") - served >= len(self.cached) * FILE_BYTES
        assert counter(node, "fetch_errors") == 0 == status(node)["detail"]["cache"]["corrupt"]

    def check_commands(self):
        """Runs both versions of p2pnfs at the MDS, and the installed one on each node."""
        for release in self.old, self.new:
            p2pnfs = f"/opt/{release.version}/p2pnfs"
            token = "--token-file /etc/p2pnfs/admin-token"
            # The exit status tells the health.
            report = self.mds.output(f"{p2pnfs} status {token} 2>&1", check=False)
            assert all(version in report for version in self.versions.values()), report
            peers = self.mds.output(f"{p2pnfs} peers {token}")
            assert all(node.address in peers for node in self.nodes), peers
            path = f"/srv/data/{self.cached[-1]}"
            self.mds.run(f"{p2pnfs} warm {token} {path}; {p2pnfs} verify {token} {path}")
        for node in self.nodes:
            assert self.versions[node] in node.output("p2pnfs status", check=False)
            node.run("p2pnfs why /mnt/data/library")


def server(network, name):
    """A container whose /srv/data is on the machine's disk, and the same for all servers."""
    (network.directory / "data").mkdir(exist_ok=True)
    return Container(network, name, f"--bind={network.directory}/data:/srv/data")


def test_nodes_that_mount_their_peers_are_upgraded_and_rolled_back(network, releases):
    old, new = releases
    mds = server(network, "server")
    # Only a `PC` loads the rules that protect the peer's port.
    first, second = nodes = [PC(network, "node1"), Guest(network, "node2")]
    cluster = Cluster(releases, [mds], nodes)
    cluster.join(join_command(
        mds.output(f"p2pnfs init /srv/data --clients {network.cidr} --writable")))
    assert all("127.80." in mount for mount in cluster.list_mounts())
    cluster.start_jobs()

    guide = (REPOSITORY / "docs/operate/maintenance.md").read_text()
    mds.run(re.search(r"systemctl stop p2pnfs-mds; tar .*", guide)[0])
    cluster.check("the backup")
    steps = [(mds, new), (first, new), (second, new), (first, old), (mds, old), (mds, new)]
    for host, release in steps:
        cluster.change(host, release)
        assert "mount_port_unprotected" not in json.dumps(status(first)["problems"])
    cluster.stop_jobs()


def test_a_failover_pair_with_layouts_is_upgraded_and_rolled_back(network, releases):
    old, new = releases
    need_packages("etcd-server")
    certificate, key = self_signed(network.directory, network.address)
    etcd, service = f"https://{network.address}:2379", "10.42.0.250"
    network.spawn(f"exec etcd --listen-client-urls {etcd} --advertise-client-urls {etcd} "
                  f"--cert-file {certificate} --key-file {key}",
                  cwd=network.directory, stderr=subprocess.DEVNULL)
    pair = [server(network, name) for name in ("first", "second")]
    nodes = [Guest(network, name) for name in ("node1", "node2")]
    cluster = Cluster(releases, pair, nodes)
    for host in pair:
        # Servers can share a local file system only if they see the kernel's own boot ID.
        host.run("umount /proc/sys/kernel/random/boot_id")

    def lead(leader):
        """Waits for a leader with a standby, and does the work of keepalived."""
        (standby,) = (host for host in pair if host is not leader)
        wait_until(lambda: status(leader).get("role") == "mds", f"{leader.name} as the leader")
        standby.run(f"ip address flush to {service}")
        leader.run(f"ip address replace {service}/24 dev eth0")
        for node in nodes:
            node.run(f"ip neighbour flush to {service}")
        wait_until(lambda: status(leader)["failover"]["standbys"] == [standby.name], "the standby")
        cluster.mds = leader
        return standby

    init = f"p2pnfs init /srv/data --clients {network.cidr} --writable --no-metadata"
    join = join_command(pair[0].output(init)).replace(pair[0].address, service)
    settings = yaml.safe_load(pair[0].output("cat /etc/p2pnfs/mds.yml"))
    settings["advertise"] = service
    settings["failover"] = {
        "cluster": "a", "endpoints": [etcd], "ca_file": "/etc/p2pnfs/etcd.crt", "lease_seconds": 30}
    files = "/etc/p2pnfs/{key,*-token} /etc/systemd/system/p2pnfs-mds.service.d/*"
    for file in pair[0].output(f"ls {files}").split():
        pair[1].write(file, pair[0].run(f"cat {file}").stdout, mode="600")
    for host in pair:
        host.copy(certificate, "/etc/p2pnfs/etcd.crt")
        host.write("/etc/p2pnfs/mds.yml", yaml.safe_dump(settings))
        host.run("systemctl daemon-reload; systemctl restart p2pnfs-mds")
        wait_until(lambda: status(pair[0]).get("role") == "mds", "the first leader")
    standby = lead(pair[0])
    cluster.join(join)
    addresses = ", ".join(host.address for host in pair)
    for node in nodes:
        node.run(f"""sed -i 's/^mds:.*/mds: [{addresses}]/' /etc/p2pnfs/peer.yml
            systemctl restart p2pnfs-peer""")
    cluster.start_jobs()

    for release, peers in (new, nodes), (old, nodes[:1]):
        leader = cluster.mds
        cluster.install(standby, release)
        wait_until(lambda: status(standby).get("version") == release.version, "the standby")
        lead(leader)
        leader.run("p2pnfs failover")
        standby = lead(standby)
        cluster.change(leader, release)
        for node in peers:
            node.run("p2pnfs drain --wait")
            cluster.change(node, release)
    cluster.stop_jobs()


def test_a_cluster_in_front_of_a_filer_is_upgraded_and_rolled_back(network, releases):
    old, new = releases
    mds, filer, *nodes = (
        Guest(network, name, 768) for name in ("server", "filer", "node1", "node2"))
    cluster = Cluster(releases, [mds], nodes, storage=filer)
    filer.write("/etc/nfs.conf", "[nfsd]\ngrace-time=10\nlease-time=10\n")
    filer.write("/etc/exports", f"/srv/data {mds.address}(rw,no_subtree_check)\n")
    filer.run("systemctl start nfs-server")
    cluster.join(join_command(mds.output(
        f"p2pnfs init {filer.address}:/srv/data --clients {network.cidr} --private --writable")))
    cluster.start_jobs()
    for host, release in (nodes[0], new), (mds, new), (nodes[1], new), (nodes[0], old), (mds, old):
        cluster.change(host, release)
    cluster.stop_jobs()
