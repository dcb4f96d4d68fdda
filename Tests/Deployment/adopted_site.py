"""A site with a filer whose nodes mount it through fstab, a mount unit and an autofs map."""

import contextlib
import json
import re

from guests import Guest
from support import Network, wait_until

USER = "setpriv --reuid 4201 --regid 4201 --clear-groups"
EXPORTS = f"""/data {Network.cidr}(rw,no_subtree_check)
/sw {Network.cidr}(ro,no_subtree_check)
/homes {Network.cidr}(rw,no_subtree_check)
/scratch {Network.cidr}(rw,no_subtree_check)
/kerberos *(sec=krb5p,no_subtree_check)
"""
FSTAB = """filer:/data /data nfs nosuid,nodev 0 0
filer:/sw /sw nfs ro,vers=3 0 0
filer:/kerberos /kerberos nfs sec=krb5p,noauto 0 0
192.0.2.1:/other /other nfs noauto 0 0
"""
UNIT = """[Mount]
What=filer:/scratch
Where=/scratch
Type=nfs4
Options=noexec
[Install]
WantedBy=remote-fs.target
"""
# All that `leave` must restore.
SITE = """cksum /etc/fstab /etc/auto.* /etc/auto.master.d/* /etc/systemd/system/*.mount 2>&1 || true
    stat -c '%a %s %Y' /sbin/mount.nfs; cksum /sbin/mount.nfs; dpkg-divert --list
    findmnt -rn -t nfs,nfs4 -o TARGET,SOURCE,FSTYPE,VFS-OPTIONS | grep -v ^/homes | sort"""


class Site:
    """The machines of the site, before p2pnfs has been set up on them."""

    def __init__(self, filer, server, nodes, deb):
        self.filer, self.server, self.nodes = filer, server, nodes
        filer.write("/etc/nfs.conf", "[nfsd]\ngrace-time=10\nlease-time=10\n")
        filer.write("/etc/exports", EXPORTS)
        filer.run("""mkdir -m 755 /data /sw /homes /kerberos; mkdir -m 1777 /scratch
            install -d -o 4201 -g 4201 /data/project; install -d -m 700 -o 4201 -g 4201 /homes/alice
            for n in $(seq 1000); do mkdir /homes/user$n; done
            head -c 4M /dev/urandom >/sw/tool; systemctl start nfs-server""")
        for host in server, *nodes:
            host.run(f"echo {filer.address} filer >>/etc/hosts")
            host.install(deb)
        for node in nodes:
            node.write("/etc/fstab", FSTAB)
            node.write("/etc/systemd/system/scratch.mount", UNIT)
            node.write("/etc/auto.master.d/homes.autofs", "/homes /etc/auto.homes\n")
            node.write("/etc/auto.homes", "* -nosuid filer:/homes/&\n")
            node.run("""mkdir /data /sw; systemctl daemon-reload; systemctl start /data /sw
                systemctl enable --now scratch.mount autofs""")

    @classmethod
    def boot(cls, network, deb):
        filer, server = (Guest(network, name) for name in ("filer", "server"))
        nodes = [Guest(network, "node1"), Guest(network, "node2", kernel="newest")]
        return cls(filer, server, nodes, deb)

    def export(self, text):
        self.filer.write("/etc/exports", text)
        self.filer.run("exportfs -r")

    @contextlib.contextmanager
    def outage(self, kind):
        """Kills the MDS, freezes it, or cuts it off from the nodes or from the filer."""
        lost = [self.filer] if kind == "storage" else self.nodes
        routes = "; ".join(f"ip route %s blackhole {host.address}" for host in lost)
        cut = routes.replace("%s", "add"), routes.replace("%s", "del")
        begin, end = {
            "kill": ("systemctl kill -s KILL p2pnfs-mds; systemctl stop p2pnfs-mds",
                     "systemctl reset-failed; systemctl start p2pnfs-mds"),
            "freeze": ("systemctl kill -s STOP p2pnfs-mds", "systemctl kill -s CONT p2pnfs-mds"),
            "cut": cut,
            "storage": cut,
        }[kind]
        self.server.run(begin)
        try:
            yield
        finally:
            self.server.run(end)


def routes(node):
    """The route of the top mount at each path, as the kernel shows it."""
    table = node.output("grep -v p2pnfs-adopt /proc/mounts")
    mounts = re.findall(r"^\S+ (\S+) nfs4? \S*\baddr=([\d.]+)", table, re.M)
    return {path: "p2pnfs" if host.startswith("127.80.") else "filer" for path, host in mounts}


def wait_for_route(node, route, paths=("/data", "/sw", "/scratch")):
    try:
        wait_until(lambda: all(routes(node).get(path) == route for path in paths), route, 120)
    except AssertionError as error:
        log = node.output("p2pnfs status; journalctl -n 30 -u p2pnfs-adopt", check=False)
        raise AssertionError(f"{error} on {node.name}:\n{log}") from None


def status(node):
    """What `p2pnfs status` says about each adopted path."""
    paths = json.loads(node.output("p2pnfs status --json"))["adoption"]["paths"]
    return {entry["path"]: entry for entry in paths}


class Job:
    """Holds a lock, and numbers the lines of a log until it is told to end."""

    SCRIPT = """exec 3>$0.lock 4>$0.log; flock 3; n=0
        until [ -e /run/${0##*/}.end ]; do echo $((n += 1)) >&4; sync $0.log; sleep 0.3; done
        echo $n >$0.done"""

    def __init__(self, site, node, path):
        self.filer, self.node, self.path = site.filer, node, path
        node.run(["systemd-run", *USER.split(), "sh", "-ec", self.SCRIPT.replace("$", "$$"), path])
        wait_until(lambda: self.filer.succeeds(f"test -s {path}.log"), "the job")

    def wait_for_progress(self):
        count = f"wc -l <{self.path}.log"
        lines = int(self.filer.output(count))
        wait_until(lambda: int(self.filer.output(count)) > lines + 20, "the job")

    def end(self):
        """Checks that the job still has its lock, and that all its writes have arrived."""
        lock = f"""python3 -c 'import fcntl; fcntl.lockf(open("{self.path}.lock", "a"), 6)'"""
        assert not self.filer.succeeds(lock)
        self.node.run(f"touch /run/$(basename {self.path}).end")
        wait_until(lambda: self.filer.succeeds(f"test -s {self.path}.done"), "the end of the job")
        self.filer.run(f"seq $(cat {self.path}.done) | cmp - {self.path}.log")
