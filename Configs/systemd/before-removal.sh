#!/bin/sh
# Stops and disables the services before the programs are removed, unless a mount needs them.
mounts=$("${0%/*}/../../../bin/p2pnfs" mounts) || [ $? -eq 127 ] || exit 1
[ -n "$mounts" ] || mounts=$(grep -s '^127\.80\..*x-p2pnfs.added' /etc/fstab)
[ -n "$mounts" ] || ! grep -qs '^# p2pnfs has moved' /sbin/mount.nfs || mounts='the adopted mounts of the filer'
if [ -n "$mounts" ]; then
  cat >&2 <<END
p2pnfs was not removed, because these mounts depend on it:
$mounts
On a node, first run 'p2pnfs leave', or 'p2pnfs leave --keep-mounts' to go on using the server.
On the server, first unmount its clients, or abandon them with 'systemctl stop p2pnfs-mds'.
END
  exit 1
fi
if lines=$(grep -s '^[^#]*x-p2pnfs.added' /etc/fstab); then
  printf '%s\n' "These lines stay in /etc/fstab, and mount the server without a peer:" "$lines"
fi
if [ -e /etc/p2pnfs/mds.yml ] && grep -qs '^[^#]' /etc/exports /etc/exports.d/*.exports &&
  ! systemctl is-enabled --quiet nfs-server 2>/dev/null; then
  cat >&2 <<END
Warning: p2pnfs had replaced the kernel's NFS server, so this host now has no NFS server.
Check that /etc/exports is still right, and then run: systemctl enable --now nfs-server
END
fi
if [ -d /run/systemd/system ]; then
  systemctl stop p2pnfs-mds.service p2pnfs-peer.service p2pnfs-port.service p2pnfs-watchdog.service
  /usr/sbin/nft delete table inet p2pnfs 2>/dev/null
fi
if command -v systemctl >/dev/null; then
  systemctl disable p2pnfs-mds.service p2pnfs-peer.service p2pnfs-watchdog.service
fi
# firewalld rejects a configuration that names an unknown service.
service=/etc/firewalld/services/p2pnfs.xml
if [ ! -e $service ] && grep -qs '"p2pnfs"' /etc/firewalld/*/*.xml; then
  cp "${0%/*}/../firewalld/p2pnfs.xml" $service
  echo "Kept $service. Delete it once no zone of firewalld has this service."
fi
exit 0
