"""The guests' part of a random history of exports. It runs after `start` of compare-exports.py.

`server` makes one change on request, and applies it to the kernel's server and to the MDS. `client`
holds mounts and open files across each change, and prints what only p2pnfs allows afterwards.
"""

import ctypes
import faulthandler
import itertools
import os
import random
import re
import socket
import subprocess
import sys
import time
from pathlib import Path

ROOT = "/mnt/root"
KERNEL_PORT, CONTROL_PORT = 2052, 2053
# A change takes about six seconds on an idle machine. After this long, the client says where it hangs.
CHANGE_SECONDS = 180
EXPORTS = ["a", "a/plain", "a/disk", "a/plain/late", "b", "fat", "fat/archive"]
MOUNTS = ["a/disk", "a/plain/late"]
PATHS = EXPORTS + ["fat/Archive"]
USERS = {"root": 0, "alice": 1000}
FILES = {"all": (0, 0o666), "root": (0, 0o600), "alice": (1000, 0o600), "anon": (77, 0o600)}
# Each row has alternatives, of which an entry gets one or none.
# `pnfs` is missing, because it makes the kernel's server name a data server that needs NFSv3.
OPTIONS = """
    rw rw rw ro
    no_root_squash no_root_squash all_squash
    anonuid=77 anonuid=1000 - -
    anongid=77 - -
    crossmnt crossmnt nohide
    sec=sys sec=krb5 sec=krb5:sys - - - - - -
    insecure async no_wdelay subtree_check insecure_locks nordirplus no_acl security_label
    mountpoint replicas=/x@192.0.2.1 - - - - - - - -"""
# The first changes lead through faults that p2pnfs has had.
OPENING = [
    "export a admin(rw,no_root_squash,crossmnt); export b *(rw); mount a/disk;"
    "export fat *(rw,no_root_squash,crossmnt); export fat/archive *(ro)",
    "export a admin(rw,crossmnt)",
    "export a/disk admin(ro)",
    "netgroup admins (admin,,); export a @admins(rw,no_root_squash,crossmnt)",
    "netgroup other (admin,,)",
    "export a *(rw,crossmnt); export a/plain/late *(ro)",
    "mount a/plain/late",
    "delete b; export a node1(rw)",
    "restart",
]


def shell(script):
    subprocess.run(["sh", "-ec", script], check=True, stdout=subprocess.DEVNULL)


def signal_mds(command, replies):
    log = Path("/run/lab/mds.log")
    start, deadline = log.stat().st_size, time.monotonic() + 55
    shell(command)
    while not re.search(replies, text := log.read_bytes()[start:].decode()):
        assert time.monotonic() < deadline, text
        time.sleep(0.05)


class Server:
    def __init__(self):
        self.exports = {"always": "*(ro)"}
        shell("""busybox truncate -s 8M /run/fat; busybox mkdosfs /run/fat
            mkdir -p /mnt/root/srv/fat; busybox mount -o loop,umask=0 /run/fat /mnt/root/srv/fat""")
        os.chroot(ROOT)
        Path("/srv/fat/archive").mkdir()
        self.mount("fat/archive")
        for path in ["always"] + EXPORTS:
            self.fill(path)
        shell("""touch /etc/exports /etc/nfs.conf
            rpc.mountd -F -N 3 >/run/lab/mountd.log 2>&1 &""")

    def fill(self, path):
        folder = Path("/srv", path)
        folder.mkdir(exist_ok=True)
        is_fat = path == "fat"
        is_fat or folder.chmod(0o777)
        for (name, (user, mode)), use in itertools.product(FILES.items(), ["read", "write"]):
            file = folder / f"{use}-{name}"
            file.write_text(name)
            if not is_fat:
                file.chmod(mode)
                os.chown(file, user, user)

    def export(self, path, *entries):
        self.exports[path] = " ".join(entries)

    def netgroup(self, *words):
        Path("/etc/netgroup").write_text(" ".join(words).replace(" | ", "\n") + "\n")

    def mount(self, path):
        shell(f"busybox mount -t tmpfs none /srv/{path}")
        self.fill(path)

    def unmount(self, path):
        shell(f"busybox umount -l /srv/{path}")

    def delete(self, path):
        shell(f"rm -r /srv/{path}")

    def rename(self, path):
        shell(f"rm -rf /srv/moved; mv /srv/{path} /srv/moved")

    def restart(self):
        signal_mds("""pid=$(cat /run/mds.pid); kill $pid
            while grep -qs '^State:.[^Z]' /proc/$pid/status; do sleep 0.1; done; ulimit -n 65536
            /run/programs/p2pnfsd --config /etc/mds.yml >>/run/lab/mds.log 2>&1 &
            echo $! >/run/mds.pid""", "ready ")

    def reload(self):
        lines = [f"/srv/{path} {entries}\n" for path, entries in self.exports.items() if entries]
        Path("/etc/exports").write_text("".join(lines))
        shell("""exportfs -r 2>/dev/null || true; exportfs -f
            /run/programs/p2pnfs config import --copy >/etc/imported.yml 2>/dev/null""")
        exports = re.search(r"exports:\n( .*\n)+", Path("/etc/imported.yml").read_text())[0]
        exports = re.sub("- path.*", "\\g<0>\n    serve: {metadata: true, private: true}", exports)
        base = Path("/etc/base.yml").read_text()
        Path("/etc/mds.yml").write_text(base.replace("exports:\n", exports.replace("\n  ", "\n")))
        signal_mds("kill -HUP $(cat /run/mds.pid)", "configuration reloaded|cannot reload")

    def apply(self, change):
        for step in change.split(";"):
            getattr(self, step.split()[0])(*step.split()[1:])
        # Nobody reloads after mounting a disk.
        if change.startswith("mount"):
            shell("exportfs -f")
        else:
            self.reload()


def options_for(path):
    """Returns the rows of OPTIONS, without the options whose effects cannot be compared at a path."""
    left_out = set()
    # A call to an export without its file system waits instead of failing.
    if not os.path.ismount("/srv/" + path):
        left_out.add("mountpoint")
    # Without a ticket, the client could not ask the kernel's server about the exports below.
    if any(other.startswith(path + "/") for other in EXPORTS):
        left_out.add("sec=krb5")
    return [[o for o in row.split() if o not in left_out] + ["-"] for row in OPTIONS.strip().splitlines()]


def random_change(choose, client, exports):
    kind = choose.randrange(16)
    if kind < 11:
        network = client.rsplit(".", 2)[0] + ".0.0/16"
        hosts = ["admin", "node1", client + "/31", network, "*.example.org", "@admins", "@all", "*"]
        path = choose.choice(EXPORTS)
        rows = options_for(path)
        entries = [
            f"{host}({','.join(o for o in map(choose.choice, rows) if o != '-') or 'ro'})"
            for host in choose.sample(hosts, choose.choice([0, 1, 1, 1, 2, 2, 3]))]
        return " ".join(["export", path, *entries])
    if kind < 13:
        lines = ["admins (admin.example.org,,)", "admins (node1,,)", "all admins missing", "all (,,)"]
        return "netgroup " + " | ".join(choose.sample(lines, choose.randrange(4)))
    if kind < 15:
        path = choose.choice(MOUNTS + ["b"])
        if path == "b":
            return choose.choice(["delete b", "rename b"]) if os.path.exists("/srv/b") else "fill b"
        if "mountpoint" in exports.get(path, ""):
            return f"export {path}; unmount {path}"
        return f"unmount {path}" if os.path.ismount("/srv/" + path) else f"mount {path}"
    return "restart" if choose.randrange(3) == 0 else "reload"


def server(seed, count):
    listener = socket.create_server(("", CONTROL_PORT))
    machine, choose = Server(), random.Random(seed)
    connection, (client, _) = listener.accept()
    stream = connection.makefile("rw")
    for number in range(len(OPENING) + int(count)):
        stream.readline()
        change = OPENING[number] if number < len(OPENING) else random_change(choose, client, machine.exports)
        machine.apply(change)
        print(change, "with", machine.exports, file=stream, flush=True)
    stream.readline()


class Mount:
    """A mount of /srv, in which each user holds open all that the server lets them open."""

    libc, numbers = ctypes.CDLL(None), itertools.count()

    def __init__(self, server, port, path, own):
        self.point = Path(f"/mnt/{next(self.numbers)}")
        self.point.mkdir()
        options = f"vers=4.2,sec=sys,nosharecache,noac,addr={server},port={port},clientaddr={own}"
        source = f"{server}:{path}".encode()
        assert self.libc.mount(source, bytes(self.point), b"nfs4", 0, options.encode()) == 0, path
        self.held = {}
        for path, user, name in itertools.product(PATHS, USERS, FILES):
            for use, flags in ("read", os.O_RDONLY), ("write", os.O_WRONLY):
                self.hold((path, user, use, name), f"{use}-{name}", flags | os.O_DIRECT)
        for path, user in itertools.product(PATHS, USERS):
            self.hold((path, user, "create", "as"), ".", os.O_RDONLY)

    def hold(self, key, name, flags):
        descriptor = as_user(key[1], os.open, self.point / key[0] / name, flags)
        if descriptor is not None:
            self.held[key] = descriptor

    def allowed(self):
        """Returns what the server does now. O_DIRECT keeps the client from answering itself."""
        actions = {"read": lambda file: os.pread(file, 1, 0), "create": create,
                   "write": lambda file: os.pwrite(file, b"x", 0)}
        results = {key: as_user(key[1], actions[key[2]], file) for key, file in self.held.items()}
        return {key: result for key, result in results.items() if result is not None}

    def close(self):
        for (_, user, _, _), descriptor in self.held.items():
            as_user(user, os.close, descriptor)
        self.libc.umount2(bytes(self.point), 2)  # MNT_DETACH


def as_user(user, action, *arguments):
    """Returns None if the action fails."""
    os.setegid(USERS[user])
    os.seteuid(USERS[user])
    try:
        return action(*arguments)
    except OSError:
        return None
    finally:
        os.seteuid(0)
        os.setegid(0)


def create(folder):
    """Returns the owner of a new object."""
    name = f"new{next(Mount.numbers)}"
    os.mkdir(name, dir_fd=folder)
    status = os.stat(name, dir_fd=folder)
    os.rmdir(name, dir_fd=folder)
    return status.st_uid, status.st_gid


def client(server, own):
    routes = {"kernel": (KERNEL_PORT, "/srv"), "MDS": (2049, "/.direct/srv"), "peer": (2049, "/srv")}
    while (connection := as_user("root", socket.create_connection, (server, CONTROL_PORT))) is None:
        time.sleep(0.2)
    stream, old, common = connection.makefile("rw"), {}, 0
    os.setgroups([])
    for number in itertools.count():
        faulthandler.dump_traceback_later(CHANGE_SECONDS, exit=True)
        print(file=stream, flush=True)
        if not (change := stream.readline().strip()):
            break
        new = {route: Mount(server, *place, own) for route, place in routes.items()}
        for age, mounts in ("old", old), ("new", new):
            found = {route: mount.allowed() for route, mount in mounts.items()}
            for route in set(found) - {"kernel"}:
                wider = found[route].items() - found["kernel"].items()
                common += len(found[route]) - len(wider)
                if wider:
                    print(f"change {number}, {change}: only the {age} mount at the {route} allows",
                          sorted(wider)[:4], flush=True)
        for mount in old.values():
            mount.close()
        old = new
    print("allowed by both:", common)


os.environ["LD_LIBRARY_PATH"] = "/run/swift"
globals()[sys.argv[1]](*sys.argv[2:])
