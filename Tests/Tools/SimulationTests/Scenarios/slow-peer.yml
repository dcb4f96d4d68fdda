# One peer has a tenth of the others' bandwidth. It should not slow them down.

title: one of sixteen peers has a slow link
topology:
  peers: 16
  link: {up: 100Mbit, down: 100Mbit}
files:
  generate: {count: 8, min_size: 4MiB}
faults:
  # Applies from the start. Add 'rack_link: true' to change the rack's uplink instead.
  - {at: 0s, what: rate, whom: peer-7, up: 10Mbit, down: 10Mbit}
limit: 30m
