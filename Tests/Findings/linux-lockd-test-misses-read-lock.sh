#!/bin/bash
# Linux 6.1.176 (Debian's user-mode-linux 6.1um4+b13): the NFSv3 lock manager's TEST overlooks read locks.
#
# Expected: F_GETLK for a write lock reports another host's read lock, as F_SETLK fails with it.
# Observed: over NFSv3 it reports that the range is free, although F_SETLK is refused. Write locks
# are reported, and NFSv4 reports both kinds.
#
# Output:
#   result: 3: read lock unseen, refused; write lock seen, refused
#   result: 4.2: read lock seen, refused; write lock seen, refused
#
# The kernel runs as a process and mounts its own NFS server. A program on the server holds the
# locks. This needs Debian 12 on x86-64, with python3 and nfs-kernel-server.
set -euo pipefail

folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
apt-get -qq download busybox-static=1:1.35.0-4+deb12u1+b1 user-mode-linux=6.1um4+b13
for package in *.deb; do dpkg-deb -x "$package" root; done
grep -hE '/(nfsd|nfsv3|nfsv4).ko:' root/usr/lib/uml/modules/*/modules.dep | tr -d : | tr ' ' '\n' | tac |
  awk '!seen[$0]++' > modules

cat > probe.py <<'PROBE'
import fcntl, struct, sys
results = []
for name, kind in ('read', fcntl.LOCK_SH), ('write', fcntl.LOCK_EX):
    local = open(f'/srv/{name}{sys.argv[1]}', 'w+')
    fcntl.lockf(local, kind)
    remote = open(f'/mnt/{sys.argv[1]}/{name}{sys.argv[1]}', 'r+')
    wanted = struct.pack('hhqqq', fcntl.F_WRLCK, 0, 0, 0, 0)
    found = struct.unpack('hhqqq', fcntl.fcntl(remote, fcntl.F_GETLK, wanted))[0]
    try: taken = fcntl.fcntl(remote, fcntl.F_SETLK, wanted) and 'granted'
    except (BlockingIOError, PermissionError): taken = 'refused'
    results.append(f"{name} lock {'unseen' if found == fcntl.F_UNLCK else 'seen'}, {taken}")
print(f'result: {sys.argv[1]}:', '; '.join(results))
PROBE
cat > init <<'GUEST'
#!/bin/sh
export PATH=/usr/bin:/bin:/usr/sbin:/sbin
B=$FOLDER/root/bin/busybox
$B mount -t proc none /proc
for directory in /run /srv /mnt /var/lib/nfs; do $B mount -t tmpfs none $directory; done
while read -r module; do $B insmod "$FOLDER"/root/usr/lib/uml/modules/*/"$module"; done \
  < "$FOLDER/modules"
$B ip link set lo up
$B mount -t nfsd none /proc/fs/nfsd
echo 0 > /proc/sys/fs/leases-enable
touch /var/lib/nfs/etab
mkdir /var/lib/nfs/sm /var/lib/nfs/sm.bak /run/rpcbind /mnt/3 /mnt/4.2
rpcbind; rpc.statd --no-notify; rpc.mountd; rpc.nfsd --grace-time 10 8
exportfs -i -o rw,no_subtree_check,no_root_squash,fsid=0 127.0.0.1:/srv
mount.nfs 127.0.0.1:/ /mnt/4.2 -n -o vers=4.2,actimeo=0
mount.nfs 127.0.0.1:/srv /mnt/3 -n -o vers=3,actimeo=0
for version in 3 4.2; do python3 "$FOLDER/probe.py" $version; done
$B poweroff -f
GUEST
chmod +x init
timeout 120 setsid -w root/usr/bin/linux.uml mem=128M root=/dev/root rootfstype=hostfs rootflags=/ \
  ro quiet con=null con0=null,fd:1 uml_dir="$folder" FOLDER="$folder" init="$folder/init" \
  </dev/null 2>&1 | tr -d '\r' > console || true
grep result: console || cat console
grep -q ' 3: read lock unseen, refused; write lock seen, refused$' console
grep -q '4.2: read lock seen, refused; write lock seen, refused$' console
