#!/bin/sh
# Tells the administrator which mounts depend on a peer that is being stopped, and not restarted.
case $(systemctl list-jobs --no-legend p2pnfs-peer.service) in *' stop '*) ;; *) exit 0 ;; esac
mounts=$(timeout -s KILL 20 "${0%/*}/../../../bin/p2pnfs" mounts --peer)
[ -n "$mounts" ] || exit 0
notice="These mounts depend on p2pnfs-peer:
$mounts
The peer serves them for up to 100 more seconds. They then block until it is started again.
Unmount them, or run 'systemctl start p2pnfs-peer'. 'p2pnfs leave --keep-mounts' retires a peer."
# The prefix makes each line a warning in the journal.
printf '%s\n' "$notice" | sed 's/^/<4>/'

# systemctl shows nothing of a unit's log, so write to the terminal or pipe of root's command.
for pid in $(pgrep -x -U 0 --ns $$ --nslist pid systemctl); do
  grep -qzxE 'stop|--now' "/proc/$pid/cmdline" && grep -qz ^p2pnfs "/proc/$pid/cmdline" || continue
  case $(readlink "/proc/$pid/fd/2") in
    /dev/pts/* | /dev/tty* | /dev/console | pipe:*)
      printf '%s\n' "$notice" | dd of="/proc/$pid/fd/2" oflag=nonblock,noctty status=none ;;
  esac
done
