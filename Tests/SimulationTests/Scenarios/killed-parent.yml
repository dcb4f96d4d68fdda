# Peers are killed, stopped, cut off and worse while all others read.
#
# Each entry of 'faults' says at what moment something happens to whom: a name or a list of names,
# out of mds, peers, all, peer-N, rack-N and zone-N (their peers).

title: sixteen peers of which some die midway
topology:
  racks: 2
  peers: 8
  link: {up: 100Mbit, down: 100Mbit}
gossip: lan
files:
  generate: {count: 8, min_size: 4MiB}
readers:
  # So that a fault hits reads in the middle.
  time_per_mib: 50ms
faults:
  # The process is killed: its peers see their connections close. 'start' starts it again.
  - {at: 2s, what: kill, whom: peer-3}
  - {at: 6s, what: start, whom: peer-3}
  # The machine loses its power: nobody is told.
  - {at: 2500ms, what: power_off, whom: peer-4}
  # The process is stopped, and goes on.
  - {at: 2s, what: stop, whom: [peer-5, peer-6]}
  - {at: 4s, what: resume, whom: [peer-5, peer-6]}
  # Nothing gets through between these and those ('from'; everybody else if left out); with
  # one_way only what the first ones send is lost. 'heal' ends all cuts.
  - {at: 3s, what: cut, whom: peer-9, from: rack-2}
  - {at: 3s, what: cut, whom: peer-10, one_way: true}
  - {at: 5s, what: heal}
  # How many of a hundred datagrams are lost at the node's links.
  - {at: 3s, what: loss, whom: rack-2, percent: 5}
  # The wall clock jumps, ahead or back.
  - {at: 3s, what: clock, whom: peers, by: -1h}
  # A slow disk (read, write, latency), or with a capacity of 0 a full one. What is left out is as
  # in the topology.
  - {at: 3s, what: disk, whom: peer-12, capacity: 0}
  - {at: 3s, what: disk, whom: peer-13, read: 5MB/s, latency: 50ms}
limit: 30m
