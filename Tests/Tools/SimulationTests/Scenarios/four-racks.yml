# Large enough for the racks to form a tree, and small enough to simulate in seconds.

title: four racks of 24 peers read 128 MiB at once over 100 Mbit/s
topology:
  racks: 4
  peers: 24
  link: {up: 100Mbit, down: 100Mbit}
  jitter: {rack: 50us, zone: 100us}
mds:
  rack: own
files:
  generate: {count: 8, min_size: 16MiB}
  # The read-ahead of a real peer.
readers: {read_ahead: 16MiB, in_flight: 64}
faults:
  - {at: 0s, what: rate, whom: peer-17, up: 10Mbit, down: 10Mbit}
  - {at: 6s, what: kill, whom: peer-30}
  - {at: 8s, what: stop, whom: peer-60}
limit: 30s
