"""Configs/ansible, over ssh and sudo, against hosts that run systemd.

The tests of a cluster run in order, and each starts from the state that the previous one left.
"""

import json
import os
import re
import shutil
import subprocess
import tempfile
from pathlib import Path

import pytest
import yaml
from guests import Guest
from realm import Realm
from support import REPOSITORY, Container, metric, need_packages, run, self_signed, wait_until

TOOLS = REPOSITORY / ".build-deployment/ansible"


@pytest.fixture(scope="module", autouse=True)
def ansible():
    need_packages("python3-venv", "openssh-client")
    run(f"""
        test -x {TOOLS}/bin/pip || /usr/bin/python3 -m venv {TOOLS}
        {TOOLS}/bin/pip install --only-binary :all: ansible-core==2.19.4 ansible-lint==25.9.2""")


class Site:
    """A copy of Configs/ansible whose example inventory names the hosts of a test."""

    def __init__(self, network, programs, deb, servers, peers):
        self.network, self.servers, self.peers = network, servers, peers
        self.hosts = servers + peers
        self.directory = Path(tempfile.mkdtemp(dir=network.directory))
        shutil.copytree(REPOSITORY / "Configs/ansible", self.directory, dirs_exist_ok=True)
        (self.directory / "p2pnfs.deb").symlink_to(deb)
        self.run(f"{programs}/p2pnfs key new --output key; ssh-keygen -t ed25519 -N '' -f id")
        for host in self.hosts:
            host.run("useradd --create-home deploy; mkdir -p /srv/images; systemctl start ssh")
            host.write("/etc/sudoers.d/deploy", "deploy ALL=(ALL) NOPASSWD: ALL\n", "440")
            host.copy(self.directory / "id.pub", "/home/deploy/.ssh/authorized_keys")
        example = (self.directory / "inventory.yml").read_text()
        self.inventory = yaml.safe_load(example.replace("mds.example.org", servers[0].address))
        for group, hosts in ("p2pnfs_mds", servers), ("p2pnfs_peers", peers):
            self.inventory[group]["hosts"] = {h.name: {"ansible_host": h.address} for h in hosts}
        self.variables = self.inventory["all"]["vars"]
        self.mds = self.inventory["p2pnfs_mds"]["vars"]["p2pnfs_config"]
        self.peer = self.inventory["p2pnfs_peers"]["vars"]["p2pnfs_config"]
        # Containers cannot mount NFS.
        self.mounts = self.inventory["p2pnfs_peers"]["vars"].pop("p2pnfs_mounts")

    def run(self, command, **options):
        environment = {
            "PATH": f"{TOOLS}/bin:{os.environ['PATH']}", "HOME": self.directory, "LANG": "C.UTF-8",
            "ANSIBLE_TIMEOUT": "120",
            "ANSIBLE_PYTHON_INTERPRETER": "/usr/bin/python3",
            "ANSIBLE_SSH_ARGS": "-F none -oControlMaster=auto -oControlPersist=60 "
            "-oStrictHostKeyChecking=no -oUserKnownHostsFile=/dev/null",
        }
        return self.network.run(command, cwd=self.directory, env=environment, **options)

    def play(self, options="", fails=False, **variables):
        """Runs the playbook and returns its output, which must not contain a key."""
        inventory = yaml.safe_dump(self.inventory, sort_keys=False)
        (self.directory / "inventory.yml").write_text(inventory)
        command = f"ansible-playbook -i inventory.yml site.yml -u deploy --key-file id {options}"
        result = self.run(
            [*command.split(), "-v", "--diff", "-e", json.dumps(variables)],
            check=False, timeout=1800,
        )
        output = result.stdout + result.stderr
        assert (result.returncode != 0) == fails, output[-6000:]
        for key in re.findall(r"\S{43}=", (self.directory / "key").read_text()):
            assert key not in output
        return output

    def offer(self, host, packages):
        """Lets APT on a host install these packages, although it reaches no mirror."""
        run(f"mkdir -p apt; cd apt; apt-get download {packages}", cwd=self.directory)
        for number, package in enumerate((self.directory / "apt").glob("*.deb")):
            host.copy(package, f"/var/local/apt/{number}.deb")
        host.run("""
            cd /var/local/apt
            for file in ./*.deb; do
              dpkg-deb --field $file
              stat --printf 'Filename: %n\\nSize: %s\\n' $file
              printf 'SHA256: %s\\n\\n' $(sha256sum $file | cut -c -64)
            done >Packages
            echo "deb [trusted=yes] file:$PWD ./" >/etc/apt/sources.list
            apt-get update""")

    def processes(self):
        return [h.output("pgrep -x p2pnfsd || true") for h in self.hosts]


def changed(output, task=""):
    """Returns the hosts that the tasks with this name changed, in order."""
    tasks = [text for text in output.split("\nTASK [") if task in text.partition("\n")[0]]
    return re.findall(r"^changed: \[(\w+)", "\n".join(tasks), re.MULTILINE)


def status(host):
    return json.loads(host.output("p2pnfs status --json"))


@pytest.fixture(scope="module")
def site(network, programs, deb):
    # The peer's unit needs this capability to load its nftables rules.
    capability = "--capability=CAP_NET_ADMIN"
    mds, *peers = [Container(network, name, capability) for name in ("mds", "node1", "node2")]
    site = Site(network, programs, deb, [mds], peers)
    site.peer["cache"]["path"] = "/srv/local disk/cache"
    # The role drains a peer only if no export has serve.metadata.
    site.mds["exports"][0]["serve"] = {"metadata": False}
    assert changed(site.play("--check --limit mds,node1"))
    assert not mds.succeeds("test -e /etc/p2pnfs")
    site.play()
    return site


@pytest.fixture(scope="module")
def newer_deb(network, deb):
    run(f"""
        dpkg-deb --raw-extract {deb} newer
        sed -i '/^Version:/s/$/+next/' newer/DEBIAN/control
        dpkg-deb -Znone --build newer newer.deb""", cwd=network.directory)
    return str(network.directory / "newer.deb")


def test_the_role_passes_ansible_lint(tmp_path):
    shutil.copytree(REPOSITORY / "Configs/ansible", tmp_path / "site")
    environment = {"PATH": f"{TOOLS}/bin:/usr/bin", "HOME": tmp_path, "LANG": "C.UTF-8"}
    run("cd site; ansible-lint --offline --strict --profile production", cwd=tmp_path,
        env=environment)


def test_the_example_inventory_yields_a_working_cluster(site):
    mds = site.servers[0]
    wait_until(lambda: mds.output("p2pnfs peers --json").count('"serving"') == 2, "the peers")
    mds.run("head -c 1M /dev/urandom >/srv/images/a; p2pnfs warm /images --peers node1,node2")


def test_a_second_run_changes_nothing(site):
    before = site.processes()
    assert changed(site.play()) == []
    assert site.processes() == before


def test_an_invalid_setting_replaces_nothing_and_the_next_run_reloads_the_rest(site, programs):
    mds, before = site.servers[0], site.processes()
    site.run(f"{programs}/p2pnfs key rotate add --file key")
    output = site.play(fails=True, p2pnfs_host_config={"lease_seconds": 1})
    assert "failed to validate" in output and "node1" not in changed(output)
    mds.run("p2pnfs config diff /etc/p2pnfs/mds.yml")
    site.play("--limit mds")
    wait_until(lambda: mds.succeeds("journalctl -u p2pnfs-mds --grep 'cluster keys reloaded'"))
    assert site.processes() == before


def test_a_changed_export_restarts_the_mds_only_if_it_becomes_writable(site):
    mds = site.servers[0]
    write = "nsenter -m -t $(systemctl show -P MainPID p2pnfs-mds) touch /srv/images/new"
    # An export that updates access times is writable for the unit already.
    site.mds["exports"][0]["atime"] = "noatime"
    site.play("--limit mds")
    before = site.processes()
    site.mds["exports"][0]["clients"].append("192.0.2.1")
    assert changed(site.play("--limit mds"), "Run the service") == ["mds"]
    assert site.processes() == before and not mds.succeeds(write)
    site.mds["exports"][0]["clients"].append({"cidr": "192.0.2.2", "access": "rw"})
    site.play("--limit mds")
    mds.run(write)


def test_an_export_with_a_mountpoint_is_writable_after_a_late_mount(site):
    mds = site.servers[0]
    mds.run("mkdir /srv/late")
    site.mds["exports"].append({
        "path": "/srv/late/data", "mountpoint": "/srv/late", "access": "rw", "clients": ["*"],
        "serve": {"metadata": False}})
    site.play("--limit mds")
    assert "late" not in mds.output("systemctl show -P RequiresMountsFor p2pnfs-mds")
    mds.run("""mount -t tmpfs none /srv/late; mkdir /srv/late/data
        nsenter -m -t $(systemctl show -P MainPID p2pnfs-mds) touch /srv/late/data/new""")
    wait_until(lambda: "export_waiting" not in mds.output("p2pnfs status --json || true"))


def test_a_peer_that_does_not_serve_stops_the_rollout(site):
    before = site.processes()
    wrong = {"p2pnfs_host_config": {"mds": "127.0.0.1:1"}, "p2pnfs_timeout_seconds": 2}
    assert "Run p2pnfs doctor on node1" in site.play("--limit p2pnfs_peers", fails=True, **wrong)
    assert site.processes()[2] == before[2]
    site.play("--limit node1")


def test_a_directory_with_other_files_is_not_given_to_the_peer(site):
    output = site.play("--limit node1", fails=True, p2pnfs_host_config={"cache": {"path": "/srv"}})
    assert "/srv has other uses" in output
    assert site.peers[0].output("stat --format '%U %a' /srv") == "root 755"


def test_a_peer_is_not_given_the_kerberos_key_of_another_host(site):
    output = site.play("--limit node1", fails=True, p2pnfs_keytab="all.keytab")
    assert "mds has the same one" in output and "node2 has the same one" in output


def test_a_package_that_cannot_be_installed_leaves_the_peer_serving(site):
    (site.directory / "empty.deb").touch()
    output = site.play("--limit p2pnfs_peers", fails=True, p2pnfs_package="empty.deb")
    assert changed(output, "Drain the peer") == ["node1"]
    wait_until(lambda: site.peers[0].succeeds("p2pnfs status --ready"), "the peer")


def test_a_peer_with_mounts_gets_nftables_and_loads_its_rules_without_a_restart(site):
    node, before = site.peers[0], site.processes()
    site.offer(node, "nftables")
    node.run("""
        nft flush ruleset
        dpkg --purge --force-depends nftables""")
    output = site.play("--limit node1", p2pnfs_mounts=[{**site.mounts[0], "state": "absent"}])
    assert changed(output, "Install nftables") == ["node1"]
    node.run("nft list table inet p2pnfs")
    assert site.processes() == before


def test_an_upgrade_drains_and_restarts_one_batch_after_another(site, newer_deb):
    before = site.processes()
    output = site.play(p2pnfs_package=newer_deb)
    assert changed(output, "Install the Debian package") == ["mds", "node1", "node2"]
    assert changed(output, "Drain the peer") == ["node1", "node2"]
    assert all(old != new for old, new in zip(before, site.processes()))
    for peer in site.peers:
        peer.run("p2pnfs status --ready; dpkg-query --show p2pnfs | grep +next")


def test_a_mount_is_made_once_and_stays_on_its_peer_during_a_restart(network, programs, deb):
    mds, node = Container(network, "server"), Guest(network, "client")
    site = Site(network, programs, deb, [mds], [node])
    for host in site.hosts:
        host.install(deb)
    site.variables["p2pnfs_package"] = ""
    assert "serve" not in site.mds["exports"][0], "nodes mount their peers by default"
    site.inventory["p2pnfs_peers"]["vars"]["p2pnfs_mounts"] = site.mounts
    mds.write("/srv/images/a", "contents")
    site.mounts.append({**site.mounts[0], "path": "/mnt/old images", "opts": "nconnect=2"})
    node.run("echo 0-63 >/run/cpus; mount --bind /run/cpus /sys/devices/system/cpu/online")
    site.play()
    assert node.output("grep -o 'nconnect=.' /etc/fstab").split() == ["nconnect=8", "nconnect=2"]
    assert node.output("cat '/mnt/old images/a'") == "contents"
    assert node.read_ahead("/mnt/images") == 512

    site.mounts[1]["state"] = "absent"
    site.peer["log_level"] = "info"
    output = site.play("--limit client")
    assert changed(output, "Drain the peer") == []
    for task in "Run the service", "Update /etc/fstab", "Mount or unmount":
        assert changed(output, task) == ["client"]
    assert node.output("cat /mnt/images/a") == "contents"
    assert f",addr={mds.address}" not in node.output("findmnt -n -o OPTIONS /mnt/images")
    assert " ro,nosuid,nodev,noatime," in node.output("grep /mnt/images /etc/fstab")
    assert not node.succeeds("grep /mnt/old /etc/fstab /proc/mounts")
    node.power_off()


def test_an_nfsv3_filer_is_served_with_locks_and_without_a_mount(network, programs, deb):
    mds, filer, node = (Guest(network, name) for name in ("front", "back", "user"))
    filer.write("/etc/nfs.conf", "[nfsd]\ngrace-time=10\n")
    filer.write("/etc/exports", f"/data {mds.address}(rw,no_subtree_check)\n")
    filer.run("mkdir -m 777 /data; systemctl start nfs-server")
    site = Site(network, programs, deb, [mds], [node])
    for host in site.hosts:
        host.install(deb)
    site.variables["p2pnfs_package"] = ""
    site.mds["exports"].append({
        "filer": f"{filer.address}:/data", "filer_version": 3, "access": "rw",
        "clients": [network.cidr]})
    site.inventory["p2pnfs_peers"]["vars"]["p2pnfs_mounts"] = [
        {"src": f"{mds.address}:/data", "path": "/mnt/data"}]
    site.play()
    node.run("flock /mnt/data/lock sh -c 'echo new >/mnt/data/new'")
    assert filer.output("cat /data/new") == "new"
    assert not mds.succeeds("grep :/data /proc/mounts /etc/fstab")
    for host in mds, filer, node:
        host.crash()


def test_both_units_serve_a_kerberos_user_before_and_after_a_key_rotation(network, programs, deb):
    realm, mds, node = Realm(network), Container(network, "filer"), Guest(network, "desk")
    site = Site(network, programs, deb, [mds], [node])
    for host in site.hosts:
        host.install(deb)
        realm.join(host, {each.address: f"{each.name}.example.org" for each in site.hosts})
    site.variables["p2pnfs_package"] = ""
    site.variables["p2pnfs_keytab"] = "{{ inventory_dir }}/{{ inventory_hostname }}.keytab"
    site.mds["exports"][0] |= {"sec": ["krb5p"], "serve": {"private": True}}
    site.peer["admin"] = {"metrics_listen": "127.0.0.1:9700"}
    site.mounts[0] |= {"src": "filer.example.org:/images", "opts": "sec=krb5p"}
    site.inventory["p2pnfs_peers"]["vars"]["p2pnfs_mounts"] = site.mounts
    digest = mds.output("""cd /srv/images; head -c 2M /dev/urandom >a
        chown alice a; chmod 600 a; touch -d yesterday a; sha256sum a""").split()[0]
    for restarted in ["filer", "desk"], []:
        for host in site.hosts:
            realm.add_key(f"nfs/{host.name}.example.org", site.directory / f"{host.name}.keytab")
        assert changed(site.play(), "Run the service") == restarted
        before = metric(node, "read_bytes_total")
        assert digest in realm.as_alice(node, "sha256sum /mnt/images/a")
        # The client would silently read from the MDS if the peer refused its context.
        assert metric(node, "read_bytes_total") >= before + 2**21
        node.run("umount /mnt/images")
    node.power_off()


def test_a_failover_pair_is_upgraded_with_one_handover(network, programs, deb, newer_deb):
    need_packages("etcd-server")
    certificate, key = self_signed(network.directory, network.address)
    etcd = f"https://{network.address}:2379"
    network.spawn(
        f"exec etcd --listen-client-urls {etcd} --advertise-client-urls {etcd} "
        f"--cert-file {certificate} --key-file {key}",
        cwd=network.directory, stderr=subprocess.DEVNULL,
    )
    (network.directory / "shared").mkdir()
    shared = f"--bind={network.directory}/shared:/srv/images"
    pair = [Container(network, name, shared) for name in ("first", "second")]
    for host in pair:
        # Servers can share a local file system only if they see the kernel's own boot ID.
        host.run("umount /proc/sys/kernel/random/boot_id")
    site = Site(network, programs, deb, pair, [])
    site.variables["p2pnfs_secrets"] = {"etcd.crt": certificate.read_text()}
    site.mds["failover"] = {
        "cluster": "a", "endpoints": [etcd], "ca_file": "/etc/p2pnfs/etcd.crt", "lease_seconds": 30,
    }
    site.play()
    for host in pair:
        host.run("""
            cd /usr/share/p2pnfs/keepalived
            install -m 0755 p2pnfs-readyz /usr/local/sbin/
            install -m 0644 p2pnfs-readyz.service /etc/systemd/system/
            systemctl enable --now p2pnfs-readyz""")

    def ready():
        return [host for host in pair if host.succeeds("grep -x 0 /run/p2pnfs-not-ready")]

    # Ansible adds hosts to a group in the order of their results, so either may start first.
    (leader,) = wait_until(ready, "p2pnfs-readyz")
    (standby,) = (host for host in pair if host is not leader)
    output = site.play(p2pnfs_package=newer_deb)
    assert changed(output, "Install the Debian package") == [standby.name, leader.name]
    assert changed(output, "Hand over") == [leader.name]
    wait_until(lambda: ready() == [standby], "p2pnfs-readyz")
    wait_until(lambda: status(standby)["failover"]["standbys"] == [leader.name], "the standby")
