# A metadata server, with the keys that most sites set.
# Check this file with:  p2pnfs config check FILE
# Look up any key with:  p2pnfs config explain KEY, or man p2pnfs-mds.yml
role: mds

exports:
  - path: /srv/images
    # The path that clients mount, as in mds:/images.
    pseudo: /images
    # Add the networks of your clients and peers, such as 10.0.0.0/8.
    clients: [127.0.0.1]
    # ro or rw. With systemd, rw also needs the path in the unit's ReadWritePaths=.
    access: ro
    serve:
      # Whether each node's peer also serves names and attributes, which helps programs that open
      # many small files. A node's mount then waits while its peer is down.
      metadata: true
      # Whether peers also serve files that not every user may read. They cache them unencrypted.
      private: false

# Put this directory on a local disk, and back it up.
state_dir: /var/lib/p2pnfs

gossip:
  # The cluster key. Create it with "p2pnfs key new --output FILE", and copy it to each peer.
  key_file: /etc/p2pnfs/key

# The zone and rack of each network, so that nodes prefer nearby peers.
# localities: [{cidr: 10.1.7.0/24, zone: a, rack: a7}]
