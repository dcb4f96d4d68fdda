# The last of 16 peers starts after the others have finished. It should fetch nothing from the MDS.

title: a late joiner into a warm cluster
topology:
  peers: 16
  link: {up: 100Mbit, down: 100Mbit}
files:
  generate: {count: 8, min_size: 4MiB}
arrival:
  pattern: stagger
  over: 2s
  # Late joiners' daemons start with their readers.
  late: [{whom: peer-16, at: 90s}]
limit: 30m
