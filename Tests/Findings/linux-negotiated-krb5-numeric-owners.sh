#!/bin/bash
# Linux 6.1.176 (Debian's user-mode-linux 6.1um4+b13): an NFSv4 mount that has negotiated Kerberos at
# the server's root sends owners as numbers, unlike a mount with the same flavor in `sec=`.
#
# Expected: both mounts send name@domain. The kernel's documentation of nfs.nfs4_disable_idmapping
# says that numbers are used with sec=sys.
# Observed: without `sec=`, the first SETATTR has a number, although /proc/mounts shows Kerberos. The
# kernel's server replies NFS4ERR_BADOWNER, and only then does the client change to names. A server
# that accepted the number would set the wrong group wherever its IDs differ from the client's.
#
# Output:
#   vers=4.2,sec=krb5i: has sec=krb5i, sends staff@example.test
#   vers=4.2: has sec=krb5i, sends 2000 then staff@example.test
#
# The kernel runs as a process, with the KDC and its own NFS server inside it. The export has krb5i so
# that the calls can be read. This needs root, and Debian 12 on x86-64 with python3, nfs-common,
# krb5-kdc, krb5-admin-server and krb5-user.
set -euo pipefail

folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
apt-get -qq download user-mode-linux=6.1um4+b13 busybox-static=1:1.35.0-4+deb12u1+b1 \
  nfs-kernel-server=1:2.6.2-4+deb12u1
for package in *.deb; do dpkg-deb -x "$package" root; done

# The guest's /etc.
mkdir etc
cp -r /etc/{netconfig,protocols,services,request-key.conf,request-key.d} etc
echo '127.0.0.1 server.example.test localhost' > etc/hosts
printf '%s\n' root:x:0:0::/: nobody:x:65534:65534::/: > etc/passwd
printf '%s\n' root:x:0: staff:x:2000: nobody:x:65534: > etc/group
printf '%s\n' '[General]' 'Domain = example.test' > etc/idmapd.conf
cat > etc/krb5.conf <<'CONFIGURATION'
[libdefaults]
default_realm = EXAMPLE.TEST
[realms]
EXAMPLE.TEST = {
  kdc = 127.0.0.1
  database_name = /run/database
  key_stash_file = /run/stash
}
CONFIGURATION

cat > client.py <<'PYTHON'
"""Changes the group of a directory on each mount, and prints the forms of it that the client sent."""
import os, re, socket, subprocess

for options in 'vers=4.2,sec=krb5i', 'vers=4.2':
    subprocess.check_call(['mount.nfs', '-o', options, 'server.example.test:/', '/mnt'])
    flavor = re.search(r' /mnt nfs4 .*(sec=\w+)', open('/proc/mounts').read())[1]
    directory = '/mnt/' + options
    os.mkdir(directory)
    sent = []
    with socket.socket(socket.AF_PACKET, socket.SOCK_DGRAM, socket.htons(0x800)) as capture:
        capture.setblocking(False)
        os.chown(directory, -1, 2000)
        try:
            while packet := capture.recv(65536):
                if int.from_bytes(packet[22:24], 'big') == 2049:
                    sent += re.findall(rb'\0\0\0[\x04\x12](2000|staff@example\.test)', packet)
        except BlockingIOError: pass
    print(f"{options}: has {flavor}, sends {b' then '.join(dict.fromkeys(sent)).decode()}")
    subprocess.check_call(['umount', '/mnt'])
PYTHON

cat > guest <<'GUEST'
export PATH=$PWD/root/usr/sbin:$PWD/root/bin:/usr/sbin:/usr/bin KRB5RCACHETYPE=none
busybox mount -t proc none /proc
busybox mount --bind etc /etc
for directory in /run /srv /var/lib/nfs; do busybox mount -t tmpfs none $directory; done
busybox hostname server.example.test
busybox ip link set lo up
for module in ecb cbc cts hmac aes_generic sha1_generic netfs fscache sunrpc grace lockd nfs \
  dns_resolver nfsv4 oid_registry auth_rpcgss rpcsec_gss_krb5 nfs_acl nfsd; do
  find root/usr/lib/uml/modules -name $module.ko -exec busybox insmod {} \;
done
mkdir /var/lib/nfs/rpc_pipefs
touch /var/lib/nfs/etab
busybox mount -t rpc_pipefs none /var/lib/nfs/rpc_pipefs
busybox mount -t nfsd none /proc/fs/nfsd
kdb5_util create -s -P secret
kadmin.local addprinc -randkey nfs/server.example.test
kadmin.local ktadd nfs/server.example.test
krb5kdc
rpc.svcgssd
rpc.gssd -M
rpc.idmapd
nfsdcld
exportfs -i -o sec=krb5i,rw,fsid=0,no_subtree_check,all_squash,anongid=2000 '*:/srv'
rpc.mountd -N 3
rpc.nfsd -N 3 2
python3 client.py > seen
GUEST

cat > init <<INIT
#!/bin/sh
cd "$folder"
/bin/sh -e guest
root/bin/busybox sync
root/bin/busybox poweroff -f
INIT
chmod +x init

TMPDIR=$folder timeout 120 setsid -w root/usr/bin/linux.uml mem=256M root=/dev/root \
  rootfstype=hostfs rootflags=/ rw init="$folder/init" uml_dir="$folder" con=null con0=null,fd:1 \
  quiet < /dev/null > console 2>&1 || true

cat seen || true
diff - seen <<'EXPECTED' || { cat console >&2; exit 1; }
vers=4.2,sec=krb5i: has sec=krb5i, sends staff@example.test
vers=4.2: has sec=krb5i, sends 2000 then staff@example.test
EXPECTED
