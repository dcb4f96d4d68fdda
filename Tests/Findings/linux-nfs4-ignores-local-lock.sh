#!/bin/bash
# Linux 6.1.176 (Debian's user-mode-linux 6.1um4+b13): an NFSv4 mount accepts the options `nolock`
# and `local_lock=all`, and then ignores them.
#
# Expected: locks stay on the client, or the mount fails because nfs(5) lists the options for
# versions 2 and 3 only.
# Observed: the mount succeeds, shows local_lock=none, and sends its locks to the server. A program
# that re-exports such a mount therefore cannot use the options to keep a failed host's locks off
# the server.
#
# Output:
#   nolock: local_lock=none, locked at the server
#   local_lock=all: local_lock=none, locked at the server
#
# The kernel runs as a process and mounts its own NFS server. This needs Debian 12 on x86-64.
set -euo pipefail

folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
apt-get -qq download user-mode-linux=6.1um4+b13 busybox-static=1:1.35.0-4+deb12u1+b1
for package in *.deb; do dpkg-deb -x "$package" root; done
grep -hE '/(nfsd|nfsv4).ko:' root/usr/lib/uml/modules/*/modules.dep | tr -d : | tr ' ' '\n' | tac |
  awk '!seen[$0]++' > modules

cat > init <<'GUEST'
#!/bin/sh
export PATH=/usr/bin:/bin
B=$FOLDER/root/bin/busybox
$B mount -t proc none /proc
$B mount -t tmpfs none /srv
while read -r module; do $B insmod "$FOLDER"/root/usr/lib/uml/modules/*/"$module"; done \
  < "$FOLDER/modules"
$B ip link set lo up
echo 0 > /proc/sys/fs/leases-enable
$B mount -t nfsd none /proc/fs/nfsd
cd /proc/fs/nfsd
echo 10 > nfsv4gracetime; echo -3 > versions; echo tcp 2049 > portlist; echo 4 > threads
# These entries replace rpc.mountd.
cd /proc/net/rpc; end=$(($(date +%s) + 86400))
echo nfsd 127.0.0.1 $end all > auth.unix.ip/channel
echo all /srv $end 9216 65534 65534 0 > nfsd.export/channel
printf '%s\n' 'all 1 \x00000000 '$end' /srv' > nfsd.fh/channel
for option in nolock local_lock=all; do
  $B mount -i -t nfs4 -o vers=4.2,addr=127.0.0.1,clientaddr=127.0.0.1,$option 127.0.0.1:/ /mnt
  # The client's own lock is listed as FLOCK, and the server's as POSIX.
  flock /mnt/file grep -q POSIX /proc/locks && place=server || place=client
  echo "$option: $(grep -o 'local_lock=[a-z]*' /proc/mounts), locked at the $place"
  $B umount /mnt
done
$B poweroff -f
GUEST
chmod +x init
timeout 120 setsid -w root/usr/bin/linux.uml mem=128M root=/dev/root rootfstype=hostfs rootflags=/ \
  ro quiet con=null con0=null,fd:1 uml_dir="$folder" FOLDER="$folder" init="$folder/init" \
  </dev/null 2>&1 | tr -d '\r' > console || true
grep 'locked at' console || cat console
[ "$(grep -c 'local_lock=none, locked at the server' console)" = 2 ]
