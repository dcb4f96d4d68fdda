# A thousand peers in 25 racks read 500 MB of system libraries at once.

title: a thousand peers read 500 MB at once over 1 Gbit/s
topology:
  racks: 25
  peers: 40
  link: {up: 1Gbit, down: 1Gbit}
  # The bandwidth of four peers, which makes the uplinks the bottleneck.
  rack_link: {up: 4Gbit, down: 4Gbit}
# The MDS is in a separate storage rack.
mds:
  rack: own
  link: {up: 1Gbit, down: 1Gbit}
files:
  generate:
    count: 500
    distribution: logarithmic
    min_size: 64KiB
    max_size: 5MB
    compresses: 2.16
readers:
  read_ahead: 4MiB
  across_files: true
  in_flight: 16
arrival:
  at: 5s
limit: 2h
