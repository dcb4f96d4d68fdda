#!/bin/bash
# Linux 7.2.7 (Debian's user-mode-linux 7.2um1): the NFS server hides an overwrite from other NFSv4
# clients' GETATTRs while the writer holds a write delegation with delegated timestamps.
#
# Expected: after write, fsync and close, another client with actimeo=0 sees a new ctime, because the
# server asks the writer with CB_GETATTR (RFC 9754, section 5).
# Observed: if the size is the same, stat(2) shows the old ctime until an open recalls the delegation.
# After a hole is punched on ext4, or if the writer does not own the file, the ctime does not move
# even then.
# An NFSv4.1 writer's delegation has no timestamps, and its overwrite is seen at once.
#
# Output:
#   result: 4.2 overwrite: delegations 1, ctime same, read new, ctime moved
#   result: 4.2 append: delegations 1, ctime moved, read oldnew, ctime moved
#   result: 4.1 overwrite: delegations 1, ctime moved, read new, ctime moved
#   result: 4.2 punch: delegations 1, ctime same, read 00d, ctime same
#   result: 4.2 stranger: delegations 1, ctime same, read new, ctime same
#
# The kernel runs as a process and mounts its own NFS server. This needs Debian 12 on x86-64,
# with e2fsprogs.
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
grep -hE '/(loop|nfsd|nfsv4).ko:' root/usr/lib/uml/modules/*/modules.dep | tr -d : | tr ' ' '\n' | tac |
  awk '!seen[$0]++' > modules

cat > init <<'GUEST'
#!/bin/sh
export PATH=/usr/bin:/bin
B=$FOLDER/root/bin/busybox
$B mount -t proc none /proc
$B mount -t tmpfs none /run
while read -r module; do $B insmod "$FOLDER"/root/usr/lib/uml/modules/*/"$module"; done \
  < "$FOLDER/modules"
/sbin/mkfs.ext4 -q -I 256 /run/disk 16M
$B mount -t ext4 -o loop /run/disk /srv
$B ip link set lo up
$B mount -t nfsd none /proc/fs/nfsd
cd /proc/fs/nfsd
echo 10 > nfsv4gracetime; echo -3 > versions; echo tcp 2049 > portlist; echo 4 > threads
# These entries replace rpc.mountd.
cd /proc/net/rpc; end=$(($(date +%s) + 86400))
echo nfsd 127.0.0.1 $end all > auth.unix.ip/channel
echo all /srv $end 9216 65534 65534 0 > nfsd.export/channel
printf '%s\n' 'all 1 \x00000000 '$end' /srv' > nfsd.fh/channel
# Each minor version is a client of its own.
$B mount -t tmpfs none /mnt
for v in 4.1 4.2; do
  mkdir /mnt/$v
  $B mount -i -t nfs4 -o vers=$v,addr=127.0.0.1,clientaddr=127.0.0.1,actimeo=0 127.0.0.1:/ /mnt/$v
done
# This waits for the end of the grace period.
touch /mnt/4.2/first
ctime() { [ "$(stat -c %z $seen)" = "$before" ] && echo ctime same || echo ctime moved; }
# trial WRITER READER NAME OFFSET
trial() {
  file=$3$1; seen=/mnt/$2/$file
  printf old > /srv/$file
  chmod 666 /srv/$file
  before=$(stat -c %z $seen)
  sleep 1
  if [ $3 = punch ]; then
    # fallocate(1) opens with O_RDWR, which does not show this. 285 is fallocate(2).
    perl -e 'sysopen F, shift, 1 or die; syscall(285, fileno F, 3, 0, 2) == 0 or die' /mnt/$1/$file
  elif [ $3 = stranger ]; then
    printf new | setpriv --reuid 1000 dd of=/mnt/$1/$file conv=notrunc,nocreat,fsync status=none
  else
    printf new | dd of=/mnt/$1/$file bs=3 seek=$4 conv=notrunc,nocreat,fsync status=none
  fi
  sleep 3
  held=$(grep -c "DELEG.*WRITE.*:$(stat -c %i /srv/$file) " /proc/locks)
  echo "result: $1 $3: delegations $held, $(ctime), read $(tr '\0' 0 < $seen), $(ctime)"
}
trial 4.2 4.1 overwrite 0
trial 4.2 4.1 append 1
trial 4.1 4.2 overwrite 0
trial 4.2 4.1 punch
trial 4.2 4.1 stranger
$B poweroff -f
GUEST
chmod +x init
timeout 120 setsid -w root/usr/bin/linux.uml mem=128M root=/dev/root rootfstype=hostfs rootflags=/ \
  ro quiet con=null con0=null,fd:1 uml_dir="$folder" FOLDER="$folder" init="$folder/init" \
  </dev/null 2>&1 | tr -d '\r' > console || true
grep result: console || cat console
grep -q '4.2 overwrite: delegations 1, ctime same, read new, ctime moved$' console
[ "$(grep -c 'delegations 1, ctime moved' console)" = 2 ]
grep -q 'punch: delegations 1, ctime same, read 00d, ctime same$' console
grep -q 'stranger: delegations 1, ctime same, read new, ctime same$' console
