"""Jobs fill the memory of a small node without swap, while a program reads from its peer's mount.

`Tools/test-deployment -s -k test_full_node` prints the longest read during each job. P2PNFS_JOBS
sets the number of jobs. To compare two versions, run it with `--binaries` for each.
"""

import os
import re
import statistics
import subprocess

import pytest
from guests import Guest
from support import metric, run, wait_until

# Reads 64 KiB five times a second, and answers each line of input with the longest read since the
# previous one. Its own pages are locked (MCL_CURRENT, MCL_FUTURE and MCL_ONFAULT), so that it
# measures the peer.
READER = """
import ctypes, mmap, os, random, select, time
os.system(f"choom -p {os.getpid()} -n -1000 >/dev/null")
assert ctypes.CDLL(None).mlockall(7) == 0
file, buffer, longest = os.open("/mnt/data", os.O_DIRECT), mmap.mmap(-1, 1 << 16), 0
while True:
    number, start = random.randrange(1024), time.monotonic()
    assert os.preadv(file, [buffer], number << 16) == len(buffer)
    longest = max(longest, time.monotonic() - start)
    assert buffer[:4] == b"%04d" % number
    if select.select([0], [], [], 0.2)[0]:
        if not os.read(0, 1):
            break
        print(longest, flush=True)
        longest = 0
"""

# Leaves 30 MiB available and writes a checkpoint, or allocates until it is killed.
JOB = """
import mmap, os, sys
def available_mib():
    return int(open("/proc/meminfo").read().split("MemAvailable:")[1].split()[0]) >> 10
held, data = [], os.urandom(1 << 20)
while sys.argv[1] == "runaway" or available_mib() > 30:
    held.append(mmap.mmap(-1, 1 << 20, mmap.MAP_PRIVATE | mmap.MAP_POPULATE))
with open("/mnt/out/checkpoint", "wb", 0) as file:
    for _ in range(128):
        file.write(data)
    os.fsync(file.fileno())
"""

# systemd stops the whole unit of a process that Linux has killed, so a job needs its own.
AS_JOB = "systemd-run --scope -p RuntimeMaxSec=180 choom -n 500 --".split()

# A block stays in the memory cache from its second read on.
FILL_CACHE = "for _ in 1 2; do dd if=/mnt/data of=/dev/null bs=1M iflag=direct; done"


@pytest.fixture(scope="module")
def node(network, programs, deb):
    """A node of 384 MiB that has mounted its peer on /mnt."""
    directory = network.directory
    (directory / "export/out").mkdir(parents=True)
    pieces = (b"%04d" % number + os.urandom((1 << 16) - 4) for number in range(1024))
    (directory / "export/data").write_bytes(b"".join(pieces))
    run(["chmod", "-R", "a+rwX", directory / "export"])
    run([programs / "p2pnfs", "key", "new", "--output", directory / "key"])
    (directory / "mds.yml").write_text(f"""
        role: mds
        log_level: error
        state_dir: {directory}/state
        gossip: {{key_file: {directory}/key}}
        exports:
          - {{path: {directory}/export, pseudo: /export, clients: [{network.cidr}], access: rw,
              serve: {{metadata: true}}}}
        """)
    command = [programs / "p2pnfsd", "--config", directory / "mds.yml"]
    assert network.spawn(command, stdout=subprocess.PIPE).stdout.readline().startswith(b"ready")
    node = Guest(network, "node", memory_mib=384)
    node.install(deb)
    node.copy(directory / "key", "/etc/p2pnfs/key", mode="600")
    node.write("/etc/p2pnfs/peer.yml", f"""
        role: peer
        mds: {network.address}:2049
        cache: {{path: /var/cache/p2pnfs, bytes: 1GiB}}
        gossip: {{key_file: /etc/p2pnfs/key}}
        admin: {{metrics_listen: "127.0.0.1:9700"}}
        """)
    node.run("chown p2pnfs /etc/p2pnfs/key; sync; systemctl start p2pnfs-peer")
    wait_until(lambda: node.succeeds("p2pnfs status --ready"), "the registration")
    node.run(f"mount -t nfs4 {network.address}:/export /mnt; grep addr=127.80 /proc/mounts")
    return node


def test_the_peer_survives_jobs_that_fill_the_memory(network, node):
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "bufsize": 0}
    node.run(FILL_CACHE)
    reader = network.spawn(node.command(["python3", "-c", READER]), **pipes)

    def longest_read():
        reader.stdin.write(b"\n")
        return float(reader.stdout.readline())

    processes = node.output("pgrep -x p2pnfsd")
    reads = []
    for number in range(int(os.environ.get("P2PNFS_JOBS", 20))):
        kind = "runaway" if number % 2 else "checkpoint"
        node.run(FILL_CACHE)
        longest_read()
        job = node.run([*AS_JOB, "python3", "-c", JOB, kind], check=False)
        reads.append(longest_read())
        ending = "killed" if job.returncode else "finished"
        print(f"{kind}: {ending}, longest read {reads[-1]:.2f} s", flush=True)
        assert "Traceback" not in job.stderr
    reader.stdin.close()
    log = node.output("journalctl --sync; journalctl -u p2pnfs-peer")
    deaths = len(re.findall("process died|Main process exited", log))
    print(f"{deaths} deaths in {len(reads)} jobs; longest read {max(reads):.2f} s, "
          f"in the median job {statistics.median(reads):.2f} s; load {os.getloadavg()[1]:.1f}")
    assert node.output("pgrep -x p2pnfsd") == processes, log


def test_the_peers_code_is_locked_in_memory(node):
    flags = "grep -A30 'r-xp.*/p2pnfsd' /proc/$(pgrep -nx p2pnfsd)/smaps | grep -m1 VmFlags"
    wait_until(lambda: "lo" in node.output(flags).split(), "the lock", timeout=60)


def test_the_memory_cache_shrinks_in_a_shortage_and_grows_again(node):
    def is_large():
        node.run(FILL_CACHE)
        return metric(node, "memory_bytes") > 32 << 20

    wait_until(is_large, "a full cache")
    node.run("""
        mount -t tmpfs -o size=100% tmpfs /srv
        fallocate -l $(awk '/MemAvailable/ {print $2 - 20480}' /proc/meminfo)K /srv/ballast""")
    wait_until(lambda: metric(node, "memory_bytes") <= 16 << 20, "a small cache", timeout=60)
    node.run("umount /srv")
    wait_until(is_large, "a full cache")
