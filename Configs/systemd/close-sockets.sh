#!/bin/sh
# Closes the TCP sockets that a dead daemon still holds. It runs as root before the peer starts.
#
# A thread that waits for a hung disk cannot be killed, and keeps its process's sockets open. Mounts
# would wait on connections that nobody reads. The process p2pnfs-closer closes them without
# privileges, unless it has been killed too.
PATH=/usr/sbin:/usr/bin:/sbin:/bin

# The main thread of a dead process is a zombie, and only the remaining threads list descriptors.
inodes=$(grep -lsx p2pnfsd /proc/[0-9]*/comm | while read -r file; do
  grep -qs '^State:.Z' "${file%/*}/status" &&
    find "${file%/*}"/task/*/fd -lname 'socket:*' -printf '%l\n' 2>/dev/null
done | sort -u | tr -cs 0-9 ' ')
[ -n "$inodes" ] || exit 0

# Prints a filter for each such socket, unless a living process shares it. systemd keeps those that
# listen on port 2049 for the next peer.
filters() {
  { echo "$inodes"; ss -Htanep; } | awk '
    NR == 1 { for (field = 1; field <= NF; field++) dead["ino:" $field]; next }
    !/users:/ && match($0, /ino:[0-9]+/) && (substr($0, RSTART, RLENGTH) in dead) {
      sub(/^\*/, "[::]", $4); sub(/%[^]:]*/, "", $4); sub(/%[^]:]*/, "", $5)
      print "or ( src", $4, ($1 == "LISTEN" ? "dport = :0" : "dst " $5), ")"
    }'
}

if command -v ss >/dev/null; then
  # No socket has port 0, so the first filter only precedes the first "or".
  filters | xargs -r -L 100 ss -HKtan sport = :0 >/dev/null
  [ -n "$(filters)" ] || exit 0
fi
echo "<3>Cannot close the connections of a dead peer, so its mounts wait for the cache disk." \
  "Install ss(8), and use a kernel with CONFIG_INET_DIAG_DESTROY."
exit 1
