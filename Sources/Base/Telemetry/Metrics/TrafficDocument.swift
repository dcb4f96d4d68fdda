/// The NFS requests that one node has served since it started: the response to `GET /v1/traffic`.
/// To get rates, divide the difference of two documents by the difference of their ``seconds``.
public struct TrafficDocument: Codable, Hashable, Sendable {
  /// The totals of a set of requests.
  public struct Usage: Codable, Hashable, Sendable {
    /// The number of COMPOUNDs.
    public var requests = 0
    /// The number of operations in them, including SEQUENCE and PUTFH.
    public var operations = 0
    /// The bytes of file data that READ and READ_PLUS returned.
    public var readBytes = 0
    /// The bytes of file data that WRITE stored.
    public var writtenBytes = 0
    /// The sum of the COMPOUNDs' latencies.
    public var seconds = 0.0

    /// Creates totals of zero.
    public init() {}

    /// Adds the totals of further requests.
    @inlinable public mutating func add(_ other: Usage) {
      requests &+= other.requests
      operations &+= other.operations
      readBytes &+= other.readBytes
      writtenBytes &+= other.writtenBytes
      seconds += other.seconds
    }
  }

  /// The totals of one kind of NFS operation.
  public struct Operation: Codable, Hashable, Sendable {
    /// The name in the RFC, such as `READ`.
    public var name: String
    /// How often it ran, whatever the result.
    public var count: Int
    /// How often its status was not NFS4_OK.
    public var errors: Int
    /// Nil for SEQUENCE and PUTFH, whose time counts towards the operation that follows them.
    public var latencies: Latencies?

    /// Creates an entry.
    public init(name: String, count: Int, errors: Int, latencies: Latencies?) {
      self.name = name
      self.count = count
      self.errors = errors
      self.latencies = latencies
    }
  }

  /// The requests whose last filehandle was in one export.
  public struct Export: Codable, Hashable, Sendable {
    /// A hash of the export's path. It is the same on all nodes and after restarts.
    public var id: UInt32
    /// The path that clients mount; nil on a peer and for an export that was removed.
    public var path: String?
    /// The totals of the requests.
    public var usage: Usage

    /// Creates an entry.
    public init(id: UInt32, path: String?, usage: Usage) {
      self.id = id
      self.path = path
      self.usage = usage
    }
  }

  /// The requests from one IP address. Its totals can fall, because idle entries expire.
  public struct Client: Codable, Hashable, Sendable {
    /// The IP address.
    public var address: String
    /// The time since its last request.
    public var idleSeconds: Int
    /// The totals of its requests.
    public var usage: Usage

    /// Creates an entry.
    public init(address: String, idleSeconds: Int, usage: Usage) {
      self.address = address
      self.idleSeconds = idleSeconds
      self.usage = usage
    }
  }

  /// The time since the node began to count; 0 on a standby.
  public var seconds = 0.0
  /// The operations that have occurred, by operation number.
  public var operations: [Operation] = []
  /// The exports, by ID. A peer lists only those that were used.
  public var exports: [Export] = []
  /// The clients, starting with the most recently active.
  public var clients: [Client] = []
  /// The number of clients, including those that a limit kept out of ``clients``.
  public var clientCount = 0

  /// Creates a document without any traffic.
  public init() {}
}
