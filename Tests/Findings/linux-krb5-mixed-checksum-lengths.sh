#!/bin/bash
# Linux 7.2.7 (Debian's user-mode-linux 7.2um1): on an NFS mount with Kerberos, a user cannot read a
# file if the user's encryption type has longer checksums than the one that the machine mounted with.
#
# Expected: the user can read whatever the types are, because each GSS context has its own. They differ
# when, as here, a server's key is changed to a newer type while clients stay mounted.
# Observed: after a mount with aes256-cts-hmac-sha1-96, a user with aes256-cts-hmac-sha384-192 gets EIO.
# Equal types work, and so does the opposite order. The likely cause is that the client sizes all of a
# mount's reply buffers from the first context (gss_update_rslack).
#
# Output, with the lengths of the checksum tokens in the server's replies:
#   machine sha1 (28 bytes), user sha1 (28 bytes)
#     krb5: reads, krb5i: reads, krb5p: reads
#   machine sha1 (28 bytes), user sha384 (40 bytes)
#     krb5: Input/output error, krb5i: Input/output error, krb5p: Input/output error
#   machine sha384 (40 bytes), user sha1 (28 bytes)
#     krb5: reads, krb5i: reads, krb5p: reads
#   machine sha384 (40 bytes), user sha384 (40 bytes)
#     krb5: reads, krb5i: reads, krb5p: reads
#
# The kernel runs as a process, once for each pair of types, with the KDC (MIT Kerberos 1.20.1) and its
# own NFS server inside it. The server uses gssproxy 0.9.1 with Debian's configuration. rpc.svcgssd hides
# the behaviour, because it prefers a SHA-2 type for every context. This needs root, and Debian 12 on
# x86-64 with python3, nfs-common, krb5-kdc, krb5-admin-server and krb5-user. Once Debian unstable has
# dropped the pinned versions, set DEBIAN_MIRROR to a snapshot that has them.
set -euo pipefail

folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
apt=(apt-get -qq -o APT::Sandbox::User=root)
"${apt[@]}" download busybox-static=1:1.35.0-4+deb12u1+b1 nfs-kernel-server=1:2.6.2-4+deb12u1 \
  patchelf=0.14.3-1+b1 gssproxy=0.9.1-1+b1 \
  lib{basicobjects0,collection4,ini-config5,path-utils1,ref-array1}=0.6.2-1
for package in *.deb; do dpkg-deb -x "$package" root; done
rm ./*.deb

# The kernel and its C library come from Debian unstable, through the mirror that apt already uses.
# shellcheck disable=SC2016 # apt expands this.
mirror=${DEBIAN_MIRROR:-$(
  apt-get indextargets --no-release-info --format '$(REPO_URI)' | grep -m 1 '/debian/$')}
mkdir -p apt/lists/partial
echo "deb [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] $mirror sid main" > apt/sid.list
apt+=(-o Acquire::Check-Valid-Until=false -o Acquire::Languages=none -o Dir::State="$folder/apt"
  -o Dir::Cache="$folder/apt" -o Dir::Etc::SourceList="$folder/apt/sid.list" -o Dir::Etc::SourceParts=-)
"${apt[@]}" update --error-on=any
"${apt[@]}" download user-mode-linux=7.2um1 libc6=2.43-7
for package in *.deb; do dpkg-deb -x "$package" kernel; done
libraries=$folder/kernel/usr/lib/x86_64-linux-gnu
root/usr/bin/patchelf --set-interpreter "$libraries/ld-linux-x86-64.so.2" --force-rpath \
  --set-rpath "$libraries" kernel/usr/bin/linux.uml

# The guest's /etc.
mkdir etc
cp -r /etc/{netconfig,protocols,services,request-key.conf,request-key.d} root/etc/gssproxy etc
echo '127.0.0.1 server.example.test localhost' > etc/hosts
printf '%s\n' root:x:0:0::/: alice:x:1000:1000::/: nobody:x:65534:65534::/: > etc/passwd
printf '%s\n' root:x:0: alice:x:1000: nobody:x:65534: > etc/group
printf '%s\n' '[General]' 'Domain = example.test' > etc/idmapd.conf
cat > etc/krb5.conf <<'CONFIGURATION'
[libdefaults]
default_realm = EXAMPLE.TEST
default_ccache_name = /run/tickets/krb5cc_%{uid}
[realms]
EXAMPLE.TEST = {
  kdc = 127.0.0.1
  database_name = /run/database
  key_stash_file = /run/stash
}
CONFIGURATION

cat > client.py <<'PYTHON'
"""Mounts with one encryption type, and then reads a file as a user whose ticket has another."""
import os, re, socket, subprocess, sys

TYPES = {'sha1': 'aes256-cts-hmac-sha1-96', 'sha384': 'aes256-cts-hmac-sha384-192'}
SERVICE = 'nfs/server.example.test'
FLAVORS = 'krb5', 'krb5i', 'krb5p'
first, second = sys.argv[1:]
content = os.urandom(65536)
capture = socket.socket(socket.AF_PACKET, socket.SOCK_DGRAM, socket.htons(0x800))
capture.setblocking(False)

def run(*command, **options):
    subprocess.run(command, check=True, stdout=sys.stderr, **options)

def issue_tickets(name):
    run('kadmin.local', 'ktadd', '-e', TYPES[name] + ':normal', SERVICE)
    run('kadmin.local', 'setstr', SERVICE, 'session_enctypes', TYPES[name])

def token_length():
    """The length of the server's checksum token in the last reply that was captured."""
    lengths = []
    try:
        while packet := capture.recv(256):
            lengths += re.findall(rb'\0{3}\x01\0{7}\x06\0{3}(.)\x04\x04', packet)
    except BlockingIOError: return ord(lengths[-1])

def read(flavor):
    result = subprocess.run(['cat', f'/mnt/{flavor}/file'], user='alice', capture_output=True)
    if result.returncode: return result.stderr.decode().split(':')[-1].strip()
    return 'reads' if result.stdout == content else 'wrong data'

with open('/srv/file', 'wb') as file: file.write(content)
issue_tickets(first)
for flavor in FLAVORS:
    os.mkdir('/mnt/' + flavor)
    run('mount.nfs', '-o', 'vers=4.2,sec=' + flavor, 'server.example.test:/', '/mnt/' + flavor)
machine = token_length()
issue_tickets(second)
run('kinit', 'alice', input=b'secret\n', user='alice')
results = [f'{flavor}: {read(flavor)}' for flavor in FLAVORS]
print(f'machine {first} ({machine} bytes), user {second} ({token_length()} bytes)')
print('  ' + ', '.join(results))
for flavor in FLAVORS: run('umount', '/mnt/' + flavor)
PYTHON

cat > guest <<'GUEST'
export PATH=$PWD/root/usr/sbin:$PWD/root/bin:/usr/sbin:/usr/bin KRB5RCACHETYPE=none
busybox mount -t proc none /proc
busybox mount --bind etc /etc
for directory in /run /srv /mnt /var/lib; do busybox mount -t tmpfs none $directory; done
busybox hostname server.example.test
busybox ip link set lo up
(
  cd kernel/usr/lib/uml/modules/*
  for module in cryptomgr ecb cbc cts hmac aes krb5enc authenc sha1 sha256 sha512 rpcsec_gss_krb5 \
    nfsv4 nfsd; do
    grep "/$module.ko:" modules.dep | tr -s ': ' '\n' | tac
  done | busybox awk '!seen[$0]++' | xargs -n 1 busybox insmod
)
mkdir -p /var/lib/nfs/rpc_pipefs /var/lib/gssproxy
mkdir -m 1777 /run/tickets
touch /var/lib/nfs/etab
busybox mount -t rpc_pipefs none /var/lib/nfs/rpc_pipefs
busybox mount -t nfsd none /proc/fs/nfsd
rm -f /etc/krb5.keytab
kdb5_util create -s -P secret
kadmin.local addprinc -pw secret alice
kadmin.local addprinc -randkey nfs/server.example.test
kadmin.local ktadd nfs/server.example.test
krb5kdc
LD_LIBRARY_PATH=$PWD/root/usr/lib/x86_64-linux-gnu gssproxy -D
rpc.gssd -M -d /run/tickets
rpc.idmapd
nfsdcld
exportfs -i -o sec=krb5:krb5i:krb5p,fsid=0,no_subtree_check '*:/srv'
rpc.mountd -N 3
rpc.nfsd -N 3 2
python3 client.py "$first" "$second" >> seen
GUEST

cat > init <<INIT
#!/bin/sh
cd "$folder"
/bin/sh -e guest
root/bin/busybox sync
root/bin/busybox poweroff -f
INIT
chmod +x init

for first in sha1 sha384; do
  for second in sha1 sha384; do
    TMPDIR=$folder timeout 60 setsid -w kernel/usr/bin/linux.uml mem=256M root=/dev/root \
      rootfstype=hostfs rw init="$folder/init" uml_dir="$folder" con=null con0=null,fd:1 \
      quiet first=$first second=$second < /dev/null >> console 2>&1 || true
  done
done

cat seen || true
diff - seen <<'EXPECTED' || { cat console >&2; exit 1; }
machine sha1 (28 bytes), user sha1 (28 bytes)
  krb5: reads, krb5i: reads, krb5p: reads
machine sha1 (28 bytes), user sha384 (40 bytes)
  krb5: Input/output error, krb5i: Input/output error, krb5p: Input/output error
machine sha384 (40 bytes), user sha1 (28 bytes)
  krb5: reads, krb5i: reads, krb5p: reads
machine sha384 (40 bytes), user sha384 (40 bytes)
  krb5: reads, krb5i: reads, krb5p: reads
EXPECTED
