#!/bin/bash
# autofs 5.1.8 (Debian's 5.1.8-2+deb12u2): a plain map entry cannot mount an NFSv4 server that has
# no rpcbind, even with `mount_nfs_default_protocol = 4`.
#
# Expected: with that setting, autofs probes NFSv4 on port 2049, where mount.nfs would find it.
# Observed: it asks only rpcbind (port 111), and the lookup fails with "No such file or directory".
# Port 2049 is probed only if the entry itself asks for version 4.
#
# Output:
#   plain: probed ports 111
#   typed: probed ports 2049
#
# The kernel runs as a process. No server is needed to see where the probes go. This needs Debian 12
# on x86-64.
set -euo pipefail

folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
apt-get -qq download user-mode-linux=6.1um4+b13 busybox-static=1:1.35.0-4+deb12u1+b1 \
  autofs=5.1.8-2+deb12u2 libxml2 libicu72 libnsl2 libtirpc3 libtirpc-common
for package in *.deb; do dpkg-deb -x "$package" root; done
printf '[ autofs ]\nmount_nfs_default_protocol = 4\n' >root/etc/autofs.conf
echo '/mnt file:/etc/auto.map' >root/etc/auto.master
printf '%s\n' 'plain 192.0.2.2:/' 'typed -fstype=nfs4 192.0.2.2:/' >root/etc/auto.map

cat >init <<'GUEST'
#!/bin/sh
export PATH=/usr/bin:/bin
"$FOLDER/root/bin/busybox" mount --bind "$FOLDER/root" /srv && cd /srv
B=$PWD/bin/busybox
$B mount -t proc none /proc
$B mount -t tmpfs none /run
$B mount -t tmpfs none /tmp
for module in autofs4 overlay; do $B insmod "$(find usr/lib/uml -name $module.ko)"; done
for path in etc usr/lib; do $B mount -t overlay none -o "lowerdir=$PWD/$path:/$path" /$path; done
# The server's address is reachable, but on no interface, so that autofs takes it for another host.
$B ip link set lo up
$B ip route add local 192.0.2.0/24 dev lo
for port in 111 2049; do $B nc -ll -p $port -e $B touch /run/port-$port & done
setsid -w usr/sbin/automount /etc/auto.master
for key in plain typed; do
  ls /mnt/$key
  echo "$key: probed ports" $(ls /run | sed -n 's/^port-//p')
  rm -f /run/port-*
done
$B poweroff -f
GUEST
chmod +x init
timeout 240 setsid -w root/usr/bin/linux.uml mem=256M root=/dev/root rootfstype=hostfs rootflags=/ \
  ro quiet con=null con0=null,fd:1 uml_dir="$folder" FOLDER="$folder" init="$folder/init" \
  </dev/null 2>&1 | tr -d '\r' >console || true
if ! { grep -x 'plain: probed ports 111' console && grep -x 'typed: probed ports 2049' console; }
then
  cat console
  exit 1
fi
