"""Follows "Adopting a site in place" in docs/start/existing-server.md on Linux 6.1 and the newest.

The tests run in order.
"""

import json
import os
import random
import re
import time

import pytest
from adopted_site import EXPORTS, FSTAB, SITE, USER, Job, Site, routes, status, wait_for_route
from support import Network, wait_until
from test_quick_start import commands, join_command

# Short jobs, each of which checks that it sees what the previous one has done, by every way in
# which a kernel caches. The state is local, so that no mount can hide an error.
CHURN = """
import mmap, os, random, sys, time
top, n = sys.argv[1], 0
os.mkdir(top)
while not os.path.exists("/run/churn.end"):
    if n:
        assert os.stat(f"{top}/count").st_size == len(str(n)) + n % 7, f"an old size in round {n}"
        assert int(open(f"{top}/count").read()) == n, f"old contents in round {n}"
        assert sorted(os.listdir(top)) == ["count", f"name{n}"], f"an old listing in round {n}"
        os.rename(f"{top}/name{n}", f"{top}/name{n + 1}")
    else:
        open(f"{top}/name1", "w").close()
    n += 1
    assert not os.path.exists(f"{top}/name{n - 1}") and not os.path.exists(f"{top}/name{n + 1}")
    text = (str(n) + " " * (n % 7)).encode()
    with open(f"{top}/count", "w+b") as file:
        file.truncate(len(text))
        if n % 5:
            file.write(text)
        else:
            mapping = mmap.mmap(file.fileno(), 0)
    if n % 5 == 0:
        mapping[:] = text
        mapping.close()
    time.sleep(random.choice([0, 0.05, 0.3, 1.5]))
print(n)
"""


@pytest.fixture(scope="module")
def site(network, deb):
    site = Site.boot(network, deb)
    site.before = [node.output(SITE) for node in site.nodes]
    return site


def test_init_needs_only_the_filers_name(site):
    assert "no directory here" in site.server.run("p2pnfs init ./typo || p2pnfs init 127.0.0.1",
                                                  check=False).stderr
    output = site.server.output(commands("1. Set up the MDS", "start/existing-server.md"))
    print(output)
    assert "/data is served" in output and "/kerberos stays on the filer" in output
    assert f"p2pnfs join {site.server.address} --adopt" in output
    site.join = join_command(output)


def test_a_dry_run_names_each_mount_and_changes_nothing(site):
    for node, before in zip(site.nodes, site.before, strict=True):
        plan = node.output(site.join + " --dry-run")
        print(plan)
        assert "Nothing has been changed" in plan
        for path in "/data", "/sw", "/scratch", r"/homes/\*":
            assert re.search(f"^{path} .* adopted$", plan, re.M)
        assert re.search("^/kerberos .*left alone: .*sec=krb5p", plan, re.M)
        assert re.search("^/other .*left alone: .*does not follow", plan, re.M)
        assert node.output(SITE) == before and not node.succeeds("test -e /etc/p2pnfs/key")


def test_a_busy_mount_waits_for_its_job_and_the_others_do_not(site):
    for node in site.nodes:
        job = Job(site, node, f"/data/project/{node.name}")
        node.run("systemd-run -u reader -p Type=exec -p WorkingDirectory=/sw sleep 600")
        # Doctor may fail, because this kernel cannot load the peer's nftables rules.
        print(node.output(site.join, check=False))
        wait_for_route(node, "p2pnfs", ["/sw", "/scratch"])
        assert routes(node)["/data"] == "filer" and status(node)["/data"]["next"] == "p2pnfs"
        assert node.output("readlink /proc/$(systemctl show -P MainPID reader)/cwd") == "/sw"
        assert not [path for path in routes(node) if path.startswith("/homes")]
        job.end()
        wait_for_route(node, "p2pnfs")
        node.run("systemctl stop reader")


def test_paths_options_and_owners_are_the_same(site):
    for node in site.nodes:
        node.run(f"{USER} touch /homes/alice/{node.name} /scratch/{node.name}; touch /scratch/root")
        assert routes(node)["/homes/alice"] == "p2pnfs"
        assert not node.succeeds("ls /homes/alice") and not node.succeeds("ls /homes/nobody")
        owners = f"stat -c %u /homes/alice/{node.name} /scratch/{node.name} /scratch/root"
        assert site.filer.output(owners).split() == ["4201", "4201", "65534"]
        for path, option in {"/data": "nosuid", "/sw": "ro", "/scratch": "noexec",
                             "/homes/alice": "nosuid"}.items():
            top = node.output(f"findmnt -no VFS-OPTIONS {path}").split()[-1]
            assert option in top.split(",")
        assert node.output("cksum </sw/tool") == site.filer.output("cksum </sw/tool")
    filers = json.loads(site.server.output("p2pnfs status --json"))["filers"]
    (sent,) = (export["filer_read_bytes"] for export in filers if export["source"] == "filer:/sw")
    assert 4 << 20 <= sent < 6 << 20, "one copy for both nodes"


def test_configuration_management_changes_nothing(site):
    for node in site.nodes:
        mounts = node.output("grep -c nfs /proc/mounts")
        node.write("/etc/fstab", FSTAB)
        node.run("systemctl daemon-reload; mount -a; systemctl start /data")
        assert node.output("grep -c nfs /proc/mounts") == mounts
        node.run("umount /data")
        assert not node.succeeds("mountpoint /data")
        node.run("mount /data; systemctl restart scratch.mount")
        assert routes(node)["/data"] == routes(node)["/scratch"] == "p2pnfs"


def test_mounts_below_a_path_and_bind_mounts_follow_it(site):
    site.filer.run("mkdir /data/local /data/inner; echo inner >/data/inner/file")
    for node in site.nodes:
        node.run("""p2pnfs bypass; mkdir /view /part
            mount -t tmpfs tmpfs /data/local; echo local >/data/local/file
            mount -o noexec filer:/data/inner /data/inner
            mount -o bind,ro /data /view; mount --bind /data/project /part""")
        for command, route in ("bypass --off", "p2pnfs"), ("bypass", "filer"):
            node.run(f"p2pnfs {command}")
            wait_for_route(node, route, ["/data", "/data/inner", "/view", "/part"])
            assert node.output("cat /data/local/file /data/inner/file").split() == ["local", "inner"]
            assert "noexec" in node.output("findmnt -no VFS-OPTIONS /data/inner").split()[-1]
            node.run(f"{USER} touch /part/{route}; test -e /view/project/{route}")
            assert "Read-only" in node.run(f"{USER} touch /view/project/a", check=False).stderr
        node.run("umount /part /view /data/inner /data/local /data; mount /data")
        node.run("p2pnfs bypass --off")
        wait_for_route(node, "p2pnfs")


def test_an_automount_point_below_a_path_keeps_working(site):
    node = site.nodes[0]
    trigger = "test $(stat -f -c %T /data/local/.) = tmpfs"
    node.run(f"systemd-mount --automount=yes -t tmpfs tmpfs /data/local; {trigger}")
    node.run("p2pnfs bypass", check=False)
    wait_until(lambda: "automount point /data/local" in node.output("p2pnfs status"), "the reason")
    node.run(f"umount /data/local; {trigger}; systemctl stop data-local.automount")
    wait_for_route(node, "filer")
    node.run("p2pnfs bypass --off")
    wait_for_route(node, "p2pnfs")


def test_a_private_file_in_a_public_export_is_readable_at_once(site):
    site.filer.run("mkdir -p /sw/a/b; echo key | install -m 600 -o 4201 /dev/stdin /sw/a/b/licence")
    for node in site.nodes:
        wait_until(lambda node=node: node.succeeds("test -d /sw/a"), "the directory")
        assert node.output(f"{USER} cat /sw/a/b/licence") == "key"
        assert not node.succeeds("cat /sw/a/b/licence")


def test_new_and_removed_exports_are_followed(site):
    node = site.nodes[0]
    site.filer.run("mkdir /new; echo new >/new/file")
    site.export(EXPORTS + f"/new {site.server.address}(ro) {node.address}(ro)\n")
    node.run("mount -o ro filer:/new /media")
    wait_for_route(node, "p2pnfs", ["/media"])
    assert node.output("cat /media/file; umount /media") == "new"
    assert not site.nodes[1].succeeds(f"mount -o retry=0 {site.server.address}:/new /media")
    site.export(EXPORTS)
    wait_until(lambda: "/new" not in site.server.output("p2pnfs status"), "the withdrawal")


@pytest.mark.parametrize("options, attempt", [
    ("ro", f"{USER} touch /data/project/late"),
    ("ro,all_squash", f"{USER} cat /data/project/private"),
])
def test_a_node_loses_what_the_filer_takes_from_it(site, options, attempt):
    node, other = site.nodes
    site.filer.run("echo text | install -m 600 -o 4201 /dev/stdin /data/project/private")
    # The mount is busy, so only the MDS can refuse.
    node.run("systemd-run -u holder -p Type=exec -p WorkingDirectory=/data sleep 600")
    wait_until(lambda: node.succeeds(attempt), "the right")
    site.export(f"/data {node.address}({options})\n" + EXPORTS)
    wait_until(lambda: not node.succeeds(attempt), "the filer's new options")
    assert routes(node)["/data"] == "p2pnfs" and other.succeeds(attempt)
    site.export(EXPORTS)
    wait_until(lambda: node.succeeds(attempt), "the filer's old options")
    node.run("systemctl stop holder")


def test_a_squashed_node_gets_nothing_from_an_acl(site):
    node, other = site.nodes
    # All belongs to root, and the ACL lets only user 4201 read the file.
    site.filer.run("""mkdir -m 755 /acl; echo text >/acl/file; python3 -c 'import os, struct
entries = [(1, 6, -1), (2, 4, 4201), (4, 0, -1), (16, 4, -1), (32, 0, -1)]
os.setxattr("/acl/file", "system.posix_acl_access",
            b"\\2\\0\\0\\0" + b"".join(struct.pack("<HHi", *entry) for entry in entries))'""")
    site.export(EXPORTS + f"/acl {node.address}(ro,all_squash) {Network.cidr}(ro)\n")
    for host in site.nodes:
        host.run("mount -o ro filer:/acl /media")
        wait_for_route(host, "p2pnfs", ["/media"])
    assert not node.succeeds(f"{USER} cat /media/file")
    assert other.output(f"{USER} cat /media/file") == "text"
    assert not node.succeeds(f"{USER} cat /media/file")
    for host in site.nodes:
        assert routes(host)["/media"] == "p2pnfs"
        host.run("umount /media")
    site.export(EXPORTS)


def test_a_node_with_more_rights_than_the_mds_stays_on_the_filer(site):
    node = site.nodes[0]
    site.export(f"/data {node.address}(rw,no_root_squash)\n" + EXPORTS)
    wait_for_route(node, "filer", ["/data"])
    assert "more than the MDS" in status(node)["/data"]["reason"]
    node.run("touch /data/by-root")
    site.export(EXPORTS)
    wait_for_route(node, "p2pnfs")


def test_a_squashed_root_stays_what_the_filer_makes_of_it(site):
    node = site.nodes[0]
    # The loop keeps the mount busy while the MDS gets more rights.
    node.run("systemd-run -u loop -p WorkingDirectory=/data sh -c 'until touch root; do sleep .2; done'")
    site.filer.run("mkdir -m 755 /mapped; mkdir -m 1777 /mapped/tmp")
    site.export(f"/data {site.server.address}(rw,no_root_squash)\n{EXPORTS}"
                f"/mapped {Network.cidr}(rw,anonuid=4300,anongid=4301)\n")
    node.run("mount filer:/mapped /media")
    wait_for_route(node, "p2pnfs", ["/media"])
    assert node.output("touch /media/tmp/a; stat -c %u:%g /media/tmp/a; umount /media") == "4300:4301"
    node.run("systemctl stop loop")
    assert not site.filer.succeeds("test -e /data/root")
    site.export(EXPORTS)


def test_bypass_works_for_one_node_and_for_all(site):
    node, other = site.nodes
    print(node.output("p2pnfs bypass"))
    assert set(routes(node).values()) == {"filer"} and routes(other)["/data"] == "p2pnfs"
    node.run("p2pnfs bypass --off")
    assert routes(node)["/data"] == "p2pnfs"
    with site.outage("kill"):
        site.server.run("p2pnfs bypass")
    for host in site.nodes:
        wait_until(lambda host=host: "run on the MDS" in host.output("p2pnfs status"))
        wait_for_route(host, "filer")
    notice = "p2pnfs status | grep 'bypass this MDS'"
    wait_until(lambda: site.server.succeeds(notice), "the MDS's notice")
    assert json.loads(site.server.output("p2pnfs status --json"))["bypassed"]
    site.server.run("p2pnfs bypass --off")
    assert not site.server.succeeds(notice)
    for host in site.nodes:
        wait_for_route(host, "p2pnfs")


@pytest.mark.parametrize("kind", ["kill", "freeze", "cut", "storage"])
def test_new_jobs_start_during_an_outage_and_old_ones_go_on_after_it(site, kind):
    jobs = [Job(site, node, f"/data/project/{node.name}-{kind}") for node in site.nodes]
    for node in site.nodes:
        node.run(f"{USER} ls /homes/alice")
    with site.outage(kind):
        start = time.monotonic()
        for node in site.nodes:
            wait_for_route(node, "filer", ["/sw", "/scratch"])
            wait_until(lambda node=node: "/homes/alice" not in routes(node), "the unmount")
            node.run(f"cksum /sw/tool; {USER} touch /scratch/{kind} /homes/alice/{kind}")
            assert routes(node)["/data"] == "p2pnfs"
        print(f"{kind}: new jobs have run after {time.monotonic() - start:.1f} s")
    for node, job in zip(site.nodes, jobs, strict=True):
        wait_for_route(node, "p2pnfs")
        job.end()


def test_exchanges_with_faults_lose_no_write_and_show_no_old_data(site):
    exchanges = int(os.environ.get("P2PNFS_EXCHANGES", 40))
    chance = random.Random(1)
    jobs = [Job(site, node, f"/homes/alice/{node.name}-held") for node in site.nodes]
    units = {"churn": "/data/project", "churn2": "/scratch"}
    for node in site.nodes:
        node.write("/run/churn", CHURN)
        for unit, path in units.items():
            node.run(f"""systemd-run -u {unit} -p RemainAfterExit=yes \
                {USER} python3 /run/churn {path}/churn-{node.name}""")

    def count():
        script = "journalctl -o cat -u p2pnfs-adopt | grep -cE '^/(data|scratch) now uses'"
        return sum(int(node.output(script)) for node in site.nodes)

    end = count() + exchanges
    while count() < end:
        for command in ["touch", "rm"] * 4:
            for node in site.nodes:
                node.run(f"{command} /etc/p2pnfs/bypass")
            time.sleep(chance.uniform(1, 4))
        with site.outage(chance.choice(["kill", "freeze", "cut"])):
            time.sleep(chance.uniform(0, 9))
        for node in site.nodes:
            wait_for_route(node, "p2pnfs")
    for node, job in zip(site.nodes, jobs, strict=True):
        node.run("touch /run/churn.end")
        states = f"systemctl show -P SubState {' '.join(units)}"
        wait_until(lambda node=node, states=states: "running" not in node.output(states))
        node.run("sync")
        for unit, path in units.items():
            log = node.output(f"journalctl -o cat _SYSTEMD_UNIT={unit}.service")
            assert log.isdigit(), log
            assert site.filer.output(f"cat {path}/churn-{node.name}/count") == log
        job.end()


def test_a_node_boots_on_p2pnfs_or_else_on_the_filer(site):
    node = site.nodes[0]
    node.reboot()
    assert routes(node) == dict.fromkeys(["/data", "/sw", "/scratch"], "p2pnfs")
    assert node.output("grep -c nfs4 /proc/mounts") == "3"
    with site.outage("kill"):
        wait_for_route(node, "filer")
        node.reboot()
        assert routes(node) == dict.fromkeys(["/data", "/sw", "/scratch"], "filer")
    wait_for_route(node, "p2pnfs")


def test_leave_restores_what_was_there(site):
    for node, before in zip(site.nodes, site.before, strict=True):
        node.run(f"{USER} ls /homes/alice")
        assert not node.succeeds("dpkg --remove p2pnfs")
        assert "busy" in node.run("cd /data; p2pnfs leave", check=False).stderr
        print(node.output("p2pnfs leave"))
        assert node.output(SITE) == before
        node.run(f"{USER} ls /homes/alice; dpkg --purge p2pnfs; umount /data; mount /data")
        assert set(routes(node).values()) == {"filer"}
