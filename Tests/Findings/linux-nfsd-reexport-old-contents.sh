#!/bin/bash
# Linux 7.2.7 (Debian's user-mode-linux 7.2um1): an NFS server that re-exports a mount of a Linux
# 7.2 filer sends old contents to a client that has never read the file.
#
# Expected: the new contents, because the writer has closed the file.
# Observed: the old ones, from the re-exporting server's page cache, if the filer has hidden the
# change (see linux-nfsd-delegated-overwrite-hidden.sh). It does so for good if the writer is not the
# owner or has punched a hole. While another client has the file open, it also hides the owner's
# overwrite, because no further open reaches the filer.
#
# Output, with the version of the re-exported mount:
#   result: 3 stranger: filer new, new client old
#   result: 3 punch: filer 00d, new client old
#   result: 4.1 stranger: filer new, new client old
#   result: 4.1 punch: filer 00d, new client old
#   result: 4.1 open: filer new, new client old
#   result: 4.1 owner: filer new, new client new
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
trials='3/stranger 3/punch 4.1/stranger 4.1/punch 4.1/open 4.1/owner'
nfs 4.1 / /mnt/4.1
# A recall of a read delegation would keep the filer from granting the writer a delegation.
echo 0 > /proc/sys/fs/leases-enable
for trial in $trials; do
  version=${trial%/*}; kind=${trial#*/}; file=$kind$version
  printf old > /srv/$file
  chmod 666 /srv/$file
  [ $kind = stranger ] || chown 1000 /srv/$file
  cat /mnt/4.1/$version/$file > /dev/null
done
exec 7< /mnt/4.1/4.1/open4.1
echo 1 > /proc/sys/fs/leases-enable
sleep 8
for trial in $trials; do
  version=${trial%/*}; kind=${trial#*/}; file=$kind$version
  if [ $kind = punch ]; then
    # 285 is fallocate(2).
    user perl -e 'sysopen F, shift, 1 or die; syscall(285, fileno F, 3, 0, 2) == 0 or die' /mnt/4.2/$file
  else
    printf new | user dd of=/mnt/4.2/$file conv=notrunc,nocreat,fsync status=none
  fi
  sleep 2
  seen=$(tr '\0' 0 < /mnt/4.2/$version/$file)
  # A local read recalls the delegation. That does not help if the ctime stays.
  actual=$(tr '\0' 0 < /srv/$file)
  [ $kind = open ] || seen=$(tr '\0' 0 < /mnt/4.2/$version/$file)
  echo "result: $version $kind: filer $actual, new client $seen"
done
$B poweroff -f
GUEST
chmod +x init
timeout 120 setsid -w root/usr/bin/linux.uml mem=128M root=/dev/root rootfstype=hostfs rootflags=/ \
  ro quiet con=null con0=null,fd:1 uml_dir="$folder" FOLDER="$folder" init="$folder/init" \
  </dev/null 2>&1 | tr -d '\r' > console || true
grep result: console || cat console
[ "$(grep -cE 'filer (new|00d), new client old$' console)" = 5 ]
grep -q 'owner: filer new, new client new$' console
