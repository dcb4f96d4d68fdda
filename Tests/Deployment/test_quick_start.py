"""Follows docs/start/quick-start.md on three machines that have only the package.

The tests that share the cluster run in order.
"""

import re

import pytest
from guests import PC, Guest
from support import REPOSITORY, Container, wait_until
from test_setup import on_terminal

STATE = """find /etc/p2pnfs /etc/fstab /etc/systemd/system -printf '%p %i %C@\\n' | sort
    systemctl show -p InvocationID p2pnfs-mds p2pnfs-peer; grep nfs4 /proc/mounts || true"""


def commands(heading, page="start/quick-start.md"):
    """The first block of commands below a heading, with the test network's addresses."""
    text = (REPOSITORY / "docs" / page).read_text()
    _, section = re.split(f"\n##+ {re.escape(heading)}", text)  # Exactly one heading must match.
    return section.split("```sh\n")[1].split("```")[0].replace("10.0.0.", "10.42.0.").strip()


def join_command(output):
    """The command in the output of `init`, with the key on its standard input."""
    command, key = re.search(r"(p2pnfs join .*)\n\n.*\n\n +(\S+)", output).groups()
    return f"echo {key} | {command} --key-file -"


def joined(output):
    """Checks the output of `join`. Doctor may have noticed that a `Guest` lacks nftables."""
    assert "Running p2pnfs doctor" in output, output
    assert not re.search("^BAD(?!.*any local user could answer)", output, re.M), output


@pytest.fixture(scope="module")
def hosts(network, deb):
    # A node that mounts its peer is healthy only with nftables.
    server, *nodes = hosts = [Guest(network, "server"), PC(network, "node1"), PC(network, "node2")]
    for host in hosts:
        host.copy(deb, "p2pnfs_test.deb")
        host.run(commands("1."))
    join = join_command(server.output(commands("2.")))
    assert f"| {commands('3.')} --key-file" in join
    for node in nodes:
        joined(on_terminal(node, commands("3."), [join.split()[1]]))
    return hosts


def test_the_second_node_reads_from_the_first(hosts):
    server, *nodes = hosts
    expected = server.output("cksum </srv/data/sample")
    sent = "cat /sys/class/net/vec0/statistics/tx_bytes"
    before = int(server.output(sent))
    for node in nodes:
        assert node.output(commands("4.")).startswith(expected)
    assert 32 << 20 < int(server.output(sent)) - before < 48 << 20
    report = server.output(commands("5."))
    print(report)
    assert report.startswith("HEALTHY")
    assert all(node.address in report for node in nodes)


def test_a_read_only_export_gets_a_read_only_entry_in_fstab(hosts):
    assert " nfs4 ro,nosuid,nodev," in hosts[1].output("grep /mnt/data /etc/fstab")


def test_a_second_run_changes_nothing(hosts):
    server, node, _ = hosts
    before = server.output(STATE), node.output(STATE)
    server.run(commands("2.").splitlines()[-1])
    node.run(join_command(server.output("p2pnfs init")))
    assert (server.output(STATE), node.output(STATE)) == before


def test_a_failed_mount_leaves_no_entry_in_fstab(hosts):
    server, node, _ = hosts
    before = node.output(STATE)
    result = node.run(f"p2pnfs join {server.address} --export /typo --mount /mnt/x", check=False)
    assert "Check --export" in result.stderr
    assert node.output(STATE) == before
    assert not node.succeeds("test -e /mnt/x")


def test_join_succeeds_directly_after_an_attempt_with_a_wrong_key(hosts):
    server, node, _ = hosts
    # Doctor shows the server's notices only for a mount of the server itself.
    node.run(f"mount -t nfs4 {server.address}:/.direct/srv/data /media")
    wrong = f"p2pnfs key new | p2pnfs join {server.address} --key-file -"
    try:
        refusal = node.run(wrong, check=False)
        assert refusal.returncode != 0
        assert "does not accept the key" in refusal.stderr
        # The server lists a refusal for 10 s, and an emulated node may need longer to join.
        node.run(["systemd-run", "-u", "wrong-key", "sh", "-c", f"while :; do {wrong}; done"])
        assert "recently refused" in node.output(join_command(server.output("p2pnfs init")))
    finally:
        node.run("umount /media; systemctl stop wrong-key")


def test_the_peer_and_the_mount_return_after_a_reboot(hosts):
    server, _, node = hosts
    node.reboot()
    assert node.output(commands("4.")).startswith(server.output("cksum </srv/data/sample"))
    wait_until(lambda: node.succeeds("p2pnfs status --ready"), "the peer")
    assert node.read_ahead("/mnt/data") == 512


def test_a_read_ahead_that_is_switched_off_stays_off(hosts):
    server, node, _ = hosts
    assert node.read_ahead("/mnt/data") == 512
    node.run(f"p2pnfs join {server.address} --read-ahead 0; umount /mnt/data")
    node.run(join_command(server.output("p2pnfs init")))
    assert node.read_ahead("/mnt/data") == 128


def test_removal_leaves_only_the_exported_files(hosts):
    server, *nodes = hosts
    for node in nodes:
        node.run(commands("Remove it"))
    server.run("apt purge -y p2pnfs; test -s /srv/data/sample")
    for host in hosts:
        assert host.output("find /etc /var/cache /var/lib -maxdepth 4 -name '*p2pnfs*'") == ""
        assert not host.succeeds("grep /mnt/data /etc/fstab || pgrep p2pnfsd")


@pytest.mark.quick
def test_a_node_mounts_home_restarts_its_peer_and_leaves(network, deb):
    # The node is too small for the default of cache.memory_bytes.
    server, node = Container(network, "homes"), Guest(network, "small", memory_mib=448)
    for host in server, node:
        host.install(deb)
    server.run("mount -t tmpfs tmpfs /srv\n" + commands("2."))
    join = join_command(server.output("p2pnfs init")).replace("/mnt/data", "/home")
    joined(node.output(join + " 2>&1", check=False))
    expected = server.output("cksum </srv/data/sample")
    source = "findmnt -no SOURCE /home"
    assert node.output(source).startswith("127.80.")
    restart = "exec </home/sample; systemctl restart p2pnfs-peer; cksum"
    assert node.output(restart, timeout=120) == expected

    assert "/home: used by" in node.run("cd /home; p2pnfs leave", check=False).stderr
    assert "p2pnfs leave" in node.run("dpkg --remove p2pnfs", check=False).stderr
    node.run("p2pnfs leave --keep-mounts; dpkg --purge p2pnfs")
    assert node.output(source) == f"{server.address}:/srv/data"
    assert node.output("cksum </home/sample") == expected
    assert "forgotten" in server.output("p2pnfs peers identities")
    node.crash()
