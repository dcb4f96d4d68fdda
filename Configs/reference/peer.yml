# A peer caches the blocks that are read through it and serves them to clients and other peers.
# Start it with:              p2pnfsd --config peer.yml
# Check a configuration with: p2pnfs config check FILE
#
# This file lists every key. Keys marked "Required" must be set; the others have the stated default.
# Sizes are bytes, or 512KiB, 512MiB, 10GiB (powers of 1024), or 10MB, 10GB (powers of 1000). Keys
# that are commented out show sample values. An empty list is the same as omitting the key.
#
# One file works on all nodes, unless they need "advertise" or "locality". The metadata server can
# assign localities instead.

# The daemon's role: mds or peer. Required.
role: peer

# The metadata server: HOST or HOST:PORT. Required, so replace this placeholder. The port is 2049 by
# default. With failover, list the address of each server's own host, up to 8: [mds-a, mds-b].
mds: mds.example.org:2049

# The NFS address: ADDRESS:PORT. "[::]:2049" accepts IPv6 and IPv4. Port 0 selects a free port,
# which is printed when the peer is ready. Default 0.0.0.0:2049, or port 2050 if that is taken.
listen: 0.0.0.0:2049

# Where clients and other peers reach this peer: an ADDRESS or ADDRESS:PORT (of this machine; no
# names), or a list of up to 8 of them. The metadata server probes each one and offers clients
# those that reply. Gossip uses the first of those. Each other peer uses the first that it can reach
# itself, so list the fastest network first, even if the metadata server is not on it. Needed behind
# address translation, on machines with several networks, and where some clients mount by IPv4 and
# others by IPv6: a client is sent only to a peer with an address of its IP version.
# Default: the address from which this peer reaches the metadata server, and the port of listen.
# advertise: [10.1.7.21, "[fd00::7:21]:2049"]

# Whether this peer serves clients and other peers. With false, it does not register, gossip or
# fetch blocks. Default true.
serve: true

cache:
  # A directory on a local disk that is used only for the cache. Required.
  path: /var/cache/p2pnfs
  # The maximum size of the cache on disk, in bytes: at least 16MiB. Blocks are compressed, which
  # about doubles the capacity for shared libraries. Required.
  bytes: 100GiB
  # The unit of caching and transfer: a power of two from 64KiB to 1MiB. Large blocks need fewer
  # requests and compress better; small blocks transfer less unneeded data. Use the same value on
  # all nodes, because peers cannot share blocks of different sizes. Changing it invalidates the
  # cache. Files of at least 4,096 blocks (1GiB by default) get blocks that are four times as
  # large, up to 1MiB. Default 256KiB.
  block_bytes: 256KiB
  # The memory for blocks, in bytes. Memory that is not needed for transfers or the disk write queue
  # caches decompressed blocks. Blocks in transit and those just received take up to 32MiB even if
  # this is less. The peer uses at most half of its cgroup's limit, because it also needs memory for
  # connections and for the indexes of its disk cache and of other peers' blocks.
  # Default: a 64th of the machine's memory, from 256MiB to 4GiB.
  # memory_bytes: 1GiB
  # The free space to leave on the cache's file system, even below "bytes". Default 1GiB.
  free_space_floor: 1GiB

placement:
  # Use the same placement section on all nodes; a peer ignores the metadata server's keys. See
  # docs/operate/tuning.md, and "p2pnfs-tune advise" to learn whether a change would help.
  #
  # In a zone of 64 peers or more, the number of peers in a rack that share the upload to another
  # rack (1 to 256). Lower values reach the last rack sooner but reduce throughput. With 16, a
  # rack of 40 feeds three racks. Use 256 if uplinks are no faster than a node's link. Default 16.
  turn_length: 16
  # The number of blocks on a peer's link at one time, not counting stalled uploads: 1 to 64.
  # On a fast link, a run of up to 16 blocks counts as one.
  # Too few leave the link idle; too many delay blocks that readers are waiting for. Default 4.
  upload_slots: 4
  # The least time for which a source may be unresponsive before its blocks are requested
  # elsewhere: 10ms to 60s. The timeout grows with the source's reply time. Lower values cause more
  # duplicate transfers. Default 300ms.
  hedge_after: 300ms

# The location of this node. Clients and peers prefer the nearest source, so a rack does not fetch a
# block that it already has. The metadata server's "localities" overrides these values, and also
# covers clients without a peer. A label that it uses is ignored here. All three keys are optional.
# Default: unknown.
locality:
  # The largest tier, such as a data centre.
  # zone: a
  # The rack within the zone.
  # rack: a7
  # The name of this machine within the rack.
  # node: a7-21

limits:
  # The maximum upload rate to other peers, in uncompressed bytes per second: at least 64KiB. It
  # does not apply to clients' reads. A limit slows down this peer's downloaders and makes them
  # prefer other sources. Default: no limit.
  # egress_bytes_per_second: 1GB
  # The maximum number of TCP connections; further ones are closed. One in 16 is reserved for hosts
  # with few connections, so that no host can lock out the others. Each connection uses a file
  # descriptor (raise LimitNOFILE accordingly) and tens of kilobytes. Default 16384.
  connections: 16384
  # The number of threads that serve clients (1 to 1024). The same number again download blocks.
  # Default: the number of processors that the peer may use.
  # threads: 8

gossip:
  # The UDP address for gossip. With 0.0.0.0, the peer announces the address from "advertise". Port
  # 0 selects a free port. Default 0.0.0.0:7946. On a node that gossips at an IPv6 address, 0.0.0.0
  # includes IPv6. Where UDP is blocked, gossip uses the NFS port as well and a problem is listed.
  listen: 0.0.0.0:7946
  # Additional members to join through: HOST or HOST:PORT (7946 by default). This is rarely needed,
  # because the metadata server supplies seeds at each registration. Default: none.
  # seeds: [mds.example.org:7946]
  # A file with the same cluster keys as on the metadata server, one per line, mode 0600. The peer
  # joins with any of them. SIGHUP reloads it. Required unless tls.cert_file is set.
  key_file: /etc/p2pnfs/key
  # The gossip timing, which should be the same on all nodes. "lan" is for one data centre: with 64
  # members, a crash is detected in 10 s and each node sends 230 bytes/s. "wan" is for round trips
  # of hundreds of milliseconds (one minute, 50 bytes/s). "local" is for tests on one machine (one
  # second, 1.3 kB/s). Default lan.
  preset: lan

# Certificates. No key in this section is required. SIGHUP reloads it and the files that it names.
tls:
  # A PEM file with the CAs that issue node certificates, if the site has its own. It requires
  # cert_file and key_file, and must then be set on all nodes. Default: none, and the metadata
  # server runs a CA in its state directory.
  # ca_file: /etc/p2pnfs/ca.crt
  # A PEM file with this node's certificate, followed by any intermediate CAs. Its subject
  # alternative names must include URI:p2pnfs://peer/NAME and each advertised IP address.
  # Default: none.
  # cert_file: /etc/p2pnfs/node.crt
  # A PEM file with the certificate's unencrypted ECDSA or RSA key. Only its owner and group may
  # have access to it. Default: none.
  # key_file: /etc/p2pnfs/node.key
  # A PEM file with the CAs whose certificates NFS clients may present for xprtsec=mtls. Use the
  # same file on all nodes. Default: the CAs that issue node certificates.
  # client_ca_file: /etc/p2pnfs/client-ca.crt

# Only for clients that mount with Kerberos.
kerberos:
  # The keytab with the key of nfs/NAME, where NAME is the reverse DNS name of this peer's address.
  # The peer's user must be able to read it. New keys in it take effect without a reload.
  # Default: the system's keytab.
  # keytab: /etc/p2pnfs/krb5.keytab

admin:
  # The HTTP address of the admin API and the dashboard. Everything that names paths, clients or
  # settings needs a token there. Default 127.0.0.1:9701.
  listen: 127.0.0.1:9701
  # A second HTTP address that serves only /metrics, /healthz and /readyz, without paths or clients.
  # Use it for Prometheus and probes, and keep "listen" on loopback. Default: none.
  # metrics_listen: 0.0.0.0:9700
  # Whether root and the daemon's user can run "p2pnfs" on this node without a token. They use a
  # Unix socket with mode 0600 in the daemon's directory below /run.
  # Default true.
  socket: true
  # A file with the token that permits every request: one line of 16 to 256 characters, mode 0600,
  # readable by the daemon's user. Create it with "p2pnfs key new --output FILE". SIGHUP reads the
  # file again. Default: none, and changes are possible only through the socket.
  # token_file: /etc/p2pnfs/admin-token
  # A file with another token, which permits only reading, as the dashboard does. Default: none.
  # read_token_file: /etc/p2pnfs/read-token
  # The PEM files with which "listen" serves HTTPS instead of HTTP. Set them if tokens cross a
  # network. SIGHUP reads the files again. Default: none.
  tls:
    # The server's certificate, followed by any intermediate CAs. Default: none.
    # cert_file: /etc/p2pnfs/admin.crt
    # The certificate's unencrypted key. Default: none.
    # key_file: /etc/p2pnfs/admin.key

# A directory in RAM, of this peer alone, in which the state of its mounts outlasts a restart. In a
# container it must be a volume. The unit's RuntimeDirectory= takes precedence. Default: /run/p2pnfs
# for /etc/p2pnfs/peer.yml, and otherwise a name in /run or /dev/shm that depends on this file's path.
# runtime_dir: /run/p2pnfs

# trace, debug, info, notice, warning, error or critical. "debug" adds a line for every connection,
# "trace" one for every operation. Default notice.
log_level: notice

# The format of the log on standard error: "text", or "json" for one object per line with time
# (seconds since 1970), level, message and facts. Default text.
log_format: text
