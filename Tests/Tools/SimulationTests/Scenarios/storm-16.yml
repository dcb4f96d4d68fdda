# A small boot storm: 16 peers on one switch read the same image.
#
# This file documents every scenario key except the faults. Sizes are written as 512MiB or 500MB,
# durations as 250us, 20ms, 90s or 2m, and rates as 100Mbit, 10Gbit, 12MB/s or unlimited.

# A description for reports.
title: sixteen peers read 64 MiB at once over 100 Mbit/s

# One number or a list, with one run per seed; default 1. The seed determines all random choices: file
# sizes, read order, start times, jitter, loss and the nodes' own decisions.
seeds: [1, 2]

# All racks and peers are identical. Peers are named peer-1, peer-2, … in rack and zone order.
topology:
  zones: 1          # 1 by default
  racks: 1          # in each zone; 1 by default
  peers: 16         # in each rack; required
  # The full-duplex link from a peer to its rack's switch. Default: unlimited.
  link: {up: 100Mbit, down: 100Mbit}
  # A rack's link to the other racks of its zone, and a zone's link to the other zones.
  rack_link: {up: unlimited, down: unlimited}
  zone_link: {up: unlimited, down: unlimited}
  # One-way latency, in addition to transmission time: within a node, within a rack, between racks and
  # between zones. These are the defaults.
  latency: {node: 20us, rack: 100us, zone: 250us, elsewhere: 10ms}
  # The maximum extra latency, uniformly distributed. It can reorder datagrams. Default 0.
  jitter: {rack: 20us}
  # The percentage of datagrams that each link loses. Default 0.
  loss_percent: 0
  # A peer's disk: rates, latency per operation and capacity. Uploads are read from the disk, except
  # for the last 24 MiB received; local reads take no time. Default: instantaneous and unlimited.
  disk: {read: 400MB/s, write: 200MB/s, latency: 100us, capacity: 10GiB}
  # A peer's cores, and the time of one core for each GiB and each message that the peer sends or
  # receives, and for each handshake. All connections share the cores. Default: no CPU time.
  # cpu: {cores: 4, send_per_gib: 1s, receive_per_gib: 2s, per_message: 20us, per_handshake: 3ms}
  # Its key serial_per_gib limits the rate whatever the number of cores, as in {client_loop: 100ms}.
  # Received data passes client_loop, download_loop and disk_writer, and sent data upload_loop. Both
  # pass exchange_lock and control_loop.

# The metadata server is in a rack of peers (default rack-1), or with 'own' in a separate rack whose
# uplink is rack_link. By default its link and cpu are the same as a peer's.
mds:
  rack: rack-1
  link: {up: 100Mbit, down: 100Mbit}

# The network model. These are the defaults.
network:
  piece: 32KiB              # the unit in which connections take turns on a link
  window: 256KiB            # the maximum data in flight per connection
  packet_payload: 1448      # payload bytes per packet
  packet_header: 66         # overhead per packet: Ethernet, IP, TCP
  datagram_header: 42       # overhead per datagram: Ethernet, IP, UDP
  connect_round_trips: 1    # before the first message of a connection
  stall_timeout: 10s        # a connection breaks after this time without a path
  datagram_queue: 200ms     # a datagram that would be queued for longer is dropped
  held_datagrams: 256       # the receive buffer of a stopped node

# With lan, wan or local, members run the real gossip protocol for membership, load and availability.
# Without it they know each other from the start, which is faster to simulate.
gossip: lan

# The files to read: listed, generated from the seed, recorded, or any combination.
files:
  block_bytes: 256KiB       # a power of two from 64KiB to 1MiB; 256KiB by default
  list:
    # 'compresses' is the compression ratio. Default 1 (incompressible).
    - {name: kernel, size: 12MiB}
    - {name: libc.so.6, size: 2MiB, compresses: 2.16}
  generate:
    count: 20
    distribution: logarithmic   # or fixed (all of min_size, the default), or uniform
    min_size: 256KiB
    max_size: 8MiB
    compresses: 1
  # Alternatively or additionally, a file of recorded reads in this folder, as JSON lines:
  # {"time": 0.25, "peer": 3, "file": "libc.so.6", "offset": 0, "length": 131072}
  # Without "peer", every peer makes the read. An unlisted file ends at the last byte that is read, and
  # has the compression ratio trace_compresses. With a recording, only its reads are simulated.
  # trace: boot.jsonl
  # trace_compresses: 2.16

# How applications read.
readers:
  order: same           # all read the files in order; or shuffled, each in its own order
  read_ahead: 1MiB      # the maximum read-ahead in uncompressed bytes; it starts at 4 blocks
  across_files: false   # whether read-ahead continues into the next file
  in_flight: 8          # the maximum number of outstanding blocks
  time_per_mib: 0       # the application's processing time per MiB

# When the readers start.
arrival:
  pattern: barrier      # all at once; or stagger (at random) or rolling (evenly) over a period
  at: 1s                # the start time, or the start of the period; default 1s
  # over: 10s           # the period
  daemons: first        # when the peers' daemons start: first, or with_reader
  # late: [{whom: peer-16, at: 60s}]

# The placement settings that the nodes run, as in their configuration files.
# placement: {upload_slots: 4}

# Faults are documented in killed-parent.yml.
# faults: [{at: 2s, what: kill, whom: peer-3}]

# The simulated time after which the run is aborted. Default 1 h.
limit: 10m
