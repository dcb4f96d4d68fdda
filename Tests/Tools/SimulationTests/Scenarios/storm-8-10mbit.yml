# Eight peers on links so slow that one block takes a fifth of a second.

title: eight peers read 16 MiB at once over 10 Mbit/s
topology:
  peers: 8
  link: {up: 10Mbit, down: 10Mbit}
  latency: {rack: 2ms}
  cpu: {cores: 1, send_per_gib: 1s, receive_per_gib: 2s, per_message: 20us}
network: {piece: 8KiB, window: 64KiB}
files:
  list: [{name: image, size: 16MiB}]
readers:
  read_ahead: 4MiB
  in_flight: 16
limit: 10m
