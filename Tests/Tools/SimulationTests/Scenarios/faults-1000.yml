# images-1000.yml with faults, and with one peer that joins after the others have finished.

title: of a thousand peers one is slow, one is killed, one is stopped and one comes late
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
readers: {read_ahead: 16MiB, in_flight: 64}
arrival:
  late: [{whom: peer-1000, at: 60s}]
faults:
  - {at: 0s, what: rate, whom: peer-17, up: 10Mbit, down: 10Mbit}
  - {at: 20s, what: kill, whom: peer-300}
  - {at: 25s, what: stop, whom: peer-600}
# The run does not wait for the slow peer and the stopped peer.
limit: 110s
