#!/bin/bash
# nfs-ganesha 4.3 (Debian 12) with its VFS back end: DESTROY_CLIENTID succeeds for a client that
# holds a lock, and the lock remains.
#
# Expected: NFS4ERR_CLIENTID_BUSY (10074), as RFC 8881 §18.50.3 requires.
# Observed: the status is 0, and another client's LOCK still gets NFS4ERR_DENIED (10010). The first
# client believes that it has left nothing behind, and can no longer unlock.
#
# Output:
#   DESTROY_CLIENTID: 0
#   another client's LOCK: 10010
#
# This needs root on Debian 12, with python3, iproute2, and a temporary folder on ext4 or XFS.
set -euo pipefail

folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
apt-get -qq download nfs-ganesha=4.3-2 nfs-ganesha-vfs=4.3-2 libntirpc4.3=4.3-2 libwbclient0 \
  libnfsidmap1 libdbus-1-3 liburcu8 2>/dev/null
for package in *.deb; do dpkg-deb -x "$package" root; done
mkdir export
touch export/file
cat > conf <<CONF
NFS_CORE_PARAM { Protocols = 4; Enable_RQUOTA = false; Enable_NLM = false;
  Plugins_Dir = $folder/root/usr/lib/x86_64-linux-gnu/ganesha; }
NFSV4 { Graceless = true; RecoveryRoot = $folder; }
EXPORT { Export_Id = 1; Path = $folder/export; Pseudo = /export; Access_Type = RW; Squash = none;
  Protocols = 4; FSAL { Name = VFS; } }
CONF

cat > client.py <<'PYTHON'
import socket, struct

def words(*values): return struct.pack(f">{len(values)}I", *values)
def opaque(data): return words(len(data)) + data + bytes(-len(data) % 4)

stream = socket.create_connection(("127.0.0.1", 2049)).makefile("rwb")

def compound(*operations):
    """Returns the status and the results."""
    call = words(1, 0, 2, 100003, 4, 1, 1, 20, 0, 0, 0, 0, 0, 0, 0, 0, 1, len(operations))
    call += b"".join(operations)
    stream.write(words(1 << 31 | len(call)) + call)
    stream.flush()
    reply = stream.read(int.from_bytes(stream.read(4)[1:], "big"))
    return int.from_bytes(reply[24:28], "big"), reply[36:]

def succeed(*operations):
    status, results = compound(*operations)
    assert status == 0, status
    return results

def lock(name):
    """Locks the file as a new client, and returns the status, the client ID and the session."""
    client = succeed(words(42, 0, 1) + opaque(name) + words(0, 0, 0))[8:20]  # EXCHANGE_ID
    channel = words(0, 65536, 65536, 4096, 8, 1, 0)
    session = succeed(words(43) + client + words(0) + channel * 2 + words(1 << 30, 1, 0))[8:24]
    def sequence(number): return words(53) + session + words(number, 0, 0, 0)
    succeed(sequence(1), words(58, 0))  # RECLAIM_COMPLETE
    path = words(24), words(15) + opaque(b"export"), words(15) + opaque(b"file")
    owner = client[:8] + opaque(name)
    stateid = succeed(sequence(2), *path, words(18, 0, 0x403, 0) + owner + words(0, 4))[76:92]
    request = words(12, 2, 0, 0, 0, 0, 10, 1, 0) + stateid + words(0) + owner
    return compound(sequence(3), *path, request)[0], client[:8], session

status, client, session = lock(b"first")
assert status == 0
succeed(words(44) + session)  # DESTROY_SESSION
print("DESTROY_CLIENTID:", compound(words(57) + client)[0])
print("another client's LOCK:", lock(b"second")[0])
PYTHON

export LD_LIBRARY_PATH=$folder/root/usr/lib/ganesha:$folder/root/usr/lib/x86_64-linux-gnu
LD_LIBRARY_PATH+=:$folder/root/lib/x86_64-linux-gnu
timeout -s KILL 60 unshare --net --pid --fork --kill-child --mount-proc bash -ec '
  ip link set lo up
  root/usr/bin/ganesha.nfsd -f "$PWD/conf" -L "$PWD/log" -p "$PWD/pid"
  until grep -qs "NFS SERVER INITIALIZED" log; do sleep 0.2; done
  python3 client.py' | tee output
[ "$(cat output)" = "DESTROY_CLIENTID: 0
another client's LOCK: 10010" ]
