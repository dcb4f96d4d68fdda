import Foundation

/// The kernel's NFS server in a guest. It serves NFSv3 and 4.2, with locks and no grace period.
public struct Filer: Sendable {
  /// A version of NFS, as the mount option `vers` names it.
  public enum Version: String, CaseIterable, Sendable {
    case v3 = "3"
    case v4 = "4.2"
  }

  /// The work that the server has done.
  public struct Counts: Encodable, Sendable {
    /// The number of NFS RPCs. A COMPOUND is one, and NFSv3's lock protocol is not counted.
    public var requests = 0
    /// The number of each NFSv3 procedure and NFSv4 operation that has occurred.
    public var operations: [String: Int] = [:]
    /// The bytes sent on the network, headers included.
    public var bytes = 0
    /// The bytes received.
    public var receivedBytes = 0
    /// The cache flushes of all disks.
    public var flushes = 0
    /// The journal commits of all disks.
    public var commits = 0
  }

  /// The names of the columns of two lines of /proc/net/rpc/nfsd.
  private static let operationNames = [
    "proc3": """
    NULL GETATTR SETATTR LOOKUP ACCESS READLINK READ WRITE CREATE MKDIR SYMLINK MKNOD REMOVE RMDIR
    RENAME LINK READDIR READDIRPLUS FSSTAT FSINFO PATHCONF COMMIT
    """,
    "proc4ops": """
    0 1 2 ACCESS CLOSE COMMIT CREATE DELEGPURGE DELEGRETURN GETATTR GETFH LINK LOCK LOCKT LOCKU
    LOOKUP LOOKUPP NVERIFY OPEN OPENATTR OPEN_CONFIRM OPEN_DOWNGRADE PUTFH PUTPUBFH PUTROOTFH READ
    READDIR READLINK REMOVE RENAME RENEW RESTOREFH SAVEFH SECINFO SETATTR SETCLIENTID
    SETCLIENTID_CONFIRM VERIFY WRITE RELEASE_LOCKOWNER BACKCHANNEL_CTL BIND_CONN_TO_SESSION
    EXCHANGE_ID CREATE_SESSION DESTROY_SESSION FREE_STATEID GET_DIR_DELEGATION GETDEVICEINFO
    GETDEVICELIST LAYOUTCOMMIT LAYOUTGET LAYOUTRETURN SECINFO_NO_NAME SEQUENCE SET_SSV TEST_STATEID
    WANT_DELEGATION DESTROY_CLIENTID RECLAIM_COMPLETE ALLOCATE COPY COPY_NOTIFY DEALLOCATE IO_ADVISE
    LAYOUTERROR LAYOUTSTATS OFFLOAD_CANCEL OFFLOAD_STATUS READ_PLUS SEEK WRITE_SAME CLONE GETXATTR
    SETXATTR LISTXATTRS REMOVEXATTR
    """,
  ]

  /// Returns the name that RFC 1813 gives a procedure, or else its number.
  public static func nameOfVersion3Procedure(_ number: Int) -> String {
    let names = operationNames["proc3", default: ""].split(whereSeparator: \.isWhitespace)
    return names.dropFirst(number).first.map(String.init) ?? "number \(number)"
  }

  /// Starts the daemons that NFSv3 needs on both sides, unless they run. It hides the host's
  /// nfs.conf, with which the server would ignore the groups that clients send.
  static let startLockDaemons = """
    set -e
    if [ ! -d /run/rpcbind ]; then
      busybox mount -t tmpfs none /var/lib/nfs
      mkdir /run/rpcbind /var/lib/nfs/sm /var/lib/nfs/sm.bak
      touch /run/nfs.conf
      busybox mount -o bind /run/nfs.conf /etc/nfs.conf
      rpcbind
      rpc.statd --no-notify
    fi
    """

  public let guest: Guest

  /// Boots a server that exports /mnt, a tmpfs, as the root of NFSv4. Root is not squashed there.
  /// The environment variable LAB_FILER_KERNEL gives it another kernel than the other guests.
  /// - Parameters:
  ///   - delegates: false switches delegations off.
  ///   - managesGroups: whether it ignores the supplementary groups that clients send
  ///     (`manage-gids`), and uses those of ``setAccounts(_:)``.
  ///   - leaseSeconds: the lease of its NFSv4 clients.
  /// - Throws: ``LabError`` if the guest or a daemon does not start.
  public init(
    _ name: String = "filer", on node: Node, delegates: Bool = true, managesGroups: Bool = false,
    leaseSeconds: Int = 90, modules: [String] = []
  ) async throws {
    guard Command.locate("rpc.mountd") != nil else {
      throw LabError("rpc.mountd is not installed: apt-get install nfs-kernel-server")
    }
    guest = try await Guest.boot(
      name, on: node, userland: .whole, memoryMiB: 1024, modules: ["nfsd", "loop"] + modules,
      kernelRoot: ProcessInfo.processInfo.environment["LAB_FILER_KERNEL"])
    try await guest.check(
      """
      \(Self.startLockDaemons)
      echo \(delegates ? 1 : 0) > /proc/sys/fs/leases-enable
      cd /var/lib/nfs
      mkdir rpc_pipefs
      touch etab rmtab
      busybox mount -t rpc_pipefs none rpc_pipefs
      busybox mount -t nfsd none /proc/fs/nfsd
      echo 1048576 > /proc/fs/nfsd/max_block_size
      exportfs -i -o rw,fsid=0,no_subtree_check,no_root_squash '*:/mnt'
      nfsdcld
      rpc.mountd \(managesGroups ? "--manage-gids" : "")
      rpc.nfsd --grace-time 10 --lease-time \(leaseSeconds) 8
      echo Y > /proc/fs/lockd/nlm_end_grace
      """)
  }

  /// Mounts a new ext4 disk at /mnt/`name`. No timer commits its journal during a measurement.
  /// - Parameters:
  ///   - isCoarse: whether it has 128-byte inodes, whose timestamps are whole seconds.
  ///   - hasQuotas: whether it enforces users' quotas, which needs the module `quota_v2`.
  /// - Throws: ``LabError`` if a command fails.
  public func addDisk(_ name: String, isCoarse: Bool = false, hasQuotas: Bool = false) async throws
  {
    try await guest.check(
      """
      set -e
      mkfs.ext4 -q -I \(isCoarse ? 128 : 256) -E lazy_itable_init,lazy_journal_init,nodiscard \
        \(hasQuotas ? "-O quota" : "") /run/lab/\(name).disk 8G
      mkdir /mnt/\(name)
      busybox mount -t ext4 -o loop,noinit_itable,commit=3600\(hasQuotas ? ",usrquota" : "") \
        /run/lab/\(name).disk /mnt/\(name)
      """)
  }

  /// Mounts a new btrfs disk at /mnt/`name`.
  /// - Throws: ``LabError`` if a command fails.
  public func addBtrfsDisk(_ name: String) async throws {
    try await guest.check(
      """
      set -e
      truncate -s 2G /run/lab/\(name).disk
      mkfs.btrfs -q --nodiscard /run/lab/\(name).disk
      mkdir /mnt/\(name)
      busybox mount -t btrfs -o loop /run/lab/\(name).disk /mnt/\(name)
      """)
  }

  /// Exports the file system at /mnt/`name`, or replaces the options of that export.
  /// - Parameter options: those of exports(5), which squashes root by default.
  /// - Throws: ``LabError`` if exportfs(8) fails.
  public func export(_ name: String, options: String = "rw") async throws {
    try await guest.check(
      "exportfs -i -o \(options),no_subtree_check,fsid=$(stat -c %d /mnt/\(name)) '*:/mnt/\(name)'")
  }

  /// Replaces the accounts of a server that manages groups, with immediate effect. Other users have
  /// no supplementary groups there.
  /// - Throws: ``LabError`` if a command fails.
  public func setAccounts(_ users: [Guest.User]) async throws {
    let accounts = users.map { "u\($0.uid):x:\($0.uid):\($0.gid)::/:" }
    let groups = Set(users.flatMap(\.groups)).map { gid in
      "g\(gid):x:\(gid):"
        + users.filter { $0.groups.contains(gid) }.map { "u\($0.uid)" }.joined(separator: ",")
    }
    try await guest.check(
      """
      set -e
      replace() {
        file=$(mktemp)
        chmod 644 $file
        printf '%s\\n' $2 > $file
        busybox mount -o bind $file /etc/$1
      }
      replace passwd 'root:x:0:0::/: \(accounts.joined(separator: " "))'
      replace group 'root:x:0: \(groups.joined(separator: " "))'
      exportfs -f
      """)
  }

  /// Runs a script with the clock set back by three hours, so that the files it makes are old.
  /// - Throws: ``LabError`` if a command of the script fails.
  public func populate(_ script: String) async throws {
    try await guest.check(
      "set -e; date -s '-3 hours'\n\(script)\nsync; date -s '+3 hours'", within: .seconds(1800))
  }

  /// Mounts /mnt/`path` of this server on a guest that has the whole userland.
  /// - Throws: ``LabError`` if the mount fails.
  public func mount(
    _ path: String, on client: Guest, at directory: String, version: Version,
    options: String = "hard"
  ) async throws {
    try await client.check(
      """
      \(version == .v3 ? Self.startLockDaemons : "")
      mkdir -p \(directory)
      busybox mount -i -t nfs -o vers=\(version.rawValue),addr=\(guest.address),\(options) \
        \(guest.address):\(version == .v3 ? "/mnt" : "")/\(path) \(directory)
      """)
  }

  /// Restarts the server with a grace period of ten seconds. It forgets all state and all replies.
  /// - Parameters:
  ///   - disk: a disk that loses what has not been flushed. No file on it may be open.
  ///   - meanwhile: runs after the crash, before the server starts again.
  /// - Throws: ``LabError`` if a command fails, or the error of `meanwhile`.
  public func restart(crashed disk: String? = nil, meanwhile: () async throws -> Void = {})
    async throws
  {
    // The number is that of EXT4_IOC_SHUTDOWN, and 2 keeps it from flushing.
    let crash = disk.map {
      """
      python3 -Sc 'import fcntl, os
      fcntl.ioctl(os.open("/mnt/\($0)", 0), 0x8004587d, bytes([2, 0, 0, 0]))'
      exportfs -f
      device=$(busybox awk '$2 == "/mnt/\($0)" { print $1 }' /proc/mounts)
      exec 3< $device; busybox umount /mnt/\($0); busybox mount -t ext4 $device /mnt/\($0)
      """
    }
    try await guest.check("set -e; rpc.nfsd 0\n\(crash ?? "")")
    try await meanwhile()
    try await guest.check("set -e; rpc.nfsd --grace-time 10 8; sm-notify -f")
  }

  /// The port of ``startLossyRelay(oneIn:)``.
  public static let relayPort = 2050

  /// Relays NFS to the server, but closes the connection instead of passing on some of its replies.
  /// - Throws: ``LabError`` if it does not start.
  public func startLossyRelay(oneIn count: Int) async throws {
    let program = """
      import os, random, socket, struct, threading
      from socket import SOL_SOCKET, SO_LINGER, SO_REUSEADDR, SHUT_RD
      def requests(client, server):
        try:
          while data := client.recv(1 << 20): server.sendall(data)
          server.shutdown(SHUT_RD)
        except OSError: pass
      def relay(client, port):
        with client, socket.socket() as server:
          for end in client, server:
            end.setsockopt(SOL_SOCKET, SO_LINGER, struct.pack('ii', 1, 0))
            end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
          try:
            # The server recognizes a repeated call by its source port.
            server.setsockopt(SOL_SOCKET, SO_REUSEADDR, 1)
            server.bind(('127.0.0.2', port))
            server.connect(('127.0.0.1', 2049))
            sender = threading.Thread(target=requests, args=(client, server))
            sender.start()
            while (data := server.recv(1 << 20)) and random.randrange(\(count)):
              client.sendall(data)
            client.shutdown(SHUT_RD)
            sender.join()
          except OSError: pass
      listener = socket.create_server(('', \(Self.relayPort)))
      os.mkdir('/tmp/relay')
      while True:
        client, (_, port) = listener.accept()
        threading.Thread(target=relay, args=(client, port)).start()
      """
    _ = try guest.start("exec python3 -S \(guest.put(Array(program.utf8), as: "relay"))")
    try await guest.check("until [ -d /tmp/relay ]; do sleep 0.1; done")
  }

  /// Returns what the server did while `body` ran.
  /// - Throws: ``LabError`` if the guest is off, or the error of `body`.
  public func counts(during body: () async throws -> Void) async throws -> Counts {
    var counts = Counts()
    try await addTotals(to: &counts, sign: -1)
    try await body()
    try await addTotals(to: &counts, sign: 1)
    counts.operations = counts.operations.filter { $0.value != 0 }
    return counts
  }

  private func addTotals(to counts: inout Counts, sign: Int) async throws {
    let text = try await guest.check(
      """
      busybox awk 'FILENAME ~ /nfsd/; FILENAME ~ /stat/ { print "flushes", $16 }
        / transactions / { print "commits", $1 }' \
        /proc/net/rpc/nfsd /sys/block/loop*/stat /proc/fs/jbd2/*/info
      """)
    let link: InterfaceCounters = try await guest.counters()
    counts.bytes += sign * Int(link.sentBytes)
    counts.receivedBytes += sign * Int(link.receivedBytes)
    for line in text.split(separator: "\n") {
      let values = line.split(separator: " ").compactMap { Int($0) }.map { sign * $0 }
      switch String(line.prefix { $0 != " " }) {
      case "rpc": counts.requests += values[0]
      case "flushes": counts.flushes += values[0]
      case "commits": counts.commits += values[0]
      case let label:
        let names = Self.operationNames[label, default: ""].split(whereSeparator: \.isWhitespace)
        for (name, value) in zip(names, values.dropFirst()) {
          counts.operations[String(name), default: 0] += value
        }
      }
    }
  }
}
