# A thousand peers in 25 racks read a 1 GiB image at once. Serial stages are the bottleneck.
# The costs per GiB are those of 'Tools/bench compare --only paths --mount' on an AMD EPYC,
# with all 32 download connections open.

title: a thousand peers read 1 GiB at once over 100 Gbit/s
topology:
  racks: 25
  peers: 40
  link: {up: 100Gbit, down: 100Gbit}
  rack_link: {up: 400Gbit, down: 400Gbit}
  latency: {rack: 25us, zone: 50us}
  cpu:
    cores: 64
    send_per_gib: 750ms
    receive_per_gib: 2550ms
    per_message: 20us
    serial_per_gib:
      client_loop: 55ms
      download_loop: 80ms
      disk_writer: 45ms
      upload_loop: 25ms
      exchange_lock: 25ms
      control_loop: 25ms
# The MDS also reads, hashes and signs what it sends.
mds:
  rack: own
  cpu: {send_per_gib: 2850ms, serial_per_gib: {upload_loop: 105ms}}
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
