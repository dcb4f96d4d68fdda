# A thousand peers in 25 racks read a 1 GiB image at once. The processors are the bottleneck.
# The CPU costs are assumptions; 'Tools/bench compare' measures those of a real machine.

title: a thousand peers read 1 GiB at once over 100 Gbit/s
topology:
  racks: 25
  peers: 40
  link: {up: 100Gbit, down: 100Gbit}
  rack_link: {up: 400Gbit, down: 400Gbit}
  latency: {rack: 25us, zone: 50us}
  cpu: {cores: 16, send_per_gib: 1s, receive_per_gib: 2s, per_message: 20us}
# The MDS also reads, hashes and signs what it sends.
mds:
  rack: own
  cpu: {send_per_gib: 2s}
# Larger pieces need fewer events, and still take little time on these links.
network: {piece: 128KiB, window: 2MiB}
files:
  list: [{name: image, size: 1GiB}]
readers:
  read_ahead: 64MiB
  in_flight: 256
arrival:
  at: 5s
limit: 10m
