# Replays the recorded reads of a boot, with their original timing.

title: two peers repeat recorded reads
topology:
  peers: 2
  link: {up: 100Mbit, down: 100Mbit}
files:
  # The recording names the files. An additional list could give their compression ratios.
  trace: recorded.jsonl
  trace_compresses: 2.16
readers:
  # No read-ahead beyond the recorded reads.
  read_ahead: 0
limit: 1m
