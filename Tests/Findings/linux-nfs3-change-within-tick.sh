#!/bin/bash
# Linux 7.2.7 (Debian's user-mode-linux 7.2um1): an NFSv3 client misses the second of two changes
# within one tick of the server's clock. Here the file system counts whole seconds.
#
# Expected: with actimeo=0, a new open or listing shows the change.
# Observed: the client keeps what it read between the two changes, because NFSv3 shows a change only
# in the timestamps and the size. NFSv4 has a change attribute, and its client sees the change.
#
# Output:
#   result: 3: file old, names a
#   result: 4.2: file new, names a b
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
mkfs.ext4 -q -I 128 /run/disk 16M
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
nfs 3 /srv /mnt/3
echo 0 > /proc/sys/fs/leases-enable
for version in 3 4.2; do
  # Start just after a tick.
  second=$(date +%s); while [ $(date +%s) = $second ]; do :; done; sleep 0.05
  cd /srv; mkdir $version; printf old > $version/a
  cd /mnt/$version/$version; ls > /dev/null; cat a > /dev/null
  printf new 1<> /srv/$version/a; touch /srv/$version/b
  sleep 3
  echo "result: $version: file $(cat a), names" $(ls)
done
$B poweroff -f
GUEST
chmod +x init
timeout 120 setsid -w root/usr/bin/linux.uml mem=128M root=/dev/root rootfstype=hostfs rootflags=/ \
  ro quiet con=null con0=null,fd:1 uml_dir="$folder" FOLDER="$folder" init="$folder/init" \
  </dev/null 2>&1 | tr -d '\r' > console || true
grep result: console || cat console
grep -q '3: file old, names a$' console
grep -q '4.2: file new, names a b$' console
