# Peers are killed, stopped and disconnected while the others read.
#
# Each entry of 'faults' has a time, a fault and its targets. A target is mds, peers, all, peer-N,
# rack-N or zone-N; the last two mean the peers there.

title: sixteen peers of which some die midway
topology:
  racks: 2
  peers: 8
  link: {up: 100Mbit, down: 100Mbit}
gossip: lan
files:
  generate: {count: 8, min_size: 4MiB}
readers:
  # Slow readers, so that the faults occur during the reads.
  time_per_mib: 50ms
faults:
  # The process is killed: its peers see their connections close. 'start' starts it again.
  - {at: 2s, what: kill, whom: peer-3}
  - {at: 6s, what: start, whom: peer-3}
  # The machine loses power, so its connections are not closed.
  - {at: 2500ms, what: power_off, whom: peer-4}
  # The process is stopped and later continued.
  - {at: 2s, what: stop, whom: [peer-5, peer-6]}
  - {at: 4s, what: resume, whom: [peer-5, peer-6]}
  # A partition between the targets and 'from' (default: all others). With one_way, only the targets'
  # outgoing traffic is lost. 'heal' ends all partitions.
  - {at: 3s, what: cut, whom: peer-9, from: rack-2}
  - {at: 3s, what: cut, whom: peer-10, one_way: true}
  - {at: 5s, what: heal}
  # The percentage of datagrams that the node's links lose.
  - {at: 3s, what: loss, whom: rack-2, percent: 5}
  # The wall clock jumps forward or back.
  - {at: 3s, what: clock, whom: peers, by: -1h}
  # A slow disk (read, write, latency), or a full one (capacity 0). Omitted values come from the
  # topology.
  - {at: 3s, what: disk, whom: peer-12, capacity: 0}
  - {at: 3s, what: disk, whom: peer-13, read: 5MB/s, latency: 50ms}
limit: 30m
