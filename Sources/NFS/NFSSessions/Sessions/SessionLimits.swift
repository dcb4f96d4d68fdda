import NFSv4

/// The limits that a server applies to clients and sessions.
public struct SessionLimits: Sendable {
  /// The maximum size of a request in bytes, including all headers.
  public var maxRequestBytes: UInt32 = 1024 * 1024 + 16 * 1024
  /// The maximum size of a reply in bytes, including all headers.
  public var maxResponseBytes: UInt32 = 1024 * 1024 + 16 * 1024
  /// The maximum size in bytes of a reply that is cached for a retry.
  public var maxCachedResponseBytes: UInt32 = 8 * 1024
  /// The maximum number of operations in one COMPOUND.
  public var maxOperations: UInt32 = 64
  /// The maximum number of slots, and therefore of concurrent requests, per session.
  public var maxSlots: UInt32 = 64
  /// The slots of a client on a far host that asks for `maxSlots` or more. Its requests spend most
  /// of their time on the link, and a slot takes memory only once it is used.
  public static let farSlots: UInt32 = 256
  /// The maximum number of concurrent callbacks per session.
  public var maxBackSlots: UInt32 = 16
  /// The maximum number of sessions per client. Further ones get NFS4ERR_NOSPC.
  public var sessionsPerClient = 16
  /// The maximum number of clients, confirmed or not. At the limit, a new client evicts the oldest
  /// unconfirmed one, or else the longest idle one that has no session and no state. If there is
  /// none, it gets NFS4ERR_DELAY.
  public var clients: Int
  /// The maximum number of clients per address, with the same eviction rule, so that one host
  /// cannot lock out the others. It is half of `clients`, because hosts behind one NAT share it.
  public var clientsPerAddress: Int
  /// The maximum number of sessions of all clients. Further ones get NFS4ERR_DELAY.
  public var sessions: Int
  /// The maximum total size in bytes of cached replies. A host that uses more than its share of the
  /// remaining space gets no further replies cached, and a retry then gets
  /// NFS4ERR_RETRY_UNCACHED_REP.
  public var cachedReplyBytes = 256 * 1024 * 1024

  /// How long a client may keep its state after its lease has ended, as with the kernel's server.
  public static let courtesyTime = Duration.seconds(24 * 3600)
  /// The same for a client that has locks or may write. It is shorter because the server cannot see
  /// a local process that polls for a lock, and peers do not serve a file that is open for writing.
  public static let exclusiveCourtesyTime = Duration.seconds(15 * 60)

  public init(clients: Int = 65_536) {
    self.clients = clients
    clientsPerAddress = (clients + 1) / 2
    sessions = 2 * clients
  }

  /// The sizes of a lone SEQUENCE and of its reply: RPC header, COMPOUND header and operation. A
  /// smaller fore channel is NFS4ERR_TOOSMALL (RFC 8881 §18.36.3).
  static let minRequestBytes: UInt32 = 40 + 12 + 36
  static let minResponseBytes: UInt32 = 24 + 12 + 44
  /// The corresponding sizes for CB_SEQUENCE on the backchannel. Every callback has a second
  /// operation.
  static let minBackRequestBytes: UInt32 = 40 + 16 + 40
  static let minBackResponseBytes: UInt32 = 24 + 12 + 40
  static let minBackOperations: UInt32 = 2
  /// The minimum sizes that this server's callbacks need. A session that offers less is created
  /// without a backchannel.
  static let usableBackRequestBytes: UInt32 = 512
  static let usableBackResponseBytes: UInt32 = 256
}

/// The identity that the server reports in EXCHANGE_ID (RFC 8881 §18.35).
public struct ServerIdentity: Sendable {
  public var owner: ServerOwner4
  public var scope: [UInt8]
  /// The server's pNFS roles: metadata server, data server or non-pNFS server.
  public var roles: Exchgid4Flags
  public var implementation: NfsImplId4?
  /// Identifies this run of the server. It is the upper half of every client ID.
  public var instance: UInt32
  /// The lease time: a client that sends no request for this long may lose its state.
  public var leaseSeconds: UInt32

  public init(
    owner: ServerOwner4, scope: [UInt8], roles: Exchgid4Flags, implementation: NfsImplId4?,
    instance: UInt32, leaseSeconds: UInt32
  ) {
    self.owner = owner
    self.scope = scope
    self.roles = roles
    self.implementation = implementation
    self.instance = instance
    self.leaseSeconds = leaseSeconds
  }
}
