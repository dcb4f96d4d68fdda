#!/bin/sh
# read-ahead.sh [--watch] KIB MDS[:PORT]...
#
# Sets the NFS client's read-ahead for present and future mounts of these servers and of this node's
# peer. KIB is a number, 0 to leave new mounts alone, or "keep" for the last value or the default.
# The mounts are found in the kernel's table, so a server that is down blocks nothing.
#
# With --watch, the script keeps running and looks for new mounts itself instead of writing a udev
# rule. That suits a container, which could run any command on its node if it could write rules.
set -euf
umask 022
# The name must sort after 99-nfs.rules of nfs-utils, which sets the same attribute.
file=${RULES_DIRECTORY:-/etc/udev/rules.d}/99-p2pnfs-read-ahead.rules
volumes=/proc/fs/nfsfs/volumes
previous=$(cat "$file" 2>/dev/null || true)

watch=''
[ "${1:-}" != --watch ] || { watch=1; shift; }
kib=${1:-}
if [ "$kib" = keep ]; then
  kib=$(echo "$previous" | sed -n 's/.*{read_ahead_kb}="\([0-9]*\)"$/\1/p')
  kib=${kib:-512}
fi
case $kib in '' | *[!0-9]*) echo "Usage: read-ahead.sh KIB MDS[:PORT]..." >&2; exit 2 ;; esac
shift

# addresses HOST: prints the addresses of a host in hexadecimal, as the kernel's table has them.
addresses() {
  { getent ahosts "$1" 2>/dev/null || echo "$1"; } | awk '
    $1 ~ /^[0-9.]+$/ { split($1, p, "."); printf "%02x%02x%02x%02x\n", p[1], p[2], p[3], p[4] }
    $1 ~ /:/ {
      while (split(tolower($1), p, ":") < 8 && sub(/::/, ":::", $1)) continue
      for (i = 1; i <= 8; i++) printf "%s", substr("0000" p[i], length(p[i]) + 1)
      print ""
    }' | sort -u
}

# A node mounts its own peer at an address in 127.80.0.0/16.
servers='7f50.... +[0-9a-f]+'
for server in "$@"; do
  case $server in
    *]:*) ;;
    *:*:*) server=$server:2049 ;;
    *:*) ;;
    *) server=$server:2049 ;;
  esac
  found=$(addresses "$(echo "${server%:*}" | tr -d '[]')")
  [ -n "$found" ] || echo "Cannot resolve $server; run this again when its name works." >&2
  # A passing failure of the name service must not replace a good rule.
  [ -n "$found" ] || [ -z "$previous" ] || exit 0
  for address in $found; do servers="$servers|$address +$(printf %x "${server##*:}")"; done
done

# apply [KIB]: changes the present mounts, or only those whose read-ahead is KIB.
apply() {
  grep -sE "^v4 ($servers) " $volumes | while read -r _ _ _ device _; do
    setting=${BDI_DIRECTORY:-/sys/class/bdi}/$device/read_ahead_kb
    # The mount may have ended meanwhile.
    read -r current <"$setting" || continue
    [ "$current" != "${1:-$current}" ] || echo "$kib" >"$setting" || true
  done
}

if [ -n "$watch" ]; then
  trap 'exit 0' TERM
  apply
  reported=''
  while sleep 1 & wait $!; do
    # New mounts have the kernel's default. Any other value is an administrator's choice.
    errors=$(apply 128 2>&1)
    [ "${errors:-$reported}" = "$reported" ] || echo "$errors" >&2
    reported=$errors
  done
  exit 1
fi

rule="SUBSYSTEM==\"bdi\", ACTION==\"add\", PROGRAM=\"/bin/grep -qsE '^v4 ($servers) %k ' $volumes\""
rule="$rule, ATTR{read_ahead_kb}=\"$kib\""
[ "$kib" -ne 0 ] || rule="# $rule"
if [ "$rule" != "$previous" ]; then
  mkdir -p "${file%/*}"
  echo "$rule" >"$file.new"
  mv "$file.new" "$file"
  echo "Wrote $file"
  # Without this command, udev notices the file within 3 seconds.
  udevadm control --reload 2>/dev/null || true
fi

[ "$kib" -ne 0 ] || exit 0
apply
