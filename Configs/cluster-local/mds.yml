# A minimal cluster on one machine: this metadata server and the peer in peer.yml. ../reference
# documents every key. Run these commands as root, because the server reads each file with the
# credentials of the requesting user:
#
#   mkdir -p /tmp/p2pnfs/state /tmp/p2pnfs/cache
#   p2pnfs key new --output /tmp/p2pnfs/key
#   p2pnfsd --config mds.yml &
#   p2pnfsd --config peer.yml &
#   p2pnfs peers
#   mount -t nfs4 -o ro,port=20049,nosuid,nodev 127.0.0.1:/ /mnt
role: mds
listen: 127.0.0.1:20049
exports:
  - path: /usr/share
    pseudo: /share
    clients: [127.0.0.1]
    # A mount of the peer would need port 2049, and firewall rules that protect that port.
    serve: {metadata: false}
state_dir: /tmp/p2pnfs/state
gossip:
  listen: 127.0.0.1:7946
  key_file: /tmp/p2pnfs/key
