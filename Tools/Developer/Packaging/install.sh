#!/bin/sh
# Installs, upgrades or removes the files of the p2pnfs tarball in /usr/local.
set -eu
umask 022
prefix=/usr/local
manifest=share/p2pnfs/MANIFEST

die() { echo "$*" >&2; exit 1; }
systemd_runs() { [ -d /run/systemd/system ]; }

# Removes the files named on standard input, and the directories of p2pnfs that become empty.
remove() {
  (cd $prefix && xargs -r -d '\n' rm -f --)
  for directory in $prefix/share/p2pnfs $prefix/share/doc/p2pnfs \
    $prefix/lib/systemd/system/nfs-server.service.d; do
    [ ! -d "$directory" ] || find "$directory" -type d -empty -delete
  done
}

install_files() {
  cd "$(dirname "$0")"
  [ -f $manifest ] || die "Run the install.sh at the top of the extracted tarball."
  [ ! -e /usr/bin/p2pnfsd ] || die "The p2pnfs package is installed. Upgrade or remove it instead."
  bin/p2pnfsd --version >/dev/null ||
    die "The programs cannot run, so nothing was installed. $(cat REQUIREMENTS)"
  getent passwd p2pnfs >/dev/null ||
    useradd --system --user-group --home-dir /var/cache/p2pnfs --shell /usr/sbin/nologin p2pnfs
  [ ! -f $prefix/$manifest ] || grep -vxFf $manifest $prefix/$manifest | remove
  # The modes do not depend on the umask with which the tarball was extracted.
  tar -cf - --mode=u=rwX,go=rX -T $manifest | tar -xf - --no-same-owner -C $prefix
  mkdir -p /etc/p2pnfs
  if systemd_runs; then
    systemctl daemon-reload
    # A peer on the MDS's host would take port 2049 if it started first.
    systemctl try-restart p2pnfs-mds.service p2pnfs-port.service
    systemctl try-restart p2pnfs-peer.service p2pnfs-adopt.service
  fi
  echo "p2pnfs is installed in $prefix. Continue with $prefix/share/doc/p2pnfs/docs/start/quick-start.md"
  echo "To remove it, run: $prefix/share/p2pnfs/install.sh --uninstall"
}

uninstall_files() {
  [ -f $prefix/$manifest ] || die "p2pnfs is not installed in $prefix."
  $prefix/share/p2pnfs/systemd/before-removal.sh
  remove <$prefix/$manifest
  if systemd_runs; then systemctl daemon-reload; fi
  echo "p2pnfs is removed. /etc/p2pnfs, /var/lib/p2pnfs and /var/cache/p2pnfs were kept."
}

case "$*" in
  '') action=install_files ;;
  --uninstall) action=uninstall_files ;;
  *) die "Usage: install.sh [--uninstall]" ;;
esac
[ "$(id -u)" -eq 0 ] || die "Run this script as root."
$action
