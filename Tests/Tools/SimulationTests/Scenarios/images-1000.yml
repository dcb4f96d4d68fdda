# The workload of `Tools/bench storm`, with 1,000 peers instead of 16 and twice the data.

title: a thousand peers read 500 MB that do not pack at once over 100 Mbit/s
topology:
  racks: 25
  peers: 40
  link: {up: 100Mbit, down: 100Mbit}
  rack_link: {up: 400Mbit, down: 400Mbit}
  jitter: {rack: 50us, zone: 100us}
mds:
  rack: own
files:
  generate: {count: 30, min_size: 16MiB}
  # The read-ahead of a real peer.
readers: {read_ahead: 16MiB, in_flight: 64}
limit: 10m
