#!/bin/bash
# nfs-ganesha 4.3 (Debian 12) with its VFS back end: SEEK with the anonymous stateid succeeds, and
# returns offset 0 wherever it starts and whatever it looks for.
#
# Expected: the same offsets as with an open's stateid, or an error (RFC 7862 §15.11).
# Observed: a file of 10,000 written bytes has a hole at 0. A client that reads without opens and
# copies only the data would copy nothing.
#
# Output:
#   open: data at 100, hole at 10000
#   anonymous: data at 0, hole at 0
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
head -c 10000 /dev/urandom > export/file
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
    """Returns the results, which must all be successes."""
    call = words(1, 0, 2, 100003, 4, 1, 1, 20, 0, 0, 0, 0, 0, 0, 0, 0, 2, len(operations))
    call += b"".join(operations)
    stream.write(words(1 << 31 | len(call)) + call)
    stream.flush()
    reply = stream.read(int.from_bytes(stream.read(4)[1:], "big"))
    assert reply[8:28] == bytes(20), reply.hex()
    return reply[36:]

client = compound(words(42, 0, 1) + opaque(b"client") + words(0, 0, 0))[8:20]  # EXCHANGE_ID
channel = words(0, 65536, 65536, 4096, 8, 1, 0)
session = compound(words(43) + client + words(0) + channel * 2 + words(1 << 30, 1, 0))[8:24]
sequence = iter(range(1, 100))

def in_session(*operations):
    return compound(words(53) + session + words(next(sequence), 0, 0, 0), *operations)[44:]

in_session(words(58, 0))  # RECLAIM_COMPLETE
path = words(24), words(15) + opaque(b"export"), words(15) + opaque(b"file")
opened = in_session(*path, words(18, 0, 0x401, 0) + client[:8] + opaque(b"owner") + words(0, 4))
for name, stateid in [("open", opened[32:48]), ("anonymous", bytes(16))]:
    data, hole = [
        int.from_bytes(in_session(*path, words(69) + stateid + words(0, 100, what))[-8:], "big")
        for what in (0, 1)]
    print(f"{name}: data at {data}, hole at {hole}")
PYTHON

export LD_LIBRARY_PATH=$folder/root/usr/lib/ganesha:$folder/root/usr/lib/x86_64-linux-gnu
LD_LIBRARY_PATH+=:$folder/root/lib/x86_64-linux-gnu
timeout -s KILL 60 unshare --net --pid --fork --kill-child --mount-proc bash -ec '
  ip link set lo up
  root/usr/bin/ganesha.nfsd -f "$PWD/conf" -L "$PWD/log" -p "$PWD/pid"
  until grep -qs "NFS SERVER INITIALIZED" log; do sleep 0.2; done
  python3 client.py' | tee output
[ "$(cat output)" = 'open: data at 100, hole at 10000
anonymous: data at 0, hole at 0' ]
