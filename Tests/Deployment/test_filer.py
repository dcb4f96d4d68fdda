"""Follows docs/guides/filer.md in front of the kernel's NFS server. The tests run in order."""

import json

import pytest
from guests import Guest
from support import wait_until
from test_quick_start import STATE, commands, join_command
from test_setup import refusal

INIT = commands("1.", "filer.md")
POINT = "/srv/p2pnfs/filer-data"
SIZE = 4 << 20


def status(server):
    return json.loads(server.output("p2pnfs status --json", check=False))


def problems(server):
    return {problem["kind"]: problem.get("detail") for problem in status(server)["problems"]}


@pytest.fixture(scope="module")
def hosts(network, deb):
    hosts = [Guest(network, name, 768) for name in ("server", "filer", "node1", "node2")]
    server, filer, *nodes = hosts
    filer.write("/etc/nfs.conf", "[nfsd]\ngrace-time=10\nlease-time=10\n")
    filer.write("/etc/exports", f"/data {server.address}(rw,no_subtree_check)\n")
    filer.run(f"""mkdir -m 755 /data; cd /data; mkdir -m 750 group; mkdir -m 777 out
        head -c {SIZE} /dev/urandom >sample; systemctl start nfs-server""")
    server.run(f"echo {filer.address} filer >>/etc/hosts")
    for host in server, *nodes:
        host.install(deb)
    return hosts


def test_a_failed_mount_changes_nothing(hosts):
    assert "cannot mount filer:/typo" in refusal(hosts[0], INIT.replace("/data", "/typo"))


def test_init_mounts_the_filer_once_and_reports_squashing(hosts):
    server, _, *nodes = hosts
    output = server.output(INIT)
    print(output)
    assert "The filer squashes root." in output and "omits 1 directory" in output
    assert commands("2.", "filer.md") + "\n" in output
    before = server.output(STATE)
    server.run(f"{INIT}; p2pnfs init")
    assert "differs" in refusal(server, INIT.replace("/data", "/data/out"))
    assert server.output(STATE) == before and not problems(server)
    for node in nodes:
        # Doctor may fail, because this kernel cannot load the peer's nftables rules.
        assert "Mounted" in node.output(join_command(output), check=False)


def test_status_shows_that_the_filer_sent_one_copy_for_two_nodes(hosts):
    server, filer, *nodes = hosts
    for node in nodes:
        assert node.output("cksum </mnt/data/sample") == filer.output("cksum </data/sample")
    wait_until(lambda: status(server)["filers"][0]["served_read_bytes"] == 2 * SIZE, "the reports")
    (export,) = status(server)["filers"]
    assert export["filer_read_bytes"] == SIZE and export["filer_requests"] > 0
    assert f"}} {SIZE}" in server.output("curl -s 127.0.0.1:9701/metrics | grep filer_read_bytes")
    print(server.output("p2pnfs status"))


@pytest.mark.parametrize("reason", ["does not respond", "is not mounted"])
def test_a_filer_that_is_down_at_the_start_delays_only_its_export(hosts, reason):
    server, filer, reader, other = hosts
    server.run("""[ ! -d /srv/local ] || exit 0; mkdir /srv/local; echo local >/srv/local/file
        sed -i '/^exports:/a\\  - {path: /srv/local, clients: [10.42.0.0/24]}' /etc/p2pnfs/mds.yml
        echo 'lease_seconds: 10' >>/etc/p2pnfs/mds.yml; p2pnfs init""")
    other.run("umount /mnt/data || true")
    reader.write("/root/job", """exec </mnt/data/sample >/mnt/data/out/sum; touch /run/opened
        until [ -e /run/go ]; do sleep 1; done
        echo 3 >/proc/sys/vm/drop_caches; cksum""")
    reader.run("rm -f /run/opened /run/go; systemd-run sh -e /root/job")
    wait_until(lambda: reader.succeeds("test -e /run/opened"), "the open")
    filer.run("systemctl stop nfs-server")
    if reason == "is not mounted":
        server.crash()
        server.boot()
        assert server.output(f"ls -A {POINT}") == ""
    else:
        server.run("systemctl restart p2pnfs-mds")
    assert reason in problems(server)["export_waiting"]
    assert "Its clients wait" in server.output("p2pnfs init")
    reader.run("touch /run/go")
    listing = f"mount {server.address}:/ /media; ls /media; cat /media/srv/local/file"
    assert other.output(f"{listing}; umount -R /media").split() == ["data", "srv", "local"]
    wait_until(lambda: "grace_period" not in problems(server), "the end of the grace period")

    filer.run("systemctl start nfs-server")
    wait_until(lambda: filer.succeeds("cksum </data/sample | cmp - /data/out/sum"), "the job")
    assert "export_waiting" not in problems(server)
    assert sum(status(server)["bytes_by_source"].values()) < SIZE / 4, "the peer lost its cache"


def test_init_mounts_a_filer_with_only_nfsv3(hosts):
    server, filer, node, _ = hosts
    node.run("umount /mnt/data")
    server.run(f"systemctl stop p2pnfs-mds; umount {POINT}; sed -i /filer/d /etc/fstab")
    filer.run("""echo vers4=n >>/etc/nfs.conf; sed -i s/rw/rw,no_root_squash/ /etc/exports
        systemctl restart nfs-server""")
    output = server.output(f"{INIT} --force")
    assert "vers=3" in output and "does not squash root" in output
    server.reboot()
    node.run("mount /mnt/data; echo new >/mnt/data/out/new; umount /mnt/data")
    assert filer.output("cat /data/out/new") == "new"
    assert status(server)["filers"][0]["filer_written_bytes"] == 4
    assert "export_mount_options" not in problems(server)
    assert "Failed unmounting" not in server.console.read_text()
    filer.run("systemctl stop nfs-server")
    server.run("systemctl restart p2pnfs-mds")
    assert "export_waiting" in problems(server)
    filer.run("systemctl start nfs-server")
    wait_until(lambda: status(server)["filers"], "the export")


def test_unsuitable_mount_options_are_a_problem(hosts):
    server = hosts[0]
    server.run(f"""systemctl stop p2pnfs-mds; umount {POINT}
        sed -i s/hard,actimeo=1/soft,nocto,nolock/ /etc/fstab; systemctl start p2pnfs-mds""")
    detail = wait_until(lambda: problems(server).get("export_mount_options"), "the problem")
    assert all(word in detail for word in ("60 s", "soft", "nocto", "nolock"))


def test_going_back_leaves_the_files_and_no_mount(hosts):
    server, filer, *_ = hosts
    server.run(commands("Go back", "filer.md"))
    assert not server.succeeds("grep filer /etc/fstab /proc/mounts")
    assert filer.output("ls /data").split() == ["group", "out", "sample"]
