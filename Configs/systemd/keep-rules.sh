#!/bin/bash
# Loads mount-port.nft again whenever a firewall has removed its rules. It touches no other table.
set -u
rules=${0%/*}/../mounts/mount-port.nft
quota=${rules%/*}/quota.rules
nft -f "$quota" || echo "quota(1) will not work on the mounts of the peer."
spare=${rules%/*}/spare-port.rules
nft -f "$spare" || echo "A program that takes port 2049 from a stopped peer will block its mounts."

exec < <(nft monitor rules | grep --line-buffered -E '^delete rule inet p2pnfs |^# ERROR')
# The timeouts cover a flush while the monitor starts, and events that it misses.
seconds=1
while read -r -t $seconds || [ $? -gt 128 ]; do
  # One flush is reported once for each rule.
  while read -t 0 && read -r; do :; done
  if [[ $(nft list table inet p2pnfs 2>/dev/null) != *'jump handshake'*@owners* ]]; then
    nft -f "$rules" && echo "Restored the rules that protect port 2049."
  fi
  [[ $(nft list chain inet p2pnfs rpcbind 2>/dev/null) == *dport* ]] || nft -f "$quota" 2>/dev/null
  [[ $(nft list chain inet p2pnfs to_spare_port 2>/dev/null) == *dport* ]] ||
    nft -f "$spare" 2>/dev/null
  seconds=$((seconds < 60 ? 2 * seconds : seconds))
done
exit 1
