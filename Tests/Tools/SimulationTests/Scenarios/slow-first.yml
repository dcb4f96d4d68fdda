# The peer with the slowest link starts first. Unless the others detect that, they download everything
# through it.

title: one of sixteen peers has a slow link and is ahead of all others
topology:
  peers: 16
  link: {up: 100Mbit, down: 100Mbit}
files:
  generate: {count: 8, min_size: 16MiB}
arrival:
  late: [{whom: peer-7, at: 900ms}]
faults:
  - {at: 0s, what: rate, whom: peer-7, up: 10Mbit, down: 10Mbit}
limit: 30m
