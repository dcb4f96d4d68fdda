#!/bin/bash
# nfs-utils 2.6.2 (Debian's 1:2.6.2-4+deb12u1): re-exporting an NFS mount that is listed in
# /etc/fstab gives nfs-server.service an ordering cycle.
#
# Expected: the server starts after the mount that it exports, as for a local file system.
# Observed: nfs-server-generator orders the server after every exported mount, and also before every
# NFS entry of /etc/fstab, whichever host it names. A mount unit instead of the entry avoids that.
#
# Output:
#   RequiresMountsFor=/srv/data
#   Before=srv-data.mount
#
# Only the generator runs, with an /etc of its own. This needs Debian 12 and user namespaces.
set -euo pipefail

folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
apt-get -qq download nfs-{common,kernel-server}=1:2.6.2-4+deb12u1
for package in *.deb; do dpkg-deb -x "$package" root; done
mkdir etc
echo 'filer.example.org:/data /srv/data nfs4 defaults 0 0' >etc/fstab
echo '/srv/data 192.0.2.0/24(ro,fsid=101,no_subtree_check)' >etc/exports
unshare --map-root-user --mount sh -c \
  'mount --bind etc /etc && root/lib/systemd/system-generators/nfs-server-generator /etc - -'

tr -d ' ' <etc/nfs-server.service.d/order-with-mounts.conf >order
grep -x RequiresMountsFor=/srv/data order
grep -x Before=srv-data.mount order
