"""What else happens to an adopted site, with both versions of NFS. The tests run in order."""

import pytest
from adopted_site import EXPORTS, USER, Job, Site, routes, status, wait_for_route
from guests import Guest
from support import Network, wait_until
from test_quick_start import join_command

NESTED = f"/homes/bob {Network.cidr}(rw,no_subtree_check,fsid=7)\n"


@pytest.fixture(scope="module", params=["4.2", "3"])
def site(request, deb):
    with Network() as network:
        filer, server, node = (Guest(network, name) for name in ("filer", "server", "node"))
        site = Site(filer, server, [node], deb)
        site.version, site.node = request.param, node
        node.run("""echo 'filer:/data/project /project nfs x-systemd.automount 0 0' >>/etc/fstab
            sed -i /kerberos/d /etc/fstab
            systemctl daemon-reload; systemctl start project.automount""")
        site.join = join_command(server.output(f"p2pnfs init filer --filer-version {site.version}"))
        print(node.output(site.join))
        yield site


def test_a_systemd_automount_follows_its_group(site):
    for option, route in ("--off", "p2pnfs"), ("", "filer"), ("--off", "p2pnfs"):
        site.node.run(f"p2pnfs bypass {option}")
        wait_for_route(site.node, route)
        site.node.run(f"{USER} mktemp -p /project >/run/made; test -e /data$(cat /run/made)")
        assert routes(site.node)["/project"] == route


def test_a_job_outlasts_restarts_of_all_services(site):
    job = Job(site, site.node, "/data/project/restarts")
    for host, unit in ((site.node, "p2pnfs-adopt"), (site.node, "p2pnfs-peer"),
                       (site.server, "p2pnfs-mds"), (site.filer, "nfs-server")):
        host.run(f"systemctl restart {unit}")
        job.wait_for_progress()
    job.end()
    wait_for_route(site.node, "p2pnfs")


def test_a_nested_export_comes_and_goes_beside_a_job(site):
    node, filer = site.node, site.filer
    job = Job(site, node, "/homes/alice/beside")
    filer.run("""mkdir /homes/bob; mount -t tmpfs -o uid=4201,mode=700 tmpfs /homes/bob
        echo bob >/homes/bob/file""")
    site.export(EXPORTS + NESTED)
    wait_until(lambda: node.succeeds("grep -q bob /run/p2pnfs-adopt/policy"), "the new export")
    assert node.output(f"{USER} cat /homes/bob/file") == "bob"
    if site.version == "3":
        assert "NFSv3 does not show" in wait_until(
            lambda: status(node).get("/homes/bob", {}).get("reason"), "the reason")
    else:
        assert routes(node)["/homes/bob"] == "p2pnfs"
    node.run("umount /homes/bob")
    site.export(EXPORTS)
    filer.run("umount -l /homes/bob")
    wait_until(lambda: not node.succeeds("grep -q bob /run/p2pnfs-adopt/policy"), "the removal")
    job.end()


def test_a_reimaged_node_is_adopted_again(site):
    node = site.node
    node.run("""systemctl disable p2pnfs-adopt p2pnfs-peer
        cp -a /usr/lib/p2pnfs-direct/mount.nfs /sbin/new; mv /sbin/new /sbin/mount.nfs
        rm -r /usr/lib/p2pnfs-direct /etc/p2pnfs/* /var/cache/p2pnfs/*""")
    node.crash()
    node.boot()
    assert set(routes(node).values()) == {"filer"}
    node.run(site.join)
    wait_for_route(node, "p2pnfs")
