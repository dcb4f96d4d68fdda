"""A mistake in a configuration fails the reload, and does not keep the MDS from starting."""

import pytest
from support import Container, wait_until

FILE = "/etc/p2pnfs/mds.yml"


@pytest.fixture(scope="module")
def server(network, deb):
    """An MDS whose range of clients was narrowed by a reload."""
    host = Container(network, "server")
    host.install(deb)
    host.run(f"""mkdir /srv/data; p2pnfs init /srv/data --clients 10.42.0.0/16
        sed -i s,0/16,0/24, {FILE}; systemctl reload p2pnfs-mds; cp -a /etc/p2pnfs /root/good""")
    return host


def is_rejected(server):
    return "configuration_rejected" in server.output("p2pnfs status --json", check=False)


def repair(server, verb):
    server.run(f"""cp -aT /root/good /etc/p2pnfs
        systemctl reset-failed p2pnfs-mds; systemctl {verb} p2pnfs-mds""")
    assert not is_rejected(server)


@pytest.mark.quick
def test_a_mistyped_range_is_reported_and_suspends_its_export(server):
    assert not server.succeeds(f"sed -i s,0/24,0/244, {FILE}; systemctl reload p2pnfs-mds")
    assert "0/244" in server.output("p2pnfs status", check=False)
    assert not server.succeeds("p2pnfs status --healthy")
    # A reboot empties the runtime directory.
    for restart in ("/var/lib/dpkg/info/p2pnfs.postinst configure 0",
                    "systemctl stop p2pnfs-mds; rm -r /run/p2pnfs-mds; systemctl start p2pnfs-mds"):
        server.run(f"{restart}; p2pnfs config diff /root/good/mds.yml")
        assert is_rejected(server)
        assert "export_unavailable" in server.output("p2pnfs status --json", check=False)
    repair(server, "reload")


@pytest.mark.parametrize("mistake, reloads", [
    ("echo typo >/etc/p2pnfs/key", False),
    (f"echo 'listen: 192.0.2.1:2049' >>{FILE}", True),
], ids=["key", "address"])
def test_the_server_returns_after_a_restart_with_another_mistake(server, mistake, reloads):
    assert server.succeeds(f"{mistake}; systemctl reload p2pnfs-mds") == reloads
    server.run("systemctl restart p2pnfs-mds", check=False)
    wait_until(lambda: is_rejected(server), "the server", timeout=60)
    repair(server, "restart")


def test_a_writable_export_without_its_directory_does_not_stop_the_server(server):
    server.run(f"""sed -i '/^exports:/a\\  - {{path: /srv/lost, access: rw, clients: [10.0.0.1]}}' {FILE}
        mkdir /srv/lost; p2pnfs init; rm -r /srv/lost""")
    assert not server.succeeds("systemctl reload p2pnfs-mds")
    server.run("systemctl restart p2pnfs-mds; p2pnfs init")
    assert "/srv/lost: does not exist" in server.output("p2pnfs status", check=False)
    repair(server, "restart")


def test_a_narrower_range_holds_although_the_start_fails_for_another_reason(server):
    server.run(f"""sed -i s,0/24,0/25, {FILE}; cp {FILE} /root/narrow.yml
        echo 'listen: 192.0.2.1:2049' >>{FILE}; systemctl restart p2pnfs-mds""", check=False)
    wait_until(lambda: server.succeeds("p2pnfs config diff /root/narrow.yml"), "the range",
               timeout=60)
    assert is_rejected(server)
    repair(server, "restart")


def test_a_server_that_was_to_enter_an_election_does_not_serve_alone(server):
    assert not server.succeeds(f"echo 'failover: typo' >>{FILE}; systemctl restart p2pnfs-mds")
    repair(server, "restart")
