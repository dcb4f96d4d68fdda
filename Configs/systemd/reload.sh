#!/bin/sh
# Makes the daemon reload its configuration, and fails if it does not accept it.
result=$RUNTIME_DIRECTORY/reload
rm -f "$result"
kill -HUP "$MAINPID" || exit 1
for _ in $(seq 300); do
  sleep 0.2
  [ -e "$result" ] || continue
  [ -s "$result" ] || exit 0
  cat "$result" >&2
  exit 1
done
echo "The reload has not finished within a minute; run 'p2pnfs status'." >&2
exit 1
