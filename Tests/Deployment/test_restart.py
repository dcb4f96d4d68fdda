"""A peer starts again under its own mounts, whatever else is wrong on the node.

The tests share the node and run in order. One job reads and writes /home throughout.
"""

import json
import re

import pytest
from guests import PC
from support import Container, wait_until

# Prints the duration of each round. It keeps a locked file open, and ends at any error.
JOB = """
import fcntl, itertools, os, time
log = open("/home/log", "wb", 0)
fcntl.flock(log, fcntl.LOCK_EX)
for number in itertools.count():
    start = time.monotonic()
    with open(f"/home/files/{number % 20}") as file:
        os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
        assert file.read() == f"{number % 20}\\n"
    log.write(b"x")
    os.fsync(log.fileno())
    print(time.monotonic() - start, flush=True)
    time.sleep(0.1)
"""


@pytest.fixture(scope="module")
def node(network, deb):
    """A node on which the job runs in a mount of its peer."""
    server = Container(network, "server")
    node = PC(network, "node", 1536, packages=("e2fsprogs", "libnss-extrausers"))
    for host in server, node:
        host.install(deb)
    server.run(f"""
        mkdir -p /srv/home; mount -t tmpfs tmpfs /srv/home; cd /srv/home; mkdir files below names
        for number in $(seq 0 19); do echo $number >files/$number; done
        printf '127.0.0.1 localhost node\\n{server.address} server\\n' >names/hosts
        echo 'staff2:x:2000:' >names/group
        p2pnfs init /srv/home --clients {network.cidr} --writable --metadata --private""")
    key = server.output("cat /etc/p2pnfs/key")
    node.write("/etc/job.py", JOB)
    node.run(f"""
        echo {server.address} server >>/etc/hosts
        p2pnfs join server --key {key} --export /srv/home --mount /home
        grep ' /home .*addr=127.80' /proc/mounts
        systemd-run -u job --uid daemon -p StandardOutput=append:/run/rounds python3 /etc/job.py""")
    return node


def longest_pause(node, command):
    """Runs a command, checks that the job continues, and returns its longest round in seconds."""

    def wait_for_rounds():
        count = len(node.output("cat /run/rounds").split()) + 20
        script = f"systemctl is-active job >&2; tail -n +{count} /run/rounds"
        wait_until(lambda: node.output(script), "the job")

    wait_for_rounds()
    node.run(f": >/run/rounds; {command}", timeout=180)
    wait_for_rounds()
    return max(map(float, node.output("cat /run/rounds").split()))


def restart(node, change="true"):
    """Makes a change, restarts the peer under the job, and returns its problems as text."""
    longest_pause(node, f"{change}; systemctl restart p2pnfs-peer || true")
    status = node.run("p2pnfs status --json", check=False)
    assert status.stdout, status.stderr + node.output("journalctl -u p2pnfs-peer -n 30")
    return json.dumps(json.loads(status.stdout)["problems"])


def test_a_job_in_home_continues_through_an_upgrade(node, deb):
    node.copy(deb, "/run/p2pnfs.deb")
    run = "systemctl show -P InvocationID p2pnfs-peer"
    before = node.output(run)
    # The second upgrade finds that the peer was started by another version of its unit.
    for change, is_in_place in ("true", True), ("echo >>/run/p2pnfs/unit", False):
        upgrade = f"{change}; apt-get install -y --reinstall /run/p2pnfs.deb"
        print("longest pause:", longest_pause(node, upgrade))
        assert (node.output(run) == before) == is_in_place
        programs = node.output("for p in $(pgrep -x p2pnfsd); do readlink /proc/$p/exe; done")
        assert programs.split() == ["/usr/bin/p2pnfsd"] * 2
        assert "mount_writes_may_hang" not in node.output("p2pnfs status --json", check=False)


def test_the_peer_has_no_privileges(node):
    status = node.output("cat /proc/$(pgrep -n p2pnfsd)/status")
    assert not re.search(r"^(Uid|Gid|Groups):.*\b0\b", status, re.M)
    assert re.search(r"^CapPrm:\s+0+$", status, re.M) and "NoNewPrivs:\t1" in status


@pytest.mark.parametrize("fault", [
    "echo nonsense >>peer.yml",
    "rm key",
    "echo 'listen: 192.0.2.1:2051' >>peer.yml",
    "cp peer.yml /home; ln -sf /home/peer.yml",
])
def test_an_unusable_configuration_leaves_the_last_one_in_use(node, fault):
    node.run("cp -aT /etc/p2pnfs /run/good")
    assert "configuration_rejected" in restart(node, f"cd /etc/p2pnfs; {fault}")
    repair = "cp -aT --remove-destination /run/good /etc/p2pnfs"
    assert "configuration_rejected" not in restart(node, repair)


@pytest.mark.parametrize("fault, repair", [
    ("mount -t tmpfs -o ro tmpfs $cache", "umount $cache"),
    ("mount -o loop /run/disk $cache; chown p2pnfs $cache; fsfreeze -f $cache",
     "fsfreeze -u $cache; umount -l $cache"),
], ids=["read-only", "hung"])
def test_a_peer_without_its_cache_relays_until_the_cache_returns(node, fault, repair):
    node.run("mkfs.ext4 -qF /run/disk 16M")
    cache = "cache=/var/cache/p2pnfs"
    assert "cache_directory_unusable" in restart(node, f"{cache}; {fault}")
    assert "cache_directory_unusable" in restart(node)
    node.run(f"{cache}; {repair}")
    wait_until(lambda: "unusable" not in node.output("p2pnfs status --json", check=False))


def test_the_mounts_do_not_need_the_admin_api(node):
    # Another program takes the port while the peer restarts.
    server = "until python3 -m http.server -b 127.0.0.1 -d /mnt 9701; do sleep 1; done"
    fault = f"""systemctl kill --kill-whom main --signal INT p2pnfs-peer
        systemd-run -u other sh -c '{server}'; until ss -ltp | grep python; do sleep 1; done"""
    longest_pause(node, f"{fault}; systemctl restart p2pnfs-peer")
    node.run("journalctl -u p2pnfs-peer | grep 'configuration_rejected subject=admin'")
    restart(node, "systemctl stop other")


def test_the_mounts_outlast_the_removal_of_the_cache(node):
    assert "cache_directory" not in restart(node, "rm -r /var/cache/p2pnfs")


def test_the_peer_starts_wherever_it_is_mounted_even_over_the_name_service(node):
    restart(node, """
        mount -t nfs4 -o noac server:/srv/home/names /var/lib/extrausers
        for directory in /opt /opt/below /usr/local /var/tmp /tmp; do
          mount -t nfs4 -o noac server:/srv/home $directory
        done
        ln -sf /opt/names/hosts /etc/hosts
        sed -i '/^group:/s/$/ extrausers/' /etc/nsswitch.conf; getent group staff2""")
    longest_pause(node, "systemctl kill --signal KILL p2pnfs-peer")
