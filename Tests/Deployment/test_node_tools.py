"""`quota`, `p2pnfs why` and the savings, on a node that mounts its peer. The tests run in order."""

import json

import pytest
from guests import PC, Guest
from support import run, wait_until

QUOTA = "runuser -u alice -- quota --no-wrap --show-mntpoint --hide-device -f "


def prepare(host, network, deb):
    if not list(network.directory.glob("quota_*.deb")):
        run("apt-get download quota", cwd=network.directory)
    host.copy(next(network.directory.glob("quota_*.deb")), "/root/quota.deb")
    host.run("""dpkg -x /root/quota.deb /root/quota; cp /root/quota/usr/*bin/* /usr/bin
        useradd -u 4000 alice""")
    host.install(deb)
    return host


@pytest.fixture(scope="module")
def server(network, deb):
    host = prepare(Guest(network, "server"), network, deb)
    run("mkfs.ext4 -q -O quota disk 16M", cwd=network.directory)
    host.copy(network.directory / "disk", "/disk")
    host.run(f"""
        modprobe -a loop quota_v2
        mount -o loop,usrquota /disk /srv; setquota -u alice 1234 5678 0 0 /srv; cd /srv
        mkdir -p 'a b/c' many; head -c 1M /dev/urandom >'a b/c/file'
        for name in $(seq 100); do seq $name >many/$name; done
        install -d -m 700 -o alice own; install -o alice /etc/passwd own/file
        install -d -m 700 closed; seq 9 >closed/file; ln -s ../closed/file own/link
        systemctl start rpcbind; systemd-run -u rquotad rpc.rquotad -F
        p2pnfs init /srv --clients {network.cidr} --metadata""")
    return host


@pytest.fixture(scope="module")
def node(network, server, deb):
    host = prepare(PC(network, "node"), network, deb)
    key = server.output("cat /etc/p2pnfs/key")
    host.run(f"""
        p2pnfs join {server.address} --key {key} --export /srv --mount /mnt/peer
        grep '^127.80.* /mnt/peer ' /proc/mounts; cd /mnt; mkdir direct sub bind top; touch single
        mount {server.address}:/.direct/srv direct; mount '{server.address}:/srv/a b' sub
        mount {server.address}:/ top; ln -s 'peer/a b' link
        mount --bind link/c bind; mount --bind link/c/file single""")
    return host


def test_quota_shows_the_servers_limits_with_or_without_local_services(server, node):
    node.run("systemctl stop rpcbind.socket rpcbind")
    assert "1234    5678" in node.output(QUOTA + "/mnt/peer")
    node.run("systemctl start rpcbind; systemd-run -u rquotad rpc.rquotad -F")
    wait_until(lambda: node.succeeds("rpcinfo -T udp 127.0.0.1 100011"), "the node's rpc.rquotad")
    assert "1234    5678" in node.output(QUOTA + "/mnt/peer")
    node.run("nft flush ruleset")
    wait_until(lambda: "5678" in node.output(QUOTA + "/mnt/peer", check=False), "the rules")
    server.run("systemctl stop rpcbind.socket rpcbind")
    assert "error" in node.run(QUOTA + "/mnt/peer", check=False).stderr


@pytest.mark.parametrize("path", [
    "/mnt/peer/a b/c/file", "../mnt/link/c/file", "direct/a b/c/file", "sub/c/file", "bind/file",
    "single", "top/srv/a b/c/file",
])
def test_why_takes_the_path_as_mounted(node, path):
    choice = json.loads(node.output(f"cd /mnt; p2pnfs why --json '{path}'"))
    assert (choice["path"], choice["client"]) == ("/srv/a b/c/file", node.address)
    assert ("peer" in choice["current_mount"]) != path.startswith("direct")


def test_why_explains_only_what_the_user_may_read(server, node):
    def why(path, prefix="SUDO_UID=4000"):
        result = node.run(f"cd /mnt/peer; {prefix} p2pnfs why {path}", check=False)
        print(result.stdout, result.stderr)
        return result.stdout + result.stderr

    assert "it is private" in why("own/file")
    assert "no such file" in why("own/missing")
    assert "uid 0 may not read it" in why("own/file", "")
    for path in "closed/file", "closed/missing", "own/link":
        assert "uid 4000 may not read it" in why(path)
    assert "use sudo" in why("own/file", "runuser -u alice --")
    assert "not on an NFS mount" in why("/etc/passwd")
    assert "unprivileged" not in server.output("p2pnfs status")


def test_the_requests_that_are_credited_match_those_of_a_direct_mount(node):
    def requests(directory):
        count = f"""awk '/^device/ {{ own = $5 == "{directory}" }}
            own && /^[ \t]*[A-Z_]+: [0-9]/ {{ sum += $2 }} END {{ print sum }}' /proc/self/mountstats"""
        before = int(node.output(count))
        node.run(f"cd {directory}/many; for _ in 1 2 3; do cat $(seq 100); done")
        return int(node.output(count)) - before

    def served():
        return json.loads(node.output("p2pnfs status --json"))["counters"]["spared_calls"]

    before = served()
    sent = requests("/mnt/peer")
    credited = served() - before
    direct = requests("/mnt/direct")
    print(f"{sent} sent to the peer, {credited} credited, {direct} on a direct mount")
    assert direct / 2 < credited < 1.1 * direct
