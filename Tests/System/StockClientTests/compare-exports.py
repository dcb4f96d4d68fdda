"""The guests' part of ExportsComparisonTests. The first argument names one of the functions.

Both servers run in one chroot, where the paths of an exports file can be created. The comments
`#mount`, `#bind` and `#conf` in that file give the server's mounts and its nfs.conf.
"""

import ctypes
import errno
import os
import re
import shlex
import subprocess
import sys
import time
from pathlib import Path

ROOT = "/mnt/root"
KERNEL_PORT = 2052
SYSTEM = "bin dev etc lab lib lib64 proc run sbin sys tmp usr var".split()
# Alice claims to be in group 2000, but according to the server only Bob is.
USERS = {"root": (0, []), "alice": (1000, [2000]), "bob": (1001, [])}
FILES = {"all": (0, 0, 0o644), "root": (0, 0, 0o600), "alice": (1000, 0, 0o600),
         "team": (1, 2000, 0o640)}


def shell(script):
    return subprocess.run(["sh", "-ec", script], check=True, stdout=subprocess.PIPE, text=True).stdout


def enter():
    os.chroot(ROOT)
    os.chdir("/")


def mds(command, reply):
    """Runs a command, and waits until the MDS has logged a text once more."""
    log = Path("/run/lab/mds.log")
    log.touch()
    count, deadline = log.read_text().count(reply), time.monotonic() + 55
    shell(command)
    while log.read_text().count(reply) == count:
        assert time.monotonic() < deadline, log.read_text()[-2000:]
        time.sleep(0.05)


def start(configuration, admin, node, visitor):
    shell(f"""
        mkdir $LD_LIBRARY_PATH
        runtime=$(ldd /run/programs/p2pnfsd | grep -o '/.*/libswiftCore.so' || true)
        [ -z "$runtime" ] || busybox mount -o bind "$(dirname "$runtime")" $LD_LIBRARY_PATH
        mkdir {ROOT}; busybox mount -t tmpfs -o mode=755 none {ROOT}; cd {ROOT}
        mkdir -p etc lab var/lib/nfs/rpc_pipefs; ln -s usr/bin usr/sbin usr/lib usr/lib64 .
        for name in dev proc run sys tmp usr; do mkdir $name; busybox mount -o rbind /$name $name; done
        cd etc; cp /etc/netconfig /etc/protocols .; cp {configuration} base.yml; cp base.yml mds.yml
        printf '%s: files\\n' passwd group hosts netgroup >nsswitch.conf
        printf '%s\\n' root:x:0:0::/: alice:x:1000:1000::/: bob:x:1001:1001::/: >passwd
        ln -s /proc/mounts mtab
        echo team:x:2000:bob >group
        echo 'nodes (node1.example.org,,) (visitor.example.net,,)' >netgroup
        printf '%s\\n' '{admin} admin.example.org admin' '{node} node1.example.org node1' \\
            '{visitor} visitor.example.net' >hosts
        echo 's,10.1.0.0/[0-9.]*,{admin}/31,g; s,10.2.0.0/16,{visitor}/32,g' >ranges.sed""")
    enter()
    shell(f"""
        cd /var/lib/nfs; touch etab rmtab
        busybox mount -t rpc_pipefs none rpc_pipefs; busybox mount -t nfsd none /proc/fs/nfsd
        # rpc.mountd has no need to follow these short-lived clients.
        busybox mount -t tmpfs none /proc/fs/nfsd/clients
        nfsdcld; rpc.nfsd -N 3 --grace-time 10 --port {KERNEL_PORT} 4""")
    mds("""ulimit -n 65536; /run/programs/p2pnfsd --config /etc/mds.yml >>/run/lab/mds.log 2>&1 &
        echo $! >/run/mds.pid""", "ready ")


def export(sample):
    """Creates the tree of an exports file, and prints the paths that clients should try."""
    enter()
    # For 30 seconds after its end, the kernel waits for a daemon that has looked up groups.
    shell("""[ ! -e /run/mountd.pid ] || kill -9 $(cat /run/mountd.pid)
        if grep -qs manage-gids /etc/nfs.conf; then sleep 32; fi""")
    for line in reversed(Path("/proc/mounts").read_text().splitlines()):
        if line.split()[1].split("/")[1] not in ["", *SYSTEM]:
            shell("busybox umount -l " + line.split()[1])
    shell("rm -rf " + " ".join(set(os.listdir("/")) - set(SYSTEM)))

    text = shell(f"sed -f /etc/ranges.sed {sample} | tee /etc/exports")
    mounts, binds, settings = (
        " ".join(re.findall(f"(?m)^#{word} (.*)", text)).split() for word in ("mount", "bind", "conf"))
    Path("/etc/nfs.conf").write_text("\n".join(settings) + "\n")
    top = "".join(re.findall(r"rootdir=(\S+)", text))
    lines = [shlex.split(line, comments=True) for line in text.replace("\\\n", " ").splitlines()]
    root = Path(next((words[0] for words in lines if "fsid=0" in str(words)), top or "/"))
    named = [Path(top + path) for path in [words[0] for words in lines if words] + mounts + binds]
    for path in sorted({above for path in named for above in [path, *path.parents]}):
        path.mkdir(exist_ok=True)
        if str(path) in mounts:
            shell(f"busybox mount -t tmpfs -o mode=755 none {path}")
        if str(path) in binds:
            shell(f"mkdir -p /bound{path}; busybox mount -o bind /bound{path} {path}")
        (path / "files").mkdir()
        (path / "drop").mkdir()
        (path / "drop").chmod(0o777)
        for name, (user, group, mode) in FILES.items():
            file = path / "files" / name
            file.write_text(name)
            file.chmod(mode)
            os.chown(file, user, group)
        if path.is_relative_to(root):
            print(shlex.quote(str("/" / path.relative_to(root))), end=" ")
    shell("""
        exportfs -r; exportfs -f
        rpc.mountd -F -N 3 >/run/lab/mountd.log 2>&1 & echo $! >/run/mountd.pid
        /run/programs/p2pnfs config import --copy >/etc/imported.yml""")


def serve(metadata):
    """Gives the imported exports to the MDS."""
    enter()
    exports = re.search(r"exports:\n( .*\n)+", Path("/etc/imported.yml").read_text())[0]
    exports = re.sub("- path.*", f"\\g<0>\n    serve: {{metadata: {metadata}, private: true}}", exports)
    base = Path("/etc/base.yml").read_text()
    Path("/etc/mds.yml").write_text(base.replace("exports:\n", exports.replace("\n  ", "\n")))
    mds("kill -HUP $(cat /run/mds.pid)", "configuration reloaded")


def attempt(action, *arguments):
    try:
        return action(*arguments)
    except OSError as error:
        return errno.errorcode[error.errno]


def create(file):
    file.write_text("new")
    status = file.stat()
    file.unlink()
    return f"{status.st_uid}:{status.st_gid}"


def probe(server, port, expected, own, *paths):
    """Prints what each user may do in a mount of each path, which `expected` must serve."""
    libc, points = ctypes.CDLL(None), []
    options = f"vers=4.2,sec=sys,addr={server},port={port},clientaddr={own}".encode()
    for path in paths:
        point = Path(f"/mnt/{len(points)}")
        point.mkdir(exist_ok=True)
        is_mounted = libc.mount(f"{server}:{path}".encode(), bytes(point), b"nfs4", 0, options) == 0
        if is_mounted:
            points.append(point)
        # A client without any export gets an empty root from the MDS, and none from the kernel.
        names = is_mounted and attempt(lambda: sorted(set(os.listdir(point)) - {"lab"}))
        if not names and path == "/" or not is_mounted:
            print(path, "refused")
        elif "files" not in names:
            print(path, names)
        else:
            line = re.findall(f".* {point} nfs4 .*", Path("/proc/mounts").read_text())[-1]
            print(path, names, "" if f",addr={expected} " in line else line)
            for name, (user, groups) in USERS.items():
                os.setgroups(groups)
                os.setegid(user)
                os.seteuid(user)
                print(path, name, "reads", *(attempt((point / "files" / f).read_text) for f in FILES),
                      "creates", attempt(create, point / "drop" / own))
                os.seteuid(0)
                os.setegid(0)
    for point in points:
        assert libc.umount(bytes(point)) == 0


# The Swift runtime may be in a directory that the chroot lacks.
os.environ["LD_LIBRARY_PATH"] = "/run/swift"
globals()[sys.argv[1]](*sys.argv[2:])
