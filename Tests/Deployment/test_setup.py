"""p2pnfs init, join and config import, and the systemd units. The tests run in order."""

import json

import pytest
import yaml
from support import Container, run, wait_until

KEY = "/etc/p2pnfs/key"


def refusal(host, command):
    """Runs a command that must fail without changing a file, and returns its error."""
    files = "find /etc/p2pnfs /etc/systemd/system /etc/fstab -printf '%p %C@\\n' | sort"
    before = host.output(files)
    result = host.run(command, check=False)
    assert result.returncode != 0 and host.output(files) == before
    print(result.stderr)
    return result.stderr


def on_terminal(host, command, replies):
    """Runs a command on a terminal, and types each reply when a prompt appears."""
    script = """if True:
        import os, pty, sys
        replies = sys.argv[2:]
        def read(terminal):
            text = os.read(terminal, 4096)
            if replies and text.endswith(b": "):
                os.write(terminal, replies.pop(0).encode() + b"\\n")
            return text
        pty.spawn(sys.argv[1].split(), read)"""
    return host.output(["python3", "-c", script, command, *replies])


@pytest.fixture(scope="module")
def server(network, deb):
    host = Container(network, "server")
    host.install(deb)
    host.run("mkdir /srv/data")
    return host


@pytest.fixture(scope="module")
def node(network, deb):
    host = Container(network, "node", "--capability=CAP_NET_ADMIN")
    host.install(deb)
    return host


@pytest.mark.quick
def test_import_lists_what_it_omits_and_never_overwrites(programs, tmp_path):
    exports, output = tmp_path / "exports", tmp_path / "mds.yml"
    exports.write_text("/srv/a 10.0.0.0/8(rw) @staff(refer=/a@other)\n")
    (tmp_path / "exports.d").mkdir()
    (tmp_path / "exports.d/b.exports").write_text("/srv/b 10.0.0.1\n")
    (tmp_path / "exports.d/c.disabled").write_text("/srv/c *\n")
    command = [programs / "p2pnfs", "config", "import", exports, "--output", output]
    assert "exports:1: refused: /srv/a for @staff" in run(command).stderr
    assert "up to date" in run(command).stdout
    exports.write_text("")
    assert "--force" in run(command, check=False).stderr
    assert [e["path"] for e in yaml.safe_load(output.read_text())["exports"]] == ["/srv/a", "/srv/b"]


def test_import_reads_a_file_as_exportfs_does(server):
    server.write("/etc/exports", r"""
        "/srv/a b" -rw 10.0.0.1 \
            10.0.0.2(ro) 10.1.0.0/255.255.0.0 # 10.0.0.3 \
        /srv/c\040d -all_squash,anonuid=010 10.0.0.1 -rw fd00::/64
        /srv/e#f 10.0.0.1(sec=krb5,rw,no_root_squash,sec=sys)
        /srv/g/ 10.0.0.1(sec=sys,ro,sec=krb5,rw) server (rw)
        /srv/link
    """)
    server.write("/etc/exports.d/9.exports", "/srv/i 10.0.0.1(ro)\n")
    server.write("/etc/exports.d/10.exports", "/srv/i 10.0.0.1(rw)\n")
    server.run("""cd /srv; mkdir 'a b' 'c d' 'e#f' g h i; ln -s h link
        exportfs -ra || true; exportfs -s >/root/exportfs""")

    def converted(file):
        document = json.loads(server.output(f"p2pnfs config import --copy --json {file}"))
        exports = yaml.safe_load(document["configuration"])["exports"]
        return [{**e, "clients": sorted(e["clients"], key=str)} for e in exports]

    assert len(converted("/etc/exports")) == 6
    assert converted("/etc/exports") == converted("/root/exportfs")
    followed = yaml.safe_load(server.output("p2pnfs config import"))["exports"]
    assert [e["clients_from"] for e in followed] == ["/etc/exports"] * 6


def test_init_explains_mistakes_before_it_writes(server):
    assert "--clients" in refusal(server, "p2pnfs init")
    assert "sudo" in refusal(server, "runuser -u nobody p2pnfs init")
    assert "not a directory" in refusal(server, "p2pnfs init /typo --clients 10.0.0.0/8")
    assert "10.1.0.0/16" in refusal(server, "p2pnfs init /srv/data --clients 10.1.2.3/16")


def test_a_wrong_range_is_explained_and_can_be_corrected(server, node):
    server.run("umask 077; p2pnfs init /srv/data --clients 192.0.2.0/24")
    assert server.output("stat -c %a /etc/p2pnfs/read-token") == "600"
    key = server.output(f"cat {KEY}")
    assert "no export admits" in refusal(node, f"p2pnfs join {server.address} --key {key}")
    error = refusal(server, "p2pnfs init /srv/data --clients 10.42.0.0/24")
    assert "[192.0.2.0/24] -> [10.42.0.0/24]" in error
    output = on_terminal(server, "p2pnfs init --writable --force", ["/srv/data", ""])
    print(output)
    assert "admits 10.42.0.0/24" in output and f"\n  {key}" in output and "--key" not in output


def test_join_explains_mistakes_before_it_writes(server, node):
    join, key = f"p2pnfs join {server.address}", server.output(f"cat {KEY}")
    assert "does not accept the key" in refusal(node, f"p2pnfs key new | {join} --key-file -")
    assert "44 characters" in refusal(node, f"{join} --key {key[:30]}")
    assert "connection refused" in refusal(node, f"{join}:9 --key {key}")
    assert "not empty" in refusal(node, f"{join} --key {key} --cache-dir /var")
    assert "not empty" in refusal(node, f"{join} --key {key} --mount /usr")
    assert "another machine" in refusal(server, join)


def test_join_asks_for_the_key_without_showing_it(server, node):
    key = server.output(f"cat {KEY}")
    join = f"p2pnfs join {server.address} --cache-dir /nvme/p2pnfs --cache-size 1GiB"
    output = on_terminal(node, join, [key])
    assert "serving, with a cache of 1GiB in /nvme/p2pnfs" in output and key not in output
    assert node.output(f"stat -c %U:%a {KEY}") == "p2pnfs:600"
    processes = node.output("ps -o comm= -u p2pnfs").split()
    assert sorted(processes) == ["p2pnfs-closer", "p2pnfsd", "p2pnfsd"]


@pytest.mark.parametrize("role", ["mds", "peer"])
def test_systemd_reloads_a_daemon_and_replaces_a_hung_one(server, node, role):
    host, unit = server if role == "mds" else node, f"p2pnfs-{role}"

    def show(name):
        return host.output(f"systemctl show --value -p {name} {unit}")

    host.run(f"systemctl reload {unit}")
    wait_until(lambda: "configuration reloaded" in host.output(f"journalctl -u {unit}"), "a reload")
    ping = show("WatchdogTimestampMonotonic")
    wait_until(lambda: show("WatchdogTimestampMonotonic") != ping, "a keep-alive")
    assert show("NRestarts") == "0"
    host.run(f"kill -STOP {show('MainPID')}")
    wait_until(lambda: show("NRestarts") == "1", "the watchdog")
    wait_until(lambda: host.succeeds("p2pnfs status --ready"), "the new daemon")


def test_no_other_user_can_answer_on_port_2049_while_the_peer_is_stopped(node):
    def can_serve(user):
        script = """if True:
            import socket
            with socket.create_server(("", 2049)):
                socket.create_connection(("127.80.1.2", 2049), 2)"""
        result = node.run(["runuser", "-u", user, "--", "python3", "-c", script], check=False)
        assert result.returncode == 0 or "timed out" in result.stderr
        return result.returncode == 0

    node.run("nft list table inet p2pnfs; nft flush ruleset; systemctl stop p2pnfs-peer")
    wait_until(lambda: node.succeeds("nft list table inet p2pnfs"), "the rules")
    assert can_serve("p2pnfs") and can_serve("root") and not can_serve("nobody")
    # A SYN cookie does not show whose socket listens.
    cookies = "echo {} >/proc/sys/net/ipv4/tcp_syncookies"
    run(["nsenter", "--net", "--target", node.pid, "sh", "-c", cookies.format(2)])
    assert not can_serve("nobody")
    run(["nsenter", "--net", "--target", node.pid, "sh", "-c", cookies.format(1)])
    assert node.output("stat -c %U:%a /run/p2pnfs") == "p2pnfs:700"
    node.run("systemctl start p2pnfs-peer")


def test_a_node_recognizes_a_rebuilt_server_without_a_visit(server, node):
    server.run("systemctl stop p2pnfs-mds; rm -r /var/lib/p2pnfs; p2pnfs init")
    assert "state_restored" in server.output("p2pnfs status --json", check=False)
    wait_until(lambda: '"serving"' in server.output("p2pnfs peers --json"), "the peer")


def test_a_node_moves_to_a_new_cluster_only_with_force(server, node):
    server.run(f"systemctl stop p2pnfs-mds; rm -r {KEY} /etc/p2pnfs/mds.secrets /var/lib/p2pnfs")
    server.run("p2pnfs init")
    join = f"p2pnfs join {server.address} --key {server.output(f'cat {KEY}')}"
    assert "another cluster" in refusal(node, join)
    # Doctor fails on a kernel without an NFS client.
    assert "The peer is serving" in node.output(f"{join} --force", check=False)


def test_init_adds_the_options_that_it_recommends_to_imported_exports(server):
    def options():
        exports = yaml.safe_load(server.output("cat /etc/p2pnfs/mds.yml"))["exports"]
        return [{key for key, is_on in e["serve"].items() if is_on} for e in exports]

    server.write("/root/exports", "/srv/data 10.42.0.0/24(rw)\n/opt 10.42.0.0/24(insecure)\n")
    server.run("p2pnfs config import /root/exports --force --output /etc/p2pnfs/mds.yml")
    server.run("p2pnfs init --private")
    assert options() == [{"metadata", "private"}] * 2
    server.run("p2pnfs init --no-metadata --no-private; systemctl stop p2pnfs-mds")
    assert "--metadata" in server.output("p2pnfs init")
    assert "--metadata" not in server.output("p2pnfs init --metadata")
    assert "Restarted" in server.output("p2pnfs init /opt --private")
    assert sorted(options(), key=len) == [{"metadata"}, {"metadata", "private"}]
    server.run("sed -i 's/private: false/max_size: 1GiB/' /etc/p2pnfs/mds.yml")
    assert "edited by hand" in refusal(server, "p2pnfs init --private")


def test_without_systemd_init_says_how_to_start_the_daemon(server):
    server.run("systemctl stop p2pnfs-mds")
    output = server.output("unshare -m sh -ec 'mount -t tmpfs tmpfs /run; p2pnfs init'")
    assert "p2pnfsd --config /etc/p2pnfs/mds.yml" in output
