#!/bin/bash
# rclone 1.73.3 (conda-forge): `rclone serve nfs` refuses a program that it lacks with a reply that
# RFC 5531 §9 does not allow.
#
# Expected: PROG_UNAVAIL (1) for NFS_ACL, for which Linux asks at every NFSv3 mount without `noacl`.
# Observed: PROG_MISMATCH (2), without the lowest and highest version that must follow it. A strict
# decoder takes that for a corrupt stream.
#
# Output:
#   accept_stat 2, followed by 0 words
#
# This needs micromamba, python3, iproute2, and root or user namespaces.
set -euo pipefail

folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
micromamba create --quiet --yes --root-prefix "$folder/mamba" --prefix "$folder/root" \
  --override-channels --channel conda-forge rclone==1.73.3 > /dev/null
mkdir export

cat > client.py <<'PYTHON'
import socket, struct

def words(*values): return struct.pack(f">{len(values)}I", *values)

def call(program, version, procedure, arguments=b""):
    """Returns the words of the reply, from its accept_stat on."""
    with socket.create_connection(("127.0.0.1", 2049)) as connection:
        message = words(1, 0, 2, program, version, procedure, 1, 20, *[0] * 7) + arguments
        connection.sendall(words(1 << 31 | len(message)) + message)
        stream = connection.makefile("rb")
        reply = stream.read(int.from_bytes(stream.read(4)[1:], "big"))
    return struct.unpack(f">{len(reply) // 4}I", reply)[5:]

status, *rest = call(100227, 3, 0)
print(f"accept_stat {status}, followed by {len(rest)} words")
PYTHON

timeout -s KILL 60 unshare --map-root-user --net --pid --fork --kill-child bash -ec '
  ip link set lo up
  root/bin/rclone serve nfs export --addr 127.0.0.1:2049 --config /dev/null --cache-dir cache 2> log &
  until grep -qs "NFS Server running" log; do sleep 0.2; done
  python3 client.py' | tee output
[ "$(cat output)" = 'accept_stat 2, followed by 0 words' ]
