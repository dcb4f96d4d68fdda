# A peer, with the keys that most sites set. The same file works on all nodes.
# Check this file with:  p2pnfs config check FILE
# Look up any key with:  p2pnfs config explain KEY, or man p2pnfs-peer.yml
role: peer

# The metadata server. With failover, list each server's own host: [mds-a, mds-b].
mds: mds.example.org:2049

cache:
  # A directory on a local disk that is used only for the cache, and its maximum size.
  path: /var/cache/p2pnfs
  bytes: 100GiB

gossip:
  # A copy of the metadata server's cluster key, with mode 0600.
  key_file: /etc/p2pnfs/key
