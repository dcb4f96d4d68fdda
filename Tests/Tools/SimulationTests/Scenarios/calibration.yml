# Run both with real daemons and in the simulator, to check that they agree. It corresponds to:
#
#   Tools/bench storm --peers 4 --rate 40mbit --sizes 1x32MiB --repeat 5
#
# The links are slow enough that the speed of the machine does not matter.
title: four peers read 32 MiB at once over 40 Mbit/s
# The median of the runs is compared, because the order of the first requests is random.
seeds: [1, 2, 3, 4, 5]
topology:
  peers: 4
  link: {up: 40Mbit, down: 40Mbit}
  jitter: {rack: 500us}
files:
  list: [{name: a, size: 32MiB}]
# A peer reads up to 64 blocks ahead of a reader that reads in order.
readers: {read_ahead: 16MiB, in_flight: 64}
limit: 2m
