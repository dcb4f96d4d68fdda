# Two racks of eight peers, joined by a slow link that each block should cross only once.

title: two racks with a low-bandwidth link between them
topology:
  racks: 2
  peers: 8
  link: {up: 100Mbit, down: 100Mbit}
  # A fifth of a peer's bandwidth.
  rack_link: {up: 20Mbit, down: 20Mbit}
  latency: {zone: 2ms}
files:
  generate: {count: 8, min_size: 4MiB}
limit: 30m
