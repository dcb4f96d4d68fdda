# The metadata server exports directories over NFSv4.1 and 4.2 and directs clients' reads to peers.
# Start it with:              p2pnfsd --config mds.yml
# Check a configuration with: p2pnfs config check FILE
#
# This file lists every key. Keys marked "Required" must be set; the others have the stated default.
# Sizes are bytes, or 512KiB, 512MiB, 10GiB (powers of 1024), or 10MB, 10GB (powers of 1000). Keys
# that are commented out show sample values.

# The daemon's role: mds or peer. Required.
role: mds

# The NFS address: ADDRESS:PORT. "[::]:2049" accepts IPv6 and IPv4. Port 0 selects a free port,
# which is printed when the server is ready. Ports below 1024 need CAP_NET_BIND_SERVICE. Default
# 0.0.0.0:2049.
listen: 0.0.0.0:2049

# Another port at that address, for nodes that joined when listen had this port. Default: none.
# second_port: 2051

# true while the kernel's NFS server exports the same files. All exports are then read-only and
# have that server's clients, and this one takes no kernel lease, which would delay the other's
# writers. false accepts those delays.
# Default: like false, but a shared directory is reported as a problem.
# trial: false

# The ADDRESS or ADDRESS:PORT at which peers reach this server, if it is behind NAT or has several
# networks. It is announced in gossip. Forward the port of gossip.listen under the same number.
# With "failover", set it to the service address that clients mount instead. The server's
# certificate then names it, and gossip uses the default.
# Default: the local address of the first peer's connection, and the port of listen.
# advertise: 192.0.2.10

# The exported directories. Required: 1 to 1000 entries. SIGHUP reloads the list without
# interrupting the clients of unchanged exports.
exports:
  - # The absolute path of the directory on this machine. Required, unless "filer" is set.
    path: /srv/images
    # A directory of another NFS server, instead of "path" and "mountpoint". The MDS calls that
    # server itself, and needs no mount. A host alone stands for all of its exports, below "pseudo",
    # with the rights that it gives each node. That needs "filer_version", and no "clients" or
    # options of clients. Default: none.
    # filer: filer.example.org:/images
    # Its version of NFS: "4.2", "4.1" or "3". Default: the newest that works.
    # filer_version: "4.2"
    # Its port. Default: 2049, or with NFSv3 the one that its rpcbind reports.
    # filer_port: 2049
    # A PEM file with the CAs of its certificate, which must name HOST. This turns on RPC-with-TLS.
    # MOUNT and NLM of NFSv3 stay unencrypted. Default: none.
    # filer_ca_file: /etc/p2pnfs/filer-ca.crt
    # A PEM file with this server's certificate, if the filer requires mutual TLS. Default: none.
    # filer_cert_file: /etc/p2pnfs/filer-client.crt
    # A PEM file with its unencrypted key. Each connection reads all three files. Default: none.
    # filer_key_file: /etc/p2pnfs/filer-client.key
    # Whether it may grant write delegations. Set false only if they are switched off there, which
    # saves reading files again at a Linux 7.2 filer. Default true.
    # filer_delegates: true
    # Whether locks apply only between the clients of this MDS, for a filer without locks. They then
    # do not exclude its other clients. Default false.
    # local_locks: false
    # The path that clients mount, as in mds:/images. It must be unique. Default: same as path.
    pseudo: /images
    # If "pseudo" is below another export, which of the two applies to that export's clients:
    # exclusive (only this one), inner_first or outer_first. Default exclusive.
    nesting: exclusive
    # Whether file systems that are mounted below the path are exported too. With false, each
    # appears as an empty directory. Default false, but true for a filer, which decides that itself.
    crossmnt: false
    # The export's path or a directory above it. Until a file system is mounted there, the export's
    # clients wait, and the other exports are served. Default: none.
    # mountpoint: /srv/images
    # ro (read-only) or rw. Changes to names and attributes are synced before they are acknowledged,
    # so the disk's flush rate limits them. (The owner and times of a symbolic link are synced
    # within seconds.) With systemd, rw also needs the path in ReadWritePaths= (systemctl edit
    # p2pnfs-mds). Default ro.
    access: ro
    # The clients that may use it, including the peers. In order of precedence: addresses and host
    # names, ranges (the narrowest first), wildcards ("*.example.org"), netgroups ("@nodes") and
    # "*". An entry such as {host: admin, access: rw, squash: none} overrides access, secure,
    # xprtsec, sec, squash, anonuid, anongid or async for its hosts. Required without clients_from.
    # This value admits only the server itself: add your networks, such as 10.0.0.0/8.
    clients: [127.0.0.1]
    # A file in the format of exports(5) that replaces "clients" and the options of its entries. The
    # server follows it within two seconds. See docs/reference/exports.md. Default: none.
    # clients_from: /etc/exports
    # Whether requests must come from a source port below 1024, here and at the peers. Only root can
    # use such a port, and Linux mounts do by default. With false, every user of a client can claim
    # any user ID; it is needed for noresvport mounts and for NAT that changes ports. Default true.
    secure: true
    # The accepted protections of clients' connections, here and at the peers: none, tls, or mtls
    # (TLS with a client certificate). See 'p2pnfs tls --help'. Default [none, tls, mtls].
    xprtsec: [none, tls, mtls]
    # How clients identify their users, best first: sys (the client states user IDs), krb5
    # (Kerberos), krb5i (with checksums) or krb5p (with encryption). Without sys, every file is
    # private, so peers need serve.private, and serve.metadata has no effect. Default [sys].
    sec: [sys]
    # Which users are mapped to the anonymous user: root, all or none. With "none", root on any
    # client can read every file. Default root.
    squash: root
    # The user ID under which squashed and unauthenticated requests are carried out. Default 65534.
    anonuid: 65534
    # The group ID for the same requests. Default 65534.
    anongid: 65534
    # Whether changes are acknowledged before they are on disk. If this machine then crashes, they
    # are lost without an error on any client. Default false.
    async: false
    # Whether this server looks up a user's supplementary groups in its own user database instead of
    # using the list in the request, which holds at most 16. A user that this host does not know has
    # only the primary group. Results are cached for a minute, or until SIGHUP. Default false.
    manage_gids: false
    # Whether reading a file updates its access time. With storage, the disk or the filer decides,
    # and reads served by peers count too. relatime also reports a disk that keeps no access times,
    # and noatime updates none. The ctime never changes. The systemd unit needs ReadWritePaths= with
    # a local path, except for noatime. Default storage.
    atime: storage
    # At a filer, or if the path is on a network file system: for how long peers answer before they
    # have a directory checked again, 0 to 86400. 0 checks at each open. A long time suits software
    # and data sets, and "p2pnfs refresh" ends it. Above 3, cached files also stay readable for this
    # time while a filer does not reply. Default 3.
    # revalidate_seconds: 3
    # The files that peers may cache and serve. Clients read all others from the MDS. An admitted
    # peer can fetch the allowed public files. Each list has at most 256 patterns, relative
    # to path: * matches within a name and ** across directories; ?, [a-z] and {a,b} work as in the
    # shell. As in .gitignore, a pattern without a slash matches at any depth, and the name of a
    # directory covers its contents. In "exclude", so does a wildcard that matches a directory.
    # An exclusion may also begin with the export's name or with /mnt/NAME, and ".pem" there also
    # means "*.pem". Write ? for a space. Quote the patterns, because * is special in YAML.
    serve:
      # A file must match one of these patterns. Default, and with []: all files.
      # include: ["**"]
      # A file must match none of these patterns. Default: none.
      # exclude: ["*.{key,pem}", /private]
      # The size of the largest file that peers serve, in bytes. Default: no limit.
      # max_size: 1TiB
      # The addresses or ranges of the peers that may serve this export; [] allows none.
      # Default: all peers.
      # peers: [10.1.0.0/16]
      # Whether the peer on a client's node also serves names and attributes, so that programs that
      # open many small files do not load this server. Such a mount waits while its peer is down.
      # See "Metadata on peers" in docs/reference/exports.md. Default true, except if "peers" is [],
      # if the export requires Kerberos or lies within one that has this off, or if this server
      # offers no layouts.
      # metadata: false
      # Whether peers also serve files that not every user may read. They are then stored
      # unencrypted on the cache disks. See "Private files" in docs/deploy/security.md. Default false.
      # private: true
      # Whether a peer asks for a user's rights to each file. By default it asks once for all files
      # with the same owner, group, mode, ACL and SELinux label. Set it if a security module
      # decides by anything else. Filers and FUSE daemons are always asked. Default false.
      # check_each_file: true

# The directory for persistent state: the secret that authenticates filehandles and blocks, client
# recovery records, and the filehandle index. Put it on a local disk and back it up. If it is lost,
# clients must remount and peers refetch all blocks. Required.
state_dir: /var/lib/p2pnfs

# How long an unresponsive client or peer is sure to keep its state, in seconds: 5 to 3600. After
# that, a client keeps it until it is needed, for at most 24 hours. A short lease detects dead nodes
# sooner and shortens the grace period after a restart. A long lease reduces idle traffic and lets
# peers serve for longer while this server is down. Default 90, or 20 with failover, because
# clients' reconnection timers follow it.
# lease_seconds: 90

# Lets several metadata servers with this configuration elect a leader in etcd, which then also
# stores their state. The others wait as standbys. See docs/deploy/failover.md. Default: a single server.
failover:
  # The name that these servers share. Their keys in etcd are under /p2pnfs/NAME/. Required.
  # Before you start a second cluster in one etcd, run `etcdctl put /p2pnfs/NAME/new yes`.
  # cluster: images
  # The client URLs of all etcd members, 1 to 16. etcd stores the cluster's secrets, so http:// is
  # accepted only for loopback addresses. Required.
  # endpoints: [https://10.0.0.5:2379, https://10.0.0.6:2379, https://10.0.0.7:2379]
  # A PEM file with the CAs that issued etcd's certificates. Required for https://.
  # ca_file: /etc/p2pnfs/etcd-ca.crt
  # A PEM file with the client certificate that this server presents to etcd. Default: none.
  # cert_file: /etc/p2pnfs/etcd.crt
  # A PEM file with that certificate's unencrypted key. Default: none.
  # key_file: /etc/p2pnfs/etcd.key
  # How long after the leader's last renewal a standby takes over, in seconds: 3 to 60. With a
  # shorter lease, a brief stall of etcd or of the leader causes a needless failover. Default 5.
  # lease_seconds: 5
  # Whether locks apply only between p2pnfs clients. They then survive the failure of the leader's
  # host, but do not exclude the other clients of a shared file system. Set it only if all programs
  # that lock a file use it through p2pnfs, and on all servers alike. Default false.
  # local_locks: false

# "files" directs reads to peers with pNFS file layouts, and requires gossip.key_file. With "none",
# clients read everything from this server and peers cannot register. Default files; without a key
# file, no layouts are issued.
layouts: files

placement:
  # Use the same placement section on all nodes; each role reads the keys that apply to it. See
  # docs/operate/tuning.md, and "p2pnfs-tune advise" to learn whether a change would help.
  #
  # Clients that mount the metadata server get no layout for a file smaller than this, and read it
  # from that server. For a small file, authorizing a peer costs about as much as serving the file.
  # It does not affect mounts of a peer. Used by the metadata server. Bytes. Default 0.
  min_file_bytes: 0
  # Files up to this size are read from the metadata server on their first open, and from peers
  # after that. Most small files are read only once, so this lowers latency, but it costs one extra
  # copy of each file that is read again. It is suspended while more than one open in nine is such a
  # repeat, as in a boot storm. Used by the metadata server. Bytes; 0 disables it. Default 16KiB.
  first_read_bytes: 16KiB
  # How far from a client its data server may be: node, rack, zone or any. A client without a peer
  # within that distance reads from the metadata server. "node" keeps a faulty or compromised node
  # from affecting the clients of other nodes, unless it can advertise their addresses; see
  # peer_addresses. It does not limit where peers fetch blocks. With another value, clients
  # without a peer should run p2pnfs-watchdog; see docs/deploy/mounting.md. Only the
  # metadata server uses this key. Default node.
  max_distance: node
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
  # How much shorter another peer's send queue must be before the metadata server moves a client to
  # it (0ms to 60s). This affects only clients that have no peer on their own node, and only with a
  # greater max_distance. Lower values relieve busy peers sooner; higher values cache fewer blocks
  # twice. Default 100ms.
  client_hysteresis: 100ms
  # The number of blocks on the metadata server's link at one time, not counting stalled
  # uploads (1 to 256). Default 6.
  origin_slots: 6
  # The metadata server itself serves the first, fast reader of an uncached file of 64 MiB or more,
  # unless it sends more than this many MB/s to other hosts (0 to 10000). That reader does not wait
  # for hashing and compression, but a second one costs another copy. It never applies to far
  # storage. 0 disables it. Default 10.
  direct_load: 10

# The location of this server. The peers nearest to it are preferred as seeders, so that each block
# crosses a slow link only once. All three keys are optional. Default: unknown, and any peer may
# seed.
locality:
  # The largest tier, such as a data centre.
  # zone: a
  # The rack within the zone. It need not contain any peers.
  # rack: storage
  # The name of this machine within the rack.
  # node: mds

# The locations of clients and peers, by address. Clients and peers prefer sources on the same node,
# then in the same rack, then in the same zone. Each entry needs cidr and at least one of zone, rack
# and node; the longest matching prefix applies. An entry overrides a peer's own "locality". If
# there is any entry, a client that none covers is never sent to a peer on another host. SIGHUP
# applies changes to running clients and peers. Default: none; peers use their own "locality", and
# only a peer with the client's address counts as near. A peer cannot declare a label that appears
# here, so the entries must cover the peers as well as their clients.
# localities: [{cidr: 10.1.0.0/16, zone: a}, {cidr: 10.1.7.0/24, zone: a, rack: a7}]

# The ranges in which a peer may advertise addresses other than the one it connects from and those
# in its certificate. Such an address is used only after this server has reached that peer there by
# TLS. Use [] unless peers are behind address translation or on several networks. Default: all.
# peer_addresses: [10.2.0.0/16]

gossip:
  # The UDP address for gossip. Gossip starts when the first peer registers. With 0.0.0.0, the
  # server announces the address that this peer connected to. Port 0 selects a free port. Default
  # 0.0.0.0:7946. On a node that gossips at an IPv6 address, 0.0.0.0 includes IPv6. Where UDP is
  # blocked, gossip uses the NFS port as well and a problem is listed.
  listen: 0.0.0.0:7946
  # A file with 1 to 16 cluster keys, one per line. A host needs one of them to join, and is shut
  # out when its last key is removed from this file. Create it with "p2pnfs key new --output FILE"
  # and copy it to every node with mode 0600. SIGHUP reloads it. Default: none, which makes this an
  # NFS server without peers.
  key_file: /etc/p2pnfs/key
  # The gossip timing, which should be the same on all nodes. "lan" is for one data centre: with 64
  # members, a crash is detected in 10 s and each node sends 230 bytes/s. "wan" is for round trips
  # of hundreds of milliseconds (one minute, 50 bytes/s). "local" is for tests on one machine (one
  # second, 1.3 kB/s). Default lan.
  preset: lan

# Certificates. No key in this section is required. SIGHUP reloads it and the files that it names.
tls:
  # Whether new nodes can obtain a certificate with the cluster key. Nodes that have joined keep
  # renewing theirs. Default true, or false with cert_file.
  # join: false
  # How long the node certificates that this server issues are valid, 10s to 3650d. Nodes renew them
  # after half of that time. Not used with cert_file. Default 30d.
  # certificate_lifetime: 30d
  # Up to 32 further names or addresses under which clients mount this server with TLS. Its
  # certificate always lists its host name, "advertise" and the addresses that it listens on (at
  # most 128). Not used with cert_file. Default: none.
  # names: [nfs.example.org]
  # A PEM file with the CAs that issue node certificates, if the site has its own. It requires
  # cert_file and key_file, and must then be set on all nodes. Default: none, and the metadata
  # server runs a CA in its state directory.
  # ca_file: /etc/p2pnfs/ca.crt
  # A PEM file with this node's certificate, followed by any intermediate CAs. Its subject
  # alternative names must include URI:p2pnfs://mds/NAME and the names that clients mount.
  # Default: none.
  # cert_file: /etc/p2pnfs/node.crt
  # A PEM file with the certificate's unencrypted ECDSA or RSA key. Only its owner and group may
  # have access to it. Default: none.
  # key_file: /etc/p2pnfs/node.key
  # A PEM file with the CAs whose certificates NFS clients may present for xprtsec=mtls. Use the
  # same file on all nodes. Default: the CAs that issue node certificates.
  # client_ca_file: /etc/p2pnfs/client-ca.crt

# Only for exports whose "sec" lists a Kerberos flavor.
kerberos:
  # The keytab with the key of nfs/NAME, where NAME is the host name that clients mount. New keys in
  # it take effect without a reload. Default: the system's keytab.
  # keytab: /etc/krb5.keytab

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

limits:
  # The maximum number of TCP connections; further ones are closed. One in 16 is reserved for hosts
  # with few connections, so that no host can lock out the others. Each connection uses a file
  # descriptor (raise LimitNOFILE accordingly) and tens of kilobytes. A node needs up to four, and
  # as many as its mounts' nconnect. Default 131072.
  connections: 131072
  # The maximum number of NFS clients, in which a peer counts as one. A node needs up to three. One
  # address may have half of them, which suffices for 10,000 nodes behind NAT. Default 65536.
  clients: 65536
  # The maximum number of delegations that one client holds; it opens further files without one.
  # Keep this below 5000: at that number Linux 7.2 returns all its delegations at once, which costs
  # more RPCs than having none. 0 gives clients no delegations. Default 4500.
  delegations_per_client: 4500

# trace, debug, info, notice, warning, error or critical. "debug" adds a line for every connection,
# "trace" one for every operation. Default notice.
log_level: notice

# The format of the log on standard error: "text", or "json" for one object per line with time
# (seconds since 1970), level, message and facts. Default text.
log_format: text
