#!/bin/bash
# Linux 6.1.176 (Debian's user-mode-linux 6.1um4+b13): an NFSv4.2 client can read an open file that
# has been removed on the server, but can get its status only once.
#
# Expected: statx(2) with AT_EMPTY_PATH equals fstat(2), and works for as long as the file is open.
# Observed: once the client has learned that the link count is 0, that call fails with ESTALE. The
# fstat system call itself and read(2) still work.
#
# Output:
#   result: statx 0, statx Stale file handle, fstat 0, read data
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
$B mount -i -t nfs4 -o vers=4.2,addr=127.0.0.1,clientaddr=127.0.0.1,actimeo=0 127.0.0.1:/ /mnt
echo data > /srv/file
exec < /mnt/file
rm /srv/file
links() { stat -c %h - 2>&1 | sed 's/.*: //'; }
fstat() { perl -e '$b = "x" x 144; print syscall(5, 0, $b) ? $! : unpack("x16 Q", $b)'; }
echo "result: statx $(links), statx $(links), fstat $(fstat), read $(read -r line; echo "$line")"
$B poweroff -f
GUEST
chmod +x init
timeout 120 setsid -w root/usr/bin/linux.uml mem=128M root=/dev/root rootfstype=hostfs rootflags=/ \
  ro quiet con=null con0=null,fd:1 uml_dir="$folder" FOLDER="$folder" init="$folder/init" \
  </dev/null 2>&1 | tr -d '\r' > console || true
grep result: console || cat console
grep -q 'result: statx 0, statx Stale file handle, fstat 0, read data' console
