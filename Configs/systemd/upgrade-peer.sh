#!/bin/sh
# Replaces a running peer by the installed version. Its mounts pause much less than in a restart,
# in which systemd builds the sandbox again. Fails if the peer needs a restart instead.
unit=p2pnfs-peer.service
systemctl is-active --quiet $unit &&
  cat /usr/lib/systemd/system/$unit /etc/systemd/system/$unit.d/*.conf 2>/dev/null |
  timeout 5 cmp -s /run/p2pnfs/unit - &&
  supervisor=$(systemctl show --value -p MainPID $unit) &&
  [ "$supervisor" -gt 0 ] &&
  old=$(pgrep -n -P "$supervisor") &&
  kill -USR2 "$supervisor" || exit 1

for _ in $(seq 20); do
  sleep 2
  new=$(pgrep -n -P "$supervisor") || systemctl is-active --quiet $unit || exit 1
  [ "${new:-$old}" != "$old" ] || continue
  [ "$(systemctl show --value -p StatusText $unit)" = Starting ] || exit 0
done
# A peer with a large cache may still be starting.
[ "${new:-$old}" != "$old" ]
