#!/bin/bash
# Linux 7.2.7 (Debian's user-mode-linux 7.2um1): a program with mode 0711 does not start through an
# NFS server that re-exports an NFSv4 mount.
#
# Expected: it starts, as it does on that mount itself (RFC 8881, section 18.22.4).
# Observed: "Permission denied", even with sec=sys. It starts if the re-exported mount is NFSv3.
#
# Output, with the version of the re-exported mount:
#   result: 3: direct runs, re-exported runs
#   result: 4.1: direct runs, re-exported Permission denied
#
# The kernel runs as a process and mounts its own NFS server. This needs Debian 12 on x86-64,
# with e2fsprogs and nfs-kernel-server.
set -euo pipefail

folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
apt-get -qq download busybox-static=1:1.35.0-4+deb12u1+b1 patchelf
# shellcheck disable=SC2016 # apt expands this.
mirror=$(apt-get indextargets --no-release-info --format '$(REPO_URI)' | grep -m 1 '/debian/$')
echo "deb [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] $mirror sid main" > sources.list
mkdir -p lists/partial
apt=(apt-get -qq -o Acquire::Check-Valid-Until=false -o APT::Sandbox::User=root
  -o Dir::State="$folder" -o Dir::State::status=/dev/null -o Dir::Cache="$folder"
  -o Dir::Etc::SourceList="$folder/sources.list" -o Dir::Etc::SourceParts=-)
"${apt[@]}" update
"${apt[@]}" download user-mode-linux=7.2um1 libc6=2.43-7
for package in *.deb; do dpkg-deb -x "$package" root; done
libraries=$folder/root/usr/lib/x86_64-linux-gnu
root/usr/bin/patchelf --set-interpreter "$libraries/ld-linux-x86-64.so.2" --force-rpath \
  --set-rpath "$libraries" root/usr/bin/linux.uml
grep -hE '/(loop|nfsd|nfsv3|nfsv4).ko:' root/usr/lib/uml/modules/*/modules.dep | tr -d : | tr ' ' '\n' | tac |
  awk '!seen[$0]++' > modules

cat > init <<'GUEST'
#!/bin/sh
export PATH=/usr/bin:/bin:/usr/sbin:/sbin
B=$FOLDER/root/bin/busybox
$B mount -t proc none /proc
$B mount -t tmpfs none /run
while read -r module; do $B insmod "$FOLDER"/root/usr/lib/uml/modules/*/"$module"; done \
  < "$FOLDER/modules"
mkfs.ext4 -q -I 256 /run/disk 16M
$B mount -t ext4 -o loop /run/disk /srv
chmod 777 /srv
$B ip link set lo up
$B mount -t nfsd none /proc/fs/nfsd
$B mount -t tmpfs none /mnt
$B mount -t tmpfs none /var/lib/nfs
touch /var/lib/nfs/etab
rpcbind; rpc.mountd; rpc.nfsd --grace-time 10 8
# share DIRECTORY FSID
share() { exportfs -i -o rw,no_subtree_check,crossmnt,fsid=$2 127.0.0.1:$1; }
# nfs VERSION PATH DIRECTORY
nfs() { mkdir -p $3; mount.nfs 127.0.0.1:$2 $3 -n -o vers=$1,nolock,actimeo=0; }
share /srv 0
nfs 4.2 / /mnt/4.2
# This waits for the end of the grace period.
touch /mnt/4.2/first
# The server exports its own mounts of /srv again. Each version of NFS is a client of its own.
nfs 3 /srv /srv/3; share /srv/3 3
nfs 4.1 / /srv/4.1; share /srv/4.1 4
user() { setpriv --reuid 1000 --regid 1000 --clear-groups "$@"; }
install -m 711 /bin/dash /srv/sh
start() { user $1/sh -c 'echo runs' 2>&1 | sed 's/.*: //'; }
for version in 3 4.1; do
  echo "result: $version: direct $(start /srv/$version), re-exported $(start /mnt/4.2/$version)"
done
$B poweroff -f
GUEST
chmod +x init
timeout 120 setsid -w root/usr/bin/linux.uml mem=128M root=/dev/root rootfstype=hostfs rootflags=/ \
  ro quiet con=null con0=null,fd:1 uml_dir="$folder" FOLDER="$folder" init="$folder/init" \
  </dev/null 2>&1 | tr -d '\r' > console || true
grep result: console || cat console
grep -q '3: direct runs, re-exported runs$' console
grep -q '4.1: direct runs, re-exported Permission denied$' console
