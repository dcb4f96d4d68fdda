#!/bin/sh
# Ends this host's READs at a data server that has sent nothing for 8 s. It runs as root.
#
# Linux waits four minutes for them, whatever dataserver_timeo says, and then reads from the MDS.
# Measured with Linux 6.1, 6.12 and 7.2, where this script shortens the wait to 10 to 12 s.
PATH=/usr/sbin:/usr/bin:/sbin:/bin
switches=/sys/kernel/sunrpc/xprt-switches

# Prints the addresses of NFSv4 servers that no mount uses.
data_servers() {
  awk 'FILENAME ~ /volumes/ { mounted[$2]; next } $1 == "v4" && !($2 in mounted) { print $5 }' \
    /proc/fs/nfsfs/volumes /proc/fs/nfsfs/servers 2>/dev/null
}

# Prints those that calls are waiting for.
awaited() {
  for info in $(grep -ls '^queue_len=[1-9]' "$switches"/*/xprt_switch_info); do
    cat "${info%/*}"/xprt-*/dstaddr
  done 2>/dev/null | grep -xF "$(data_servers)" | sort -u
}

# ss omits lastrcv if it is zero.
is_silent() {
  sockets=$(ss -HOtni state established dst "[$1]") || return
  ! echo "$sockets" | grep . | grep -qvE 'lastrcv:([89][0-9]{3}|[0-9]{5,})'
}

# A new address closes the connection, and connecting to a multicast address fails at once.
abort_calls() (
  case $1 in *:*) nowhere=ff0e::1 ;; *) nowhere=224.0.0.1 ;; esac
  files=$(grep -lsxF "$1" "$switches"/*/xprt-*/dstaddr) || exit
  trap '' INT TERM
  for file in $files; do echo "$nowhere" >"$file"; done
  sleep 1
  for file in $files; do echo "$1" >"$file"; done
) 2>/dev/null

# Each word is ADDRESS=COUNT, the number of consecutive rounds in which calls were waiting.
before=
while sleep 2; do
  now=
  for address in $(awaited); do
    count=1
    for word in $before; do [ "${word%=*}" != "$address" ] || count=$((${word#*=} + 1)); done
    if [ "$count" -ge 5 ] && is_silent "$address"; then
      echo "Data server $address is silent, so its READs go to the metadata server."
      abort_calls "$address"
    else
      now="$now $address=$count"
    fi
  done
  before=$now
done
