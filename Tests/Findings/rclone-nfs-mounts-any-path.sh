#!/bin/bash
# rclone 1.73.3 (conda-forge): `rclone serve nfs` ignores the path of a mount.
#
# Expected: HOST:/sub mounts that directory, and HOST:/missing fails with MNT3ERR_NOENT.
# Observed: both succeed with the handle of the root. A job that is given a subdirectory, or a path
# with a typing error, works in the root instead.
#
# Output:
#   /sub: status 0, the root
#   /missing: status 0, the root
#
# This needs micromamba, python3, iproute2, and root or user namespaces.
set -euo pipefail

folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
micromamba create --quiet --yes --root-prefix "$folder/mamba" --prefix "$folder/root" \
  --override-channels --channel conda-forge rclone==1.73.3 > /dev/null
mkdir -p export/sub

cat > client.py <<'PYTHON'
import socket, struct

def words(*values): return struct.pack(f">{len(values)}I", *values)
def opaque(data): return words(len(data)) + data + bytes(-len(data) % 4)

def call(program, version, procedure, arguments=b""):
    """Returns the words of the reply, from its accept_stat on."""
    with socket.create_connection(("127.0.0.1", 2049)) as connection:
        message = words(1, 0, 2, program, version, procedure, 1, 20, *[0] * 7) + arguments
        connection.sendall(words(1 << 31 | len(message)) + message)
        stream = connection.makefile("rb")
        reply = stream.read(int.from_bytes(stream.read(4)[1:], "big"))
    return struct.unpack(f">{len(reply) // 4}I", reply)[5:]

root = call(100005, 3, 1, opaque(b"/"))
for path in "/sub", "/missing":
    reply = call(100005, 3, 1, opaque(path.encode()))
    print(f"{path}: status {reply[1]},", "the root" if reply == root else "not the root")
PYTHON

timeout -s KILL 60 unshare --map-root-user --net --pid --fork --kill-child bash -ec '
  ip link set lo up
  root/bin/rclone serve nfs export --addr 127.0.0.1:2049 --config /dev/null --cache-dir cache 2> log &
  until grep -qs "NFS Server running" log; do sleep 0.2; done
  python3 client.py' | tee output
[ "$(cat output)" = '/sub: status 0, the root
/missing: status 0, the root' ]
