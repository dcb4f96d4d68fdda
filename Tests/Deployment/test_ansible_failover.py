"""The playbook's p2pnfs_failover, in front of a Linux filer. The tests run in order."""

import json
from collections.abc import Iterator
from pathlib import Path

import pytest
from guests import Guest
from support import REPOSITORY, Container, Host, Network, wait_until
from test_ansible import Site, ansible, changed, status  # noqa: F401

# It holds a lock and a removed file, and numbers the lines of its log until it is told to end.
JOB = """
import fcntl, os, time
os.chdir("/mnt/data")
log = os.open("log", os.O_WRONLY | os.O_CREAT | os.O_SYNC)
fcntl.lockf(log, fcntl.LOCK_EX)
removed = os.open("removed", os.O_RDWR | os.O_SYNC)
count, pause = 0, 0.0
while not os.path.exists("/run/end"):
    start = time.monotonic()
    count += 1
    os.write(log, b"%d\\n" % count)
    os.pwrite(removed, b"x", 0)
    pause = max(pause, time.monotonic() - start)
    time.sleep(0.2)
with open("done", "w") as done:
    print(count, round(pause, 1), file=done)
"""

# A lock's client ID outlasts every leader, so only the end of the session can stop its writes.
WRITER = """
import fcntl, os, signal, time
file = os.open("/mnt/data/late", os.O_WRONLY | os.O_SYNC)
fcntl.lockf(file, fcntl.LOCK_EX)
open("/run/open", "w").close()
while not os.path.exists("/run/write"):
    time.sleep(0.1)
for text in b"old", b"new":
    os.pwrite(file, text.ljust(4096), 0)
signal.pause()
"""


@pytest.fixture(scope="module")
def filer(network: Network) -> Iterator[Guest]:
    filer = Guest(network, "filer", 512)
    filer.write("/etc/nfs.conf", "[nfsd]\ngrace-time=10\n")
    filer.write("/etc/exports", f"/data {network.cidr}(rw,no_root_squash,no_subtree_check)\n")
    filer.run("mkdir /data; touch /data/removed /data/late; systemctl start nfs-server")
    yield filer
    filer.crash()


@pytest.fixture(scope="module")
def site(network: Network, programs: Path, deb: Path, filer: Guest) -> Site:
    options = "--capability=CAP_NET_ADMIN", "--system-call-filter=pidfd_getfd"
    servers = [Container(network, name, *options) for name in "abc"]
    site = Site(network, programs, deb, servers, [Guest(network, "node")])
    for host in site.hosts:
        host.install(deb)
    for host in servers:
        site.offer(host, "etcd-server etcd-client openssl")
    site.variables |= {"p2pnfs_package": "", "p2pnfs_failover": True}
    site.mds["exports"] = [{
        "filer": f"{filer.address}:/data", "filer_version": 4.2, "access": "rw", "squash": "none",
        "clients": [network.cidr]}]
    site.inventory["p2pnfs_peers"]["vars"]["p2pnfs_mounts"] = [
        {"src": f"{servers[0].address}:/data", "path": "/mnt/data"}]
    return site


def leader(servers: list[Host]) -> Host:
    def leads(host: Host) -> bool:
        reply = host.output("p2pnfs status --json", check=False)
        return bool(json.loads(reply or "{}").get("role") == "mds")

    found: list[Host] = wait_until(lambda: [host for host in servers if leads(host)], "a leader")
    return found[0]


def test_a_cluster_that_could_not_fail_over_is_refused(site: Site) -> None:
    third = site.inventory["p2pnfs_mds"]["hosts"].pop("c")
    assert "three members of etcd" in site.play(fails=True)
    site.inventory["p2pnfs_mds"]["hosts"]["c"] = third
    export = site.mds["exports"][0]
    for options in {"serve": {"metadata": False}}, {"serve": {"peers": []}}, {"sec": ["krb5"]}:
        site.mds["exports"][0] = export | options
        assert "follows a new leader" in site.play(fails=True)
    site.mds["exports"][0] = export
    assert not site.servers[0].succeeds("command -v etcd")


def test_one_variable_converts_a_single_mds_and_a_second_run_changes_nothing(site: Site) -> None:
    site.play("--limit a,node", p2pnfs_failover=False)
    output = site.play()
    site.servers[0].run("journalctl -u p2pnfs-mds --grep 'imported state_dir into etcd'")
    assert "PRIVATE KEY" not in output and "WARNING: " not in output
    wait_until(lambda: len(status(leader(site.servers))["failover"]["standbys"]) == 2, "standbys")
    site.peers[0].run("grep '^127.80.*:/data /mnt/data ' /etc/fstab")
    url = f"https://{site.servers[0].address}:2379/version"
    curl = f"cd /etc/p2pnfs-etcd; curl --fail --cacert ca.crt {url}"
    site.servers[1].run(f"{curl} --cert host.crt --key host.key")
    assert not site.servers[1].succeeds(curl)
    assert changed(site.play()) == []


def test_a_job_keeps_writing_and_keeps_its_lock_when_the_leader_is_cut_off(
    site: Site, filer: Guest
) -> None:
    node, old = site.peers[0], leader(site.servers)

    def await_progress() -> None:
        size = filer.output("wc -c </data/log")
        wait_until(lambda: filer.output("wc -c </data/log") != size, "the job")

    node.write("/root/job", JOB)
    node.run("systemd-run --unit job python3 /root/job")
    wait_until(lambda: filer.succeeds("test -s /data/log"), "the job")
    filer.run("rm /data/removed")
    old.run("ip link set eth0 down")
    leader([host for host in site.servers if host is not old])
    await_progress()
    lock = "import fcntl; fcntl.lockf(open('/data/log', 'a'), fcntl.LOCK_EX | fcntl.LOCK_NB)"
    assert "BlockingIOError" in filer.run(["python3", "-c", lock], check=False).stderr
    await_progress()
    node.run("touch /run/end")
    done = wait_until(lambda: filer.output("cat /data/done", check=False), "the end")
    count, pause = done.split()
    print(f"The job paused for {pause} seconds.")
    filer.run(f"seq {count} | cmp - /data/log")
    node.run("umount /mnt/data; mount /mnt/data; test -s /mnt/data/done")
    old.run("ip link set eth0 up")
    wait_until(lambda: len(status(leader(site.servers))["failover"]["standbys"]) == 2, "standbys")


def test_a_reinstalled_member_of_etcd_joins_again(site: Site) -> None:
    working, _, failed = site.servers
    failed.run("systemctl stop etcd")
    failed.run("rm -r /var/lib/etcd/default /etc/default/etcd /etc/p2pnfs-etcd")
    etcdctl = f"""etcdctl --endpoints https://{working.address}:2379 \
        --cacert /etc/p2pnfs-etcd/ca.crt \
        --cert /etc/p2pnfs-etcd/host.crt --key /etc/p2pnfs-etcd/host.key member"""
    working.run(f"{etcdctl} remove $({etcdctl} list | grep ', c,' | cut -d , -f 1)")
    # etcd refuses this until its members have been connected for some seconds.
    add = f"{etcdctl} add c --peer-urls https://{failed.address}:2380"
    wait_until(lambda: working.succeeds(add), "the new member")
    assert changed(site.play("--limit a,c"), "Start or restart the member") == ["c"]


def test_the_filer_refuses_a_write_that_arrives_after_its_leader_has_died(
    site: Site, filer: Guest
) -> None:
    node, old = site.peers[0], leader(site.servers)
    node.write("/root/late", WRITER)
    node.run("systemd-run python3 /root/late")
    wait_until(lambda: node.succeeds("test -e /run/open"), "the open")

    def unsent() -> int:
        sockets = old.output(f"ss -Htn dst {filer.address}").splitlines()
        return sum(int(line.split()[2]) for line in sockets)

    # The kernel keeps sending the WRITE after the process has ended.
    old.run(f"ip neighbour replace {filer.address} lladdr 02:00:00:00:00:02 dev eth0")
    node.run("touch /run/write")
    wait_until(lambda: unsent() > 4096, "the WRITE")
    old.copy(REPOSITORY / "Tests/Support/hold-connections.py", "/root/hold.py")
    old.run(f"python3 /root/hold.py {filer.address} $(pidof p2pnfsd)")
    old.run("systemctl kill --signal KILL p2pnfs-mds; systemctl stop p2pnfs-mds")
    wait_until(lambda: filer.output("head -c 3 /data/late") == "new", "the newer write")
    assert unsent() > 4096
    old.run(f"ip neighbour delete {filer.address} dev eth0")
    wait_until(lambda: unsent() == 0, "the late WRITE")
    assert filer.output("sleep 1; head -c 3 /data/late") == "new"
    assert "refuses a previous leader" in old.output("p2pnfs doctor --no-disk", check=False)
