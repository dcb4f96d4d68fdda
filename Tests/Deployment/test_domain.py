"""Follows the section "Active Directory" of docs/deploy/security.md.

The tests share the domain and run in order.
"""

import json
import time

import pytest
from domain import MEMBER_PACKAGES, PASSWORD, Domain
from guests import PC
from support import REPOSITORY, wait_until
from test_quick_start import join_command

FILE_BYTES = 2 << 20
# SSSD runs this command once a month.
CHANGE_PASSWORD = """adcli update --domain example.org --domain-controller dc.example.org \
    --host-fqdn $(hostname -f) --computer-password-lifetime=0"""


def guide():
    text = (REPOSITORY / "docs/deploy/security.md").read_text().replace("10.0.0.", "10.42.0.")
    section = text.split("\n### Active Directory")[1].split("\n##")[0]
    return [block.split("```")[0] for block in section.split("```sh\n")[1:]]


@pytest.fixture(scope="module")
def domain(network):
    # Every host also has local accounts that are named root and daemon.
    return Domain(network, ["alice", "root", "daemon"])


@pytest.fixture(scope="module")
def server(domain, deb):
    server = domain.container("mds")
    domain.join(server)
    server.install(deb)
    server.run("mkdir /srv/data; mount -t tmpfs tmpfs /srv/data")
    server.run("".join(guide()))
    return server


@pytest.fixture(scope="module")
def node(network, domain, server, deb):
    node = PC(network, "node1", packages=MEMBER_PACKAGES)
    domain.join(node)
    node.install(deb)
    node.run(guide()[0])
    print(node.output(join_command(server.output("p2pnfs init"))))
    return node


def status(host):
    # On an emulated machine, the command can exceed its own time limit.
    return json.loads(wait_until(lambda: host.output("p2pnfs status --json", check=False)))


def problems(host):
    return {p["kind"] for p in status(host)["problems"] if p["kind"].startswith("kerberos")}


def reads(server, node, principal, owner):
    """Whether `principal`, with new tickets, can read a new file that only `owner` may read."""
    # The client keeps a context for each user ID, so each read has an ID of its own.
    uid = 5000 + int(server.output("ls /srv/data | wc -l"))
    expected = server.output(f"""cd /srv/data; umask 077; head -c {FILE_BYTES} /dev/urandom >{uid}
        chown '{owner}' {uid}; cksum <{uid}; sleep 3""")
    result = node.run(f"""useradd --uid {uid} user{uid}; runuser -u user{uid} -- sh -ec '
        echo {PASSWORD} | kinit {principal} >&2; ls /mnt/data >&2; cksum </mnt/data/{uid}'""",
        check=False)
    assert result.stdout.strip() == expected or f"{uid}: Permission denied" in result.stderr
    return result.returncode == 0


def reads_through_the_peer(server, node):
    before = status(node)["counters"]["reads"]
    assert reads(server, node, "alice", "alice@example.org")
    return status(node)["counters"]["reads"] > before


def reconfigure_sssd(server, edit):
    server.run(f"""sed -i '{edit}' /etc/sssd/sssd.conf
        systemctl stop sssd; rm /var/lib/sss/db/*; systemctl start sssd""")
    wait_until(lambda: server.succeeds("id administrator@example.org"), "SSSD")
    server.run("systemctl reload p2pnfs-mds")


def test_an_idle_server_notices_an_outage_without_logging_in(domain, server):
    assert "the domain's accounts are known" in server.output("p2pnfs doctor")
    # SSSD would log in with the same account.
    server.run("systemctl stop sssd")
    logins = domain.logins(server)
    assert logins > 0
    for duration in 30, 0:
        domain.stop()
        wait_until(lambda: problems(server), "the report")
        time.sleep(duration)
        assert problems(server) == {"kerberos_kdc_unreachable"}
        domain.start()
        wait_until(lambda: not problems(server), "the recovery")
    assert domain.logins(server) == logins
    server.run("systemctl start sssd")


def test_a_user_with_a_qualified_name_reads_through_the_peer(server, node):
    assert reads_through_the_peer(server, node)
    assert node.output("stat -c %U /mnt/data/5000") == "alice@example.org"
    assert reads(server, node, "ALICE", "alice@example.org")


def test_root_on_a_client_is_the_account_of_the_machine(server, node):
    server.run("install -m 600 -o 'node1$@example.org' /etc/hostname /srv/data/machine")
    assert node.output("cat /mnt/data/machine") == "mds"


def test_the_daemons_follow_changes_of_the_password(server, node):
    for _ in range(2):
        for host in server, node:
            host.run(CHANGE_PASSWORD)
        wait_until(lambda: node.succeeds("cmp /etc/krb5.keytab /etc/p2pnfs/machine.keytab"))
        assert reads_through_the_peer(server, node)
    assert not problems(server)


def test_a_stale_key_that_the_controller_cannot_test_stays_reported(server, node):
    # Without the entries of the computer's account, the peer cannot log in.
    node.run("""systemctl stop p2pnfs-keytab.{path,service}; cd /etc/p2pnfs
        { echo rkt machine.keytab
          klist -k machine.keytab | awk 'NR > 3 && !/nfs/ {print "delent", NR - 3}' | tac
          echo wkt service.keytab; } | ktutil
        chown p2pnfs service.keytab; mv service.keytab machine.keytab""")
    node.run(CHANGE_PASSWORD)
    assert not reads_through_the_peer(server, node)
    # The report of the refused ticket itself ends after two minutes.
    wait_until(lambda: all("client" not in p["subject"] for p in status(node)["problems"]))
    assert problems(node) == {"kerberos_key_stale"}
    assert "different key versions" in server.output("p2pnfs status", check=False)
    node.run("systemctl restart p2pnfs-peer")
    wait_until(lambda: node.succeeds("cmp /etc/krb5.keytab /etc/p2pnfs/machine.keytab"))
    node.run("systemctl is-active p2pnfs-keytab.path")


def test_no_principal_gets_the_local_account_of_its_name(server, node):
    server.run(r"sed -i '/sec:/a \    squash: none' /etc/p2pnfs/mds.yml; p2pnfs init")
    for name in "root", "daemon":
        assert reads(server, node, name, f"{name}@example.org")
        assert not reads(server, node, name, name)
    reconfigure_sssd(server, "/use_fully_qualified_names/d")
    assert reads(server, node, "alice", "alice")
    for name in "root", "daemon":
        assert not reads(server, node, name, name)


def test_doctor_finds_users_without_an_account(server, node):
    uid = server.output("id -u alice@example.org")
    server.run("sed -i 's/ sss//' /etc/nsswitch.conf; systemctl reload p2pnfs-mds")
    assert "users may be anonymous" in server.output("p2pnfs doctor", check=False)
    assert not reads(server, node, "daemon", "daemon")
    assert not reads(server, node, "alice", uid)
    for host in server, node:
        result = host.run("p2pnfs doctor", check=False)
        assert result.returncode == 1 and "alice@EXAMPLE.ORG" in result.stdout


def test_a_static_mapping_can_name_a_local_account(server, node):
    lines = "[Translation]\nGSS-Methods = static, nsswitch\n[Static]\nroot@EXAMPLE.ORG = root\n"
    server.run("cat >>/etc/idmapd.conf; systemctl restart p2pnfs-mds", input=lines)
    assert reads(server, node, "root", "root")
