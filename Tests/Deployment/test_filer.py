"""Follows docs/start/existing-server.md in front of the kernel's NFS server. The tests run in order."""

import json

import pytest
from guests import Guest
from support import wait_until
from test_quick_start import STATE, commands, join_command
from test_setup import refusal

INIT = commands("1. Export a directory", "start/existing-server.md")
CONFIGURATION = "/etc/p2pnfs/mds.yml"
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
    filer.write("/etc/exports", f"""/data {server.address}(rw,no_subtree_check)
        /sw {server.address}(no_root_squash,no_subtree_check)
        /kerberos *(sec=krb5p,no_subtree_check)
        /foreign 192.0.2.1(no_subtree_check)\n""")
    filer.run(f"""mkdir -m 755 /data /sw /kerberos /foreign; cd /data
        mkdir -m 750 /sw/team; seq 99999 >/sw/team/tool; chmod 640 /sw/team/tool
        chown -R 4201:4200 /sw/team
        mkdir -m 750 group; mkdir -m 777 out
        head -c {SIZE} /dev/urandom >sample; systemctl start nfs-server""")
    server.run(f"echo {filer.address} filer >>/etc/hosts")
    for host in server, *nodes:
        host.install(deb)
    # The version of a file that is read in its first minute does not outlast a restart of the MDS.
    is_old = "test $(($(date +%s) - $(stat -c %Z /data/sample))) -gt 60"
    wait_until(lambda: filer.succeeds(is_old), "the end of the sample's first minute", 120)
    # A restarted MDS serves a file itself for two seconds, unless it sees a later ctime.
    filer.run("touch /data")
    return hosts


@pytest.mark.parametrize("source, reason", [
    ("filer:/typo", "does not exist"),
    ("filer:/kerberos", "Kerberos"),
    ("filer:/foreign", "does not export"),
    ("filer:/data --filer-port 2050", "does not reply"),
    ("10.42.0.200:/data", "does not reply"),
])
def test_what_cannot_be_served_changes_nothing(hosts, source, reason):
    assert reason in refusal(hosts[0], INIT.replace("filer:/data", source))


def test_init_needs_no_mount_and_says_what_the_filer_allows(hosts):
    server, _, *nodes = hosts
    output = server.output(INIT)
    print(output)
    assert "The filer squashes root." in output and "omits 1 directory" in output
    assert "shows its ACLs" in output and "Locks are taken at the filer" in output
    assert "filer_version: 4.2" in server.output(f"cat {CONFIGURATION}")
    assert not server.succeeds("grep filer /etc/fstab /proc/mounts || pgrep rpc.statd")
    assert "filer:/data" not in server.output("p2pnfs doctor", check=False)
    assert commands("2. Join two nodes", "start/existing-server.md") + "\n" in output
    before = server.output(STATE)
    server.run(f"{INIT}; p2pnfs init")
    assert "differs" in refusal(server, INIT.replace(" --writable", ""))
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
    # The first pages are read again as part of a block, because the MDS has no page cache for them.
    sent = export["filer_read_bytes"]
    assert SIZE <= sent <= SIZE + (256 << 10) and export["filer_requests"] > 0
    assert f"}} {sent}" in server.output("curl -s 127.0.0.1:9701/metrics | grep filer_read_bytes")
    print(server.output("p2pnfs status"))


def test_a_second_export_is_added_and_can_be_warmed_before_any_job(hosts):
    server, _, node, _ = hosts
    server.run(f"cp {CONFIGURATION} /root/one.yml")
    output = server.output(commands("Add another export", "start/existing-server.md"))
    assert "Export /data (rw)" in output and "Export /sw (ro)" in output
    assert "--export /sw --mount /mnt/sw" in output
    wait_until(lambda: len(status(server)["filers"]) == 2, "both exports")
    why = f"p2pnfs why /sw/team/tool --client {node.address} --user"
    server.run("groupadd -g 4200 team; useradd -u 4202 -g team member; useradd -u 4203 other")
    assert "may read" in server.output(f"{why} member")
    assert "may not" in server.output(f"{why} other")
    print(server.output("p2pnfs warm /sw/team"))
    sent = {export["source"]: export["filer_read_bytes"] for export in status(server)["filers"]}
    assert sent["filer:/sw"] == 588_888, "one copy for both nodes"
    server.run(f"cp /root/one.yml {CONFIGURATION}; p2pnfs init")


@pytest.mark.parametrize("reboots", [False, True])
def test_a_filer_that_is_down_at_the_start_delays_only_its_export(hosts, reboots):
    server, filer, reader, other = hosts
    export = "{path: /srv/local, clients: [10.42.0.0/24], serve: {metadata: false}}"
    server.run(f"""[ ! -d /srv/local ] || exit 0; mkdir /srv/local; echo local >/srv/local/file
        sed -i '/^exports:/a\\  - {export}' /etc/p2pnfs/mds.yml
        echo 'lease_seconds: 10' >>/etc/p2pnfs/mds.yml; p2pnfs init""")
    other.run("umount /mnt/data || true")
    reader.write("/root/job", """exec </mnt/data/sample >/mnt/data/out/sum; touch /run/opened
        until [ -e /run/go ]; do sleep 1; done
        echo 3 >/proc/sys/vm/drop_caches; cksum""")
    reader.run("rm -f /run/opened /run/go; systemd-run sh -e /root/job")
    wait_until(lambda: reader.succeeds("test -e /run/opened"), "the open")
    filer.run("systemctl stop nfs-server")
    if reboots:
        server.crash()
        server.boot()
    else:
        server.run("systemctl restart p2pnfs-mds")
    assert "filer:/data" in problems(server)["export_waiting"]
    assert "Its clients wait" in server.output("p2pnfs init")
    reader.run("touch /run/go")
    listing = f"mount {server.address}:/ /media; ls /media; cat /media/srv/local/file"
    assert other.output(f"{listing}; umount -R /media").split() == ["data", "srv", "local"]
    wait_until(lambda: "grace_period" not in problems(server), "the end of the grace period")

    filer.run("systemctl start nfs-server")
    wait_until(lambda: filer.succeeds("cksum </data/sample | cmp - /data/out/sum"), "the job")
    assert "export_waiting" not in problems(server)
    detours = "curl -s 127.0.0.1:9701/metrics | grep -E '^p2pnfs.*(reason=|errors_).* [1-9]'"
    print(server.output(detours, check=False), reader.output(detours, check=False), sep="\n")
    assert sum(status(server)["bytes_by_source"].values()) < SIZE / 4, "the peer lost its cache"


def test_a_host_that_leaves_the_filers_list_is_refused(hosts):
    server, filer, node, other = hosts
    line = f"/listed {server.address}(ro) {node.address}(ro) {other.address}(ro)"
    filer.run(f"mkdir -m 755 /listed; echo text >/listed/file; echo '{line}' >>/etc/exports")
    filer.run("exportfs -r")
    server.write("/etc/p2pnfs/exports", filer.output("cat /etc/exports") + "\n")
    server.run(f"cp {CONFIGURATION} /root/before.yml")
    print(server.output("p2pnfs init filer:/listed --from-exports /etc/p2pnfs/exports"))
    read = f"mount {server.address}:/listed /media; trap 'umount /media' EXIT; cat /media/file"
    assert node.output(read) == other.output(read) == "text"
    filer.run(f"exportfs -u {other.address}:/listed")
    wait_until(lambda: "clients_file_outdated" in problems(server), "the filer's new list")
    assert node.succeeds(read) and not other.succeeds(read)
    # The last list outlives a restart during which the filer does not tell a new one.
    filer.run("rpcinfo -d mountd 3")
    server.run("systemctl restart p2pnfs-mds")
    assert node.succeeds(read) and not other.succeeds(read)
    filer.run("systemctl restart nfs-mountd")
    server.run(f"cp /root/before.yml {CONFIGURATION}; p2pnfs init")


def test_init_with_a_mount_of_the_filer_names_the_filer(hosts):
    server = hosts[0]
    server.run("mount -o vers=4.2 filer:/data /media")
    assert ":/data instead" in refusal(server, "p2pnfs init /media --clients ::1 --force")
    server.run("umount /media")


def test_a_filer_with_only_nfsv3_gets_statd_for_its_locks(hosts):
    server, filer, node, _ = hosts
    node.run("umount /mnt/data")
    filer.run("""echo vers4=n >>/etc/nfs.conf; sed -i s/rw/rw,no_root_squash/ /etc/exports
        systemctl restart nfs-server""")
    assert "filer_version" in refusal(server, f"{INIT} --force")
    output = server.output(f"sed -i /filer_version/d {CONFIGURATION}; {INIT} --force")
    print(output)
    assert "NFSv3" in output and "does not squash root" in output
    assert "Locks are taken at the filer" in output
    server.reboot()
    node.run("mount /mnt/data; echo new >/mnt/data/out/new")
    node.run("systemd-run -u holder flock /mnt/data/out/new sh -c 'touch /run/held; sleep 600'")
    wait_until(lambda: node.succeeds("test -e /run/held"), "the lock")
    lock = """python3 -c 'import fcntl; fcntl.lockf(open("/data/out/new", "a"), 6)'"""
    assert "BlockingIOError" in filer.run(lock, check=False).stderr
    node.run("systemctl stop holder; umount /mnt/data")
    wait_until(lambda: filer.succeeds(lock), "the release")
    assert filer.output("cat /data/out/new") == "new"
    assert status(server)["filers"][0]["filer_written_bytes"] == 4
    filer.run("systemctl stop nfs-server")
    server.run("systemctl restart p2pnfs-mds")
    assert "export_waiting" in problems(server)
    filer.run("systemctl start nfs-server")
    wait_until(lambda: status(server)["filers"], "the export")


def test_going_back_leaves_the_files(hosts):
    server, filer, *_ = hosts
    server.run(commands("Go back", "start/existing-server.md"))
    assert not server.succeeds("pgrep p2pnfsd")
    assert filer.output("ls /data").split() == ["group", "out", "sample"]
