#!/bin/bash
# etcd 3.4.23 (Debian 12): a leader that continues after a pause revokes leases that its successor
# has renewed in the meantime.
#
# Expected: a lease of 5 s that is renewed four times a second survives the pause of one member.
# Observed: in some rounds it is gone just after the paused member continues. That member finds the
# lease expired in its own table, and the new leader accepts its proposal to revoke it. This is
# https://github.com/etcd-io/etcd/issues/15247, whose fix of 2024 is not in Debian 12.
#
# Output:
#   the lease survived the pause, and was revoked when the old leader continued
#
# It is a race, so the script tries up to 60 rounds of 9 s. This needs Debian 12 with python3.
set -euo pipefail

folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
apt-get -qq download etcd-server=3.4.23-4+b4
dpkg-deb -x ./*.deb root

python3 - root/usr/bin/etcd <<'PYTHON'
import json, signal, subprocess, sys, tempfile, time, urllib.request

hosts = [f"127.83.41.{n}" for n in (1, 2, 3)]
opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))

def call(host, path, **body):
    for _ in range(100):
        try:
            url = f"http://{host}:2379/v3/{path}"
            reply = json.load(opener.open(url, json.dumps(body).encode(), 0.3))
            if "error" not in reply:
                return reply.get("result", reply)
        except OSError:
            time.sleep(0.1)
    sys.exit(f"{host} does not reply")

def renew(host, lease, seconds):
    end = time.monotonic() + seconds
    while time.monotonic() < end:
        if "TTL" not in call(host, "lease/keepalive", ID=lease):
            return False
        time.sleep(0.25)
    return True

def leads(host):
    status = call(host, "maintenance/status")
    return status.get("leader") == status["header"]["member_id"]

with tempfile.TemporaryDirectory() as data:
    members = {host: subprocess.Popen([
        sys.argv[1], f"--name={host}", f"--data-dir={data}/{host}", "--pre-vote",
        f"--listen-client-urls=http://{host}:2379", f"--advertise-client-urls=http://{host}:2379",
        f"--listen-peer-urls=http://{host}:2380",
        f"--initial-advertise-peer-urls=http://{host}:2380",
        "--initial-cluster=" + ",".join(f"{h}=http://{h}:2380" for h in hosts),
    ], stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) for host in hosts}
    try:
        for _ in range(60):
            lease = call(hosts[0], "lease/grant", TTL=5)["ID"]
            leader = next(filter(leads, hosts))
            other = next(host for host in hosts if host != leader)
            members[leader].send_signal(signal.SIGSTOP)
            during = renew(other, lease, 7)
            members[leader].send_signal(signal.SIGCONT)
            after = renew(other, lease, 2)
            if during and not after:
                print("the lease survived the pause, and was revoked when the old leader continued")
                sys.exit(0)
        sys.exit("no lease was revoked")
    finally:
        for member in members.values():
            member.kill()
            member.wait()
PYTHON
