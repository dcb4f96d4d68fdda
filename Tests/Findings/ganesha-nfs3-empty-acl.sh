#!/bin/bash
# nfs-ganesha 4.3 (Debian 12) with its VFS back end: NFSv3's GETACL succeeds with an empty list for
# a file that has an ACL.
#
# Expected: with Enable_NFSACL, the file's five entries, or NFS3ERR_NOTSUPP.
# Observed: the status is 0 and the list is empty, which a client reads as "only the mode applies".
# A copy that preserves ACLs would silently lose this one.
#
# Output:
#   5 entries at the server; GETACL: status 0, 0 entries
#
# This needs root on Debian 12, with python3, iproute2, and a temporary folder on ext4 or XFS.
set -euo pipefail

folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
apt-get -qq download nfs-ganesha=4.3-2 nfs-ganesha-vfs=4.3-2 libntirpc4.3=4.3-2 libwbclient0 \
  libnfsidmap1 libdbus-1-3 liburcu8 rpcbind libtirpc3 libwrap0 2>/dev/null
for package in *.deb; do dpkg-deb -x "$package" root; done
mkdir export
touch export/file
cat > conf <<CONF
NFS_CORE_PARAM { Protocols = 3; MNT_Port = 635; Enable_RQUOTA = false; Enable_NLM = false;
  Enable_NFSACL = true; Plugins_Dir = $folder/root/usr/lib/x86_64-linux-gnu/ganesha; }
NFSV4 { Graceless = true; RecoveryRoot = $folder; }
EXPORT { Export_Id = 1; Path = $folder/export; Pseudo = /export; Access_Type = RW; Squash = none;
  Protocols = 3; FSAL { Name = VFS; } }
CONF

cat > client.py <<'PYTHON'
import os, socket, struct

def words(*values): return struct.pack(f">{len(values)}I", *values)
def opaque(data): return words(len(data)) + data + bytes(-len(data) % 4)

def call(program, version, procedure, arguments=b""):
    """Returns the words of the reply, from its accept_stat on."""
    with socket.create_connection(("127.0.0.1", 635 if program == 100005 else 2049)) as connection:
        message = words(1, 0, 2, program, version, procedure, 1, 20, *[0] * 7) + arguments
        connection.sendall(words(1 << 31 | len(message)) + message)
        stream = connection.makefile("rb")
        reply = stream.read(int.from_bytes(stream.read(4)[1:], "big"))
    return struct.unpack(f">{len(reply) // 4}I", reply)[5:]

def handle(reply): return words(*reply[2:3 + (reply[2] + 3) // 4])

# user::rw-, user:1234:rw-, group::r--, mask::rw-, other::r--
entries = (1, 6, -1), (2, 6, 1234), (4, 4, -1), (16, 6, -1), (32, 4, -1)
name = "system.posix_acl_access"
os.setxattr("export/file", name, b"\2\0\0\0" + b"".join(struct.pack("<HHi", *e) for e in entries))
root = handle(call(100005, 3, 1, opaque(os.path.abspath("export").encode())))  # MNT
file = handle(call(100003, 3, 3, root + opaque(b"file")))  # LOOKUP
reply = call(100227, 3, 1, file + words(3))
print(f"{len(os.getxattr('export/file', name)) // 8} entries at the server;",
      f"GETACL: status {reply[1]}, {reply[4 + 21 * reply[2]]} entries")
PYTHON

export LD_LIBRARY_PATH=$folder/root/usr/lib/ganesha:$folder/root/usr/lib/x86_64-linux-gnu
LD_LIBRARY_PATH+=:$folder/root/lib/x86_64-linux-gnu
timeout -s KILL 60 unshare --net --pid --fork --kill-child --mount-proc bash -ec '
  ip link set lo up
  mount -t tmpfs none /run
  root/sbin/rpcbind
  root/usr/bin/ganesha.nfsd -f "$PWD/conf" -L "$PWD/log" -p "$PWD/pid"
  until grep -qs "NFS SERVER INITIALIZED" log; do sleep 0.2; done
  python3 client.py' | tee output
[ "$(cat output)" = '5 entries at the server; GETACL: status 0, 0 entries' ]
