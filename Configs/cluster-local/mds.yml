# The smallest cluster, on one machine: this metadata server and one peer (peer.yml beside this
# file). Everything else has its default; ../mds.yml explains every key. As root, since the server
# reads each file with the rights of the client that asks:
#
#   mkdir -p /tmp/p2pnfs/state /tmp/p2pnfs/cache
#   p2pnfs key new --output /tmp/p2pnfs/key
#   p2pnfsd --config mds.yml &
#   p2pnfsd --config peer.yml &
#   p2pnfs peers
#   mount -t nfs4 -o port=20049 127.0.0.1:/ /mnt
role: mds
listen: 127.0.0.1:20049
exports:
  - path: /usr/share
    pseudo: /share
    clients: [127.0.0.1]
state_dir: /tmp/p2pnfs/state
gossip:
  listen: 127.0.0.1:7946
  key_file: /tmp/p2pnfs/key
