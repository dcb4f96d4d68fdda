"""Follows docs/start/existing-server.md beside the kernel's NFS server. The tests run in order."""

import json

import pytest
from guests import Guest
from support import wait_until
from test_quick_start import STATE, commands, joined
from test_setup import KEY, on_terminal, refusal

TIMES = "find /srv/data -printf '%p %C@\\n' | sort"


def step(heading):
    return commands(heading, "start/existing-server.md")


def sums(host, directory):
    return host.output(f"cd {directory}; cksum *")


@pytest.fixture(scope="module")
def hosts(network, deb):
    """A server and its client, which has NFSv4 on /data and NFSv3 on /old."""
    server, node = hosts = [Guest(network, name) for name in ("server", "node")]
    server.write("/etc/nfs.conf", "[nfsd]\ngrace-time=10\nlease-time=10\n")
    server.write("/etc/exports", f"/srv/data {network.cidr}(rw,no_root_squash,no_subtree_check)\n")
    server.run("""mkdir /srv/data; cd /srv/data; head -c 4M /dev/urandom >large
        for name in $(seq 18); do seq 9999 >$name; done; systemctl enable --now nfs-server""")
    for host in hosts:
        host.install(deb)
    node.run(f"""mkdir /data /old /direct
        echo {server.address}:/srv/data /data nfs4 defaults >>/etc/fstab; mount -a
        mount -o vers=3,nolock {server.address}:/srv/data /old""")
    server.times = server.output(TIMES)
    return hosts


def test_a_trial_takes_one_command_on_each_side(hosts):
    server, node = hosts
    output = server.output(step("1. Start a trial"))
    print(output)
    assert step("2. Join the nodes") + "\n" in output
    joined(on_terminal(node, step("2. Join the nodes"), [server.output(f"cat {KEY}")]))
    assert node.output("findmnt -no SOURCE /mnt/p2pnfs").startswith("127.80.")
    assert sums(node, "/mnt/p2pnfs") == sums(server, "/srv/data")
    assert json.loads(server.output("p2pnfs status --json"))["counters"]["blocks"] > 0
    assert "read-only trial" in server.output("p2pnfs status")
    before = server.output(STATE)
    assert "Warning" not in server.output(step("1. Start a trial"))
    assert server.output(STATE) == before


def test_the_trial_holds_no_lease_and_changes_no_ctime(hosts):
    server, node = hosts
    server.run("systemd-run -u writer -p Type=exec -p StandardOutput=append:/srv/data/1 sleep 999")
    node.run(f"mount -o port=2051 {server.address}:/.direct/srv/data /direct")
    assert sums(node, "/direct") == sums(server, "/srv/data")
    assert "Read-only" in node.run("touch /direct/1", check=False).stderr
    assert "LEASE" not in server.output("cat /proc/locks; systemctl stop writer")
    assert sums(node, "/mnt/p2pnfs") == sums(server, "/srv/data")
    assert server.output(TIMES) == server.times


def test_the_trial_follows_an_nfsv3_writer_and_never_makes_it_retry(hosts):
    server, node = hosts
    node.run("""cd /old; for name in $(seq 18); do echo new 1<>$name; done
        echo new 1<>large; rm 18; mv 17 moved""")
    statistics = node.output("sed -n '/ on .old /,$p' /proc/self/mountstats | grep -m1 WRITE:")
    assert statistics.split()[1:3] == ["19", "19"]
    expected = sums(server, "/srv/data")
    for path in "/direct", "/mnt/p2pnfs":
        wait_until(lambda: node.output(f"cd {path}; cksum *", check=False) == expected, path)
    node.run("umount /direct")


def test_the_trial_follows_exportfs(hosts):
    server, node = hosts
    read = "dd if=/mnt/p2pnfs/large iflag=direct bs=4k count=1 of=/dev/null"
    server.run("cp /etc/exports /root; sed -i 's, [^(]*, 192.0.2.1,' /etc/exports; exportfs -ra")
    wait_until(lambda: not node.succeeds(read), "the refusal", timeout=30)
    server.run("cp /root/exports /etc; exportfs -ra")
    wait_until(lambda: node.succeeds(read + "; p2pnfs status --ready"), "the admission")


def test_the_takeover_names_mounted_clients_and_changed_exports(hosts):
    server, node = hosts
    assert f"{node.address}\n  {node.address} (NFSv3)" in refusal(server, step("3. Take over"))
    node.run("umount /old /data")
    server.run("sed -i s/rw,/rw,insecure,/ /etc/exports; exportfs -r; exportfs 10.9.9.9:/opt")
    error = refusal(server, step("3. Take over"))
    assert "/opt is missing from mds.yml" in error
    server.run("exportfs -r; p2pnfs init --force")


def test_a_failed_takeover_restores_the_trial(hosts):
    server, node = hosts
    fault = "/run/systemd/system/p2pnfs-mds.service.d/fault.conf"
    server.write(fault, "[Service]\nExecStartPre=grep -q ^trial /etc/p2pnfs/mds.yml\n")
    assert "undone" in server.output(f"systemctl daemon-reload; ! {step('3. Take over')}")
    server.run(f"rm {fault}; systemctl daemon-reload; systemctl is-enabled nfs-server")
    node.run("mount /data; ls /data/1; umount /data")
    assert sums(node, "/mnt/p2pnfs") == sums(server, "/srv/data")


def test_a_node_keeps_working_through_the_takeover(hosts):
    server, node = hosts
    node.run("""systemd-run -p Type=exec -p StandardInput=file:/mnt/p2pnfs/large sh -c \
        'until [ -e /run/go ]; do sleep 1; done; dd iflag=direct bs=1M | cksum >/run/sum'""")
    print(server.output(step("3. Take over")))
    assert not server.succeeds("systemctl is-enabled nfs-server")
    node.run("touch /run/go; mount -a; echo written >/data/new")
    assert node.output("findmnt -no SOURCE /data").startswith("127.80.")
    checksum = wait_until(lambda: node.output("cat /run/sum", check=False), "the reader")
    assert checksum == server.output("cksum </srv/data/large")
    assert node.output("cat /mnt/p2pnfs/new") == "written"
    before = server.output(STATE)
    server.run(step("3. Take over") + "; p2pnfs init")
    assert server.output(STATE) == before


def test_a_host_that_is_removed_after_the_takeover_is_refused(hosts):
    server, node = hosts
    server.run("cp /etc/exports /root; sed -i 's, [^(]*, 192.0.2.1,' /etc/exports")
    wait_until(lambda: not node.succeeds("echo again >/data/new"), "the refusal")
    server.run("cp /root/exports /etc")
    wait_until(lambda: node.succeeds("echo written >/data/new"), "the admission")


def test_enabling_the_kernels_server_again_is_reported(hosts):
    server, node = hosts
    server.run("systemctl enable --now nfs-server", check=False)
    wait_until(lambda: "kernel_server_enabled" in server.output("p2pnfs status"), "the problem")
    # At boot, both are started in one transaction.
    server.run("systemctl stop nfs-server p2pnfs-mds; systemctl start nfs-server p2pnfs-mds", check=False)
    server.run("ss -ltnp sport = :2049 | grep p2pnfsd; systemctl disable --now nfs-server")
    assert node.output("cat /data/new") == "written"


def test_mounts_keep_working_when_metadata_is_switched_off(hosts):
    server, node = hosts
    assert "mount it again" in server.output("p2pnfs init --no-metadata")
    assert sums(node, "/data") == sums(server, "/srv/data")
    node.run("umount /data /mnt/p2pnfs; mount -a")
    assert node.output("findmnt -no SOURCE /data").startswith(server.address)
    assert "/data" in node.output("p2pnfs mounts", check=False)
    server.run("p2pnfs init --metadata")


def test_the_way_back_leads_to_the_trial_and_the_node_can_leave(hosts):
    server, node = hosts
    assert node.output("cat /data/new") == "written"
    assert node.address in refusal(server, step("Switch back"))
    node.run("umount /data /mnt/p2pnfs")
    print(server.output(step("Switch back")))
    node.run("mount -a; echo again >/data/new")
    assert node.output("findmnt -no SOURCE /data").startswith(server.address)
    wait_until(lambda: node.output("cat /mnt/p2pnfs/new") == "again", "the change")
    node.run("p2pnfs leave")
    server.run("dpkg --purge p2pnfs; systemctl is-enabled nfs-server")
    node.run("grep ' /data ' /etc/fstab; rm /data/new")


def test_each_client_keeps_its_access_after_a_separate_import(network, deb):
    # The machine is also its own client, under two addresses.
    server = Guest(network, "filer")
    exports = f"""
        "/srv/50% off" -sync 10.42.0.0/255.255.255.0 127.0.0.1 {server.address}(rw,no_root_squash)
        /srv/first 10.42.0.0/16(ro) 10.42.0.0/24(rw) *(rw)
        /srv/outer *(ro)
        /srv/outer/inner {server.address}(rw,no_root_squash,fsid=7)
    """
    server.write("/etc/exports", exports)
    server.install(deb)
    server.run("""mkdir -m 777 '/srv/50% off' /srv/first /srv/outer /srv/outer/inner
        mount -t tmpfs tmpfs /srv/outer/inner; find /srv -type d -exec touch {}/marker \\;
        systemctl enable --now nfs-server""")

    def access(port=2049):
        script = f"""for path in '50% off' first outer outer/inner; do
            mount -t nfs4 -o port={port} "$address:/srv/$path" /mnt || {{ echo none; continue; }}
            # The kernel shows an excluded client the directory underneath the mount.
            if [ ! -e /mnt/marker ]; then echo none
            elif mkdir /mnt/new; then rmdir /mnt/new; echo rw
            else echo ro; fi
            umount /mnt
        done"""
        addresses = server.address, "127.0.0.1"
        return [server.output(f"address={a}; {script}").split() for a in addresses]

    expected = [["rw", "ro", "ro", "rw"], ["ro", "rw", "ro", "none"]]
    assert access() == expected
    server.run("p2pnfs config import --port 2051 --output /etc/p2pnfs/mds.yml; p2pnfs init")
    assert access(2051) == [[a.replace("rw", "ro") for a in row] for row in expected]
    server.run("systemctl disable --now nfs-server")
    assert "--take-over" in refusal(server, "p2pnfs init")
    wait_until(lambda: "kernel_server_stopped" in server.output("p2pnfs status"), "the problem")
    server.run(step("3. Take over"))
    assert access() == expected

    # These operations need the capabilities and system calls that the unit allows.
    server.run(f"""mount -t nfs4 {server.address}:/srv/outer/inner /mnt; cd /mnt
        setpriv --reuid 7 --regid 8 --clear-groups sh -ec 'umask 022; echo text >a; flock a cp a b'
        chown 9 b; chmod 4755 b; ln b c; mv c d; ln -s a e; mknod f c 1 3; fallocate -l 1M g
        touch -d 2020-01-01 b; rm d; cd; umount /mnt""")
    written = server.output("cd /srv/outer/inner; stat -c %u:%g:%a a b; cat b")
    assert written.split() == ["7:8:644", "9:8:4755", "text"]
    server.run("mv /etc/p2pnfs /root; cp -a /root/p2pnfs /etc; systemctl stop p2pnfs-mds")
    assert "now has no NFS server" in server.run("dpkg --purge p2pnfs").stderr
    server.install(deb)
    server.run("cp -aT /root/p2pnfs /etc/p2pnfs; p2pnfs init")
    server.run(step("Switch back"))
    assert access() == expected

    server.run("sed -i '/^trial:/d' /etc/p2pnfs/mds.yml; systemctl restart p2pnfs-mds")
    wait_until(lambda: "kernel_server_delayed" in server.output("p2pnfs status"), "the problem")
