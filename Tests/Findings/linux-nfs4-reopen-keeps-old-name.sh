#!/bin/bash
# Linux 6.12.113 (Debian's user-mode-linux 6.12um1+b22): an NFSv4.2 client keeps the old name of a file
# that was renamed on the server, if it then opens the file again through /proc/self/fd.
#
# Expected: with actimeo=0, stat(2) of the old name fails once the client has seen the directory
# change. Linux 6.1 behaves that way.
# Observed: it succeeds for the file that was opened again. The server grants no delegations.
# With delegations, an ordinary open just after the rename has the same effect.
#
# Output:
#   result: listed held.new reopened.new, found reopened
#   result: listed opened.new and found opened
#   result: after touch, found nothing
#
# The kernel runs as a process and mounts its own NFS server. This needs Debian 12 on x86-64.
set -euo pipefail

folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
apt-get -qq download busybox-static=1:1.35.0-4+deb12u1+b1 patchelf
# shellcheck disable=SC2016 # apt expands this.
mirror=$(apt-get indextargets --no-release-info --format '$(REPO_URI)' | grep -m 1 '/debian/$')
echo "deb [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] $mirror trixie main" > sources.list
mkdir -p lists/partial
apt=(apt-get -qq -o Acquire::Check-Valid-Until=false -o APT::Sandbox::User=root
  -o Dir::State="$folder" -o Dir::State::status=/dev/null -o Dir::Cache="$folder"
  -o Dir::Etc::SourceList="$folder/sources.list" -o Dir::Etc::SourceParts=-)
"${apt[@]}" update
"${apt[@]}" download user-mode-linux=6.12um1+b22 libc6
for package in *.deb; do dpkg-deb -x "$package" root; done
libraries=$folder/root/usr/lib/x86_64-linux-gnu
root/usr/bin/patchelf --set-interpreter "$libraries/ld-linux-x86-64.so.2" --force-rpath \
  --set-rpath "$libraries" root/usr/bin/linux.uml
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
touch /srv/held /srv/reopened
cd /mnt
exec 3< held 4< reopened
sleep 1
for name in held reopened; do mv /srv/$name /srv/$name.new; done
listed=$(echo *)
cat /proc/self/fd/4
sleep 5
echo "result: listed $listed, found" $(stat -c %n held reopened 2>/dev/null)
cd /; exec 3<&- 4<&-; $B umount /mnt
echo 1 > /proc/sys/fs/leases-enable
touch /srv/opened
$B mount -i -t nfs4 -o vers=4.2,addr=127.0.0.1,clientaddr=127.0.0.1,actimeo=3 127.0.0.1:/ /mnt
cd /mnt; sleep 4; stat opened > /dev/null
mv /srv/opened /srv/opened.new
cat opened
sleep 10
echo "result: listed" opened* "and found" $(stat -c %n opened 2>/dev/null)
touch /srv/opened.new /srv; sleep 5
echo "result: after touch, found" $(stat -c %n opened 2>/dev/null || echo nothing)
$B poweroff -f
GUEST
chmod +x init
timeout 120 setsid -w root/usr/bin/linux.uml mem=128M root=/dev/root rootfstype=hostfs rootflags=/ \
  ro quiet con=null con0=null,fd:1 uml_dir="$folder" FOLDER="$folder" init="$folder/init" \
  </dev/null 2>&1 | tr -d '\r' > console || true
grep result: console || cat console
grep -q 'result: listed held.new reopened.new, found reopened$' console
grep -q 'result: listed opened.new and found opened$' console
