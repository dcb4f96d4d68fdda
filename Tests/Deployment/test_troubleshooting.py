"""Makes the mistakes of docs/operate/troubleshooting.md, and checks the diagnosis and the remedy."""

import base64
import json
import os
import signal
import subprocess
import tarfile

import pytest
from guests import Guest
from support import Host, Network, argv, need_packages, wait_until

KEY, OTHER_KEY = (base64.b64encode(os.urandom(32)).decode() for _ in range(2))
GOSSIP = "gossip: {key_file: /etc/p2pnfs/key}\n"
TLS = "tls: {ca_file: /srv/ca.crt, cert_file: /srv/node.crt, key_file: /srv/node.key}\n"
NEW_KEY = "-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes"
# With serve.metadata, a peer without the firewall rules of the package would not be healthy.
MDS = f"""role: mds
state_dir: /srv/state
exports: [{{path: /srv/data, pseudo: /data, clients: [{Network.cidr}], serve: {{metadata: false}}}}]
"""


class Node(Host):
    """Namespaces with a private /etc and /srv, so that commands need no options."""

    def __init__(self, network, programs, name):
        self.name, self.address = name, network.new_address()
        self._network = network
        script = f"""
            mount -t tmpfs -o size=2g,mode=755 tmpfs /srv
            mkdir -m 755 /srv/{{upper,work,data,state,cache,bin}}
            # The programs may be below the machine's /srv, which is now hidden.
            mount --no-canonicalize --bind . /srv/bin
            mount -t overlay -o lowerdir=/etc,upperdir=/srv/upper,workdir=/srv/work overlay /etc
            mkdir -p /etc/p2pnfs; mount -t tmpfs tmpfs /etc/p2pnfs
            hostname {name}; ip link set lo up; echo; exec cat"""
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
        command = ["unshare", "--net", "--mount", "--uts", *argv(script)]
        holder = subprocess.Popen(command, cwd=programs, **pipes)
        self.pid = network.enter_context(holder).pid
        assert holder.stdout.readline(), "cannot create the namespaces"
        network.run(f"""
            ip link add name v{self.pid} type veth peer name eth0 netns {self.pid}
            ip link set v{self.pid} master br0 up""")
        self.run(f"ip address add {self.address}/24 dev eth0; ip link set eth0 up")
        self.write("/etc/p2pnfs/key", KEY, mode="600")

    def command(self, command):
        path = f"PATH=/srv/bin:{os.environ['PATH']}"
        return ["nsenter", "-n", "-m", "-u", "-t", str(self.pid), "env", path, *argv(command)]

    def start(self, role, configuration):
        self.write(f"/etc/p2pnfs/{role}.yml", configuration)
        command = self.command(f"exec p2pnfsd --config /etc/p2pnfs/{role}.yml 2>>/srv/log")
        self.daemon = self._network.spawn(command)
        wait_until(lambda: self.daemon.poll() is not None or self.succeeds("p2pnfs status"))
        assert self.daemon.poll() is None, self.output("cat /srv/log")
        return self

    def start_peer(self, mds, more=GOSSIP):
        cache = "cache: {path: /srv/cache, bytes: 64MiB}"
        return self.start("peer", f"role: peer\nmds: {mds.address}\n{cache}\n{more}")

    def reload(self):
        self.daemon.send_signal(signal.SIGHUP)


@pytest.fixture
def node(programs):
    """Creates nodes on a network that lasts for one test."""
    if os.geteuid() != 0:
        pytest.skip("creating a network needs root")
    need_packages("nftables", "openssl")
    with Network() as network:
        yield lambda name: Node(network, programs, name)


@pytest.fixture
def mds(node):
    return node("mds").start("mds", MDS + GOSSIP)


def first_fault(host):
    """The first fault with its remedy, ignoring the modules of the machine that runs the tests."""
    result = host.run("p2pnfs doctor --json", check=False)
    assert result.returncode == 1, result.stdout + result.stderr
    faults = [f for f in json.loads(result.stdout) if f["level"] == "bad"]
    return next(f"{f['text']}: {f['remedy']}" for f in faults if not f["text"].startswith("nfs"))


def status_with(host, text):
    """Waits until the output of `p2pnfs status` contains `text`, and returns it."""
    return wait_until(lambda: text in (out := host.output("p2pnfs status")) and out, text)


def bundle(host, directory, options=""):
    """Creates a support bundle and returns its files by name."""
    path = host.output(f"cd /srv; p2pnfs support-bundle {options}")
    assert host.output(f"stat -c %a /srv/{path}") == "600"
    copy = directory / "bundle.tar.gz"
    copy.write_bytes(base64.b64decode(host.output(f"base64 /srv/{path}; rm /srv/{path}")))
    with tarfile.open(copy) as archive:
        files = [member for member in archive if member.isfile()]
        return {f.name.split("/")[1]: archive.extractfile(f).read().decode() for f in files}


def test_wrong_key_is_named_on_both_nodes(node, mds):
    peer = node("peer")
    peer.write("/etc/p2pnfs/key", OTHER_KEY, mode="600")
    peer.start_peer(mds)
    assert "does not accept the key in /etc/p2pnfs/key" in first_fault(peer)
    assert peer.output("p2pnfs status").startswith("NOT READY")
    assert peer.address in status_with(mds, "wrong_cluster_key")
    assert "p2pnfs status" in mds.output("p2pnfs peers")
    peer.write("/etc/p2pnfs/key", KEY, mode="600")
    peer.reload()
    status_with(peer, "HEALTHY")


@pytest.mark.quick
def test_blocked_port_is_named_on_both_nodes(node, mds):
    peer = node("peer")
    peer.run(["nft", """add table ip wall; add chain ip wall in {type filter hook input priority 0;}
        add rule ip wall in iif eth0 tcp dport 2049 reject with tcp reset"""])
    peer.start_peer(mds)
    assert status_with(peer, "address_unreachable").startswith("DEGRADED")
    assert "allow incoming TCP to port 2049" in first_fault(peer)
    listed = status_with(mds, "address_unreachable")
    assert f"{peer.address}:2049" in listed and "cannot connect to this peer" not in listed
    peer.run("nft delete table ip wall")
    status_with(peer, "HEALTHY")


def test_wrong_advertised_address_is_told_from_a_blocked_port(node, mds):
    peer = node("peer").start_peer(mds, GOSSIP + "advertise: 10.42.0.250")
    assert "10.42.0.250:2049" in status_with(peer, "address_unreachable")
    assert "10.42.0.250 is not an address of this machine" in first_fault(peer)
    assert "10.42.0.250:2049" in status_with(mds, "address_unreachable")


@pytest.mark.quick
def test_full_cache_disk_is_noticed_without_any_read(node, mds):
    peer = node("peer").start_peer(mds)
    status_with(peer, "HEALTHY")
    peer.run("mount -o remount,size=16m /srv")
    assert "on peer: the cache disk is full" in status_with(mds, "cache_disk_failing")
    assert "free up space" in first_fault(peer)
    result = peer.run("p2pnfs status --healthy --json", check=False)
    assert (result.returncode, json.loads(result.stdout)["health"]) == (1, "degraded")
    peer.run("mount -o remount,size=2g /srv")
    wait_until(lambda: peer.succeeds("p2pnfs status --healthy"))


@pytest.mark.parametrize("expired", ["peer", "mds"])
def test_expired_certificate_is_named_with_its_date(node, tmp_path, expired):
    def issue(host, end):
        host.run(f"""cd /srv; cp {tmp_path}/ca.* .; : >index
            printf '%s\\n' [site] database=index serial=serial policy=any copy_extensions=copy \\
              [any] commonName=supplied >ca.cnf
            openssl req {NEW_KEY} -subj /CN={host.name} -keyout node.key -out request \\
              -addext subjectAltName=URI:p2pnfs://{host.name}/{host.name},IP:{host.address}
            openssl ca -batch -config ca.cnf -name site -cert ca.crt -keyfile ca.key -md sha256 \\
              -rand_serial -outdir . -notext -in request -out node.crt \\
              -startdate 20200101000000Z -enddate {end}0101000000Z""")

    hosts = {name: node(name) for name in ["mds", "peer"]}
    mds, peer = hosts.values()
    mds.run(f"cd {tmp_path}; openssl req -x509 {NEW_KEY} -subj /CN=ca -keyout ca.key -out ca.crt")
    for name, host in hosts.items():
        issue(host, 2021 if name == expired else 2099)
    peer.start_peer(mds.start("mds", MDS + TLS), TLS)
    assert "/srv/node.crt expired on 2021-01-01" in first_fault(hosts[expired])
    fault = first_fault(peer)
    assert "expired on 2021-01-01" in fault and "replace" in fault
    status_with(mds, "2021-01-01")
    issue(hosts[expired], 2099)
    hosts[expired].reload()
    wait_until(lambda: peer.succeeds("p2pnfs status --ready"))


@pytest.mark.quick
def test_why_explains_a_private_file_without_a_client(mds):
    mds.write("/srv/data/file", "x" * 100_000, mode="640")
    reason = mds.output("p2pnfs why /data/file")
    assert "it is private" in reason and "chmod a+rX" in reason
    mds.run("chmod a+rX /srv/data/file")
    wait_until(lambda: "not cacheable" not in mds.output("p2pnfs why /data/file"))


@pytest.mark.quick
def test_bundle_contains_no_secret(node, tmp_path):
    mds = node("mds")
    token, reader, comment, bearer, password, pasted = (os.urandom(12).hex() for _ in range(6))
    mds.write("/srv/a", token, mode="600")
    mds.write("/srv/b", reader, mode="600")
    text = f"{MDS}{GOSSIP}admin: {{token_file: /srv/a, read_token_file: /srv/b}} # {comment}\n"
    mds.start("mds", text + f"locality: {{rack: r{reader}}}\n")
    pem = mds.output("openssl pkey -in /srv/state/ca.pem")
    mds.run("cat >>/srv/log", input=f"""{KEY} {KEY[:30]}... {OTHER_KEY} {token} {reader}
        Authorization: Bearer {bearer} https://me:{password}@example.org {json.dumps(pem)}
        {pem}\nlast line\n""")
    running = bundle(mds, tmp_path, "--log /srv/log")
    assert running["status.txt"].startswith("HEALTHY")
    assert "accepts the key" in running["doctor.txt"] and "p2pnfs_" in running["metrics.txt"]
    assert "token_file: /srv/a" in running["config-mds.yml"]
    for name in "status settings events traffic cluster clients jobs identities".split():
        json.loads(running[f"{name}.json"])

    mds.daemon.terminate()
    mds.daemon.wait()
    assert "journalctl" in mds.run("p2pnfs status", check=False).stderr
    assert "systemctl start p2pnfs-mds" in first_fault(mds)
    mds.write("/etc/p2pnfs/mds.yml", text + f"tls: {{key_file: {pasted}}}\nlisten: {OTHER_KEY}\n")
    broken = bundle(mds, tmp_path, "--log /srv/log")
    assert "metrics.txt: cannot connect" in broken["missing.txt"]
    assert "tls.key_file" in broken["doctor.txt"]

    secrets = [KEY, OTHER_KEY, token, reader, comment, bearer, password, pasted]
    for files in running, broken:
        assert "last line" in files["log.txt"]
        for secret in secrets + pem.splitlines()[1:-1]:
            assert [name for name in files if secret[:16] in files[name]] == []
    assert not mds.succeeds("p2pnfs support-bundle --output /srv/a")
    assert mds.output("cat /srv/a") == token


@pytest.fixture(scope="module")
def client(network, programs, deb):
    """A machine with its own kernel that has joined the MDS `client.mds`."""
    guest = Guest(network, "client")
    guest.mds = Node(network, programs, "mds").start("mds", MDS + GOSSIP)
    guest.install(deb)
    guest.run(["p2pnfs", "join", guest.mds.address, "--key", KEY])
    return guest


def test_missing_kernel_module_is_named(client):
    module, mount = "nfs_layout_nfsv41_files", f"mount {client.mds.address}:/data /mnt"
    file = client.output(f"modinfo -n {module}")
    client.run(f"modprobe -r {module}; mv {file} /root/module; {mount}")
    report = client.run("p2pnfs doctor", check=False).stdout
    assert f"BAD    {module}" in report and "does not use pNFS" in report
    client.run(f"mv /root/module {file}; modprobe {module}; umount /mnt; {mount}")
    assert "uses pNFS" in client.output("p2pnfs doctor; umount /mnt")


def test_bundle_is_written_while_a_mount_hangs(client, tmp_path):
    client.run(f"mount {client.mds.address}:/data /mnt")
    client.write("/root/mds.yml", MDS.replace("/srv/data", "/mnt/hangs"))
    client.mds.run("ip link set eth0 down")
    files = bundle(client, tmp_path, "--config /root/mds.yml")
    assert "doctor.txt" in files["missing.txt"] and "did not finish" in files["missing.txt"]
    assert "p2pnfsd" in files["journal.txt"] and ":/data /mnt" in files["mounts.txt"]
