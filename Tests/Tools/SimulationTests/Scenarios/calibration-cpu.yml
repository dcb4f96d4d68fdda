# Predicts the CPU time of a peer. It corresponds to:
#
#   Tools/bench storm --peers 128 --racks 4 --sizes 1x8MiB --rate 10gbit --rack-rate 10gbit
#
# The costs per byte are those of 'Tools/bench compare --only paths' on an AMD EPYC.
title: 128 peers read 8 MiB at once over 10 Gbit/s
topology:
  racks: 4
  peers: 32
  link: {up: 10Gbit, down: 10Gbit}
  rack_link: {up: 10Gbit, down: 10Gbit}
  cpu:
    {cores: 1, send_per_gib: 1700ms, receive_per_gib: 3600ms, per_message: 150us, per_handshake: 3ms}
gossip: lan
files:
  list: [{name: a, size: 8MiB}]
readers: {read_ahead: 16MiB, in_flight: 64}
arrival:
  at: 30s
limit: 2m
