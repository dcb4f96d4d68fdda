/// The raw measurements of one storm.
public struct StormMeasurement: Codable, Equatable, Sendable {
  /// The fault, if any, that was injected into a peer.
  public enum Fate: String, Codable, Sendable {
    case unharmed
    /// The peer's link is slower than those of the other peers.
    case slow
    case killed
    case stopped
    /// It joined after the others had finished.
    case late
  }

  /// One peer and its reader.
  public struct Peer: Codable, Equatable, Sendable {
    public var name: String
    /// The rack number, starting at 1.
    public var rack: Int
    /// The link's bandwidth in bits per second.
    public var linkRate: Int
    public var fate: Fate
    /// The reader's start time, in seconds after the first reader's.
    public var startSeconds: Double
    /// The reader's results, or nil if it did not finish.
    public var reader: ReaderResult?
    /// The counters of the peer's link.
    public var interface: InterfaceTable.Counters
    /// The increase in the daemon's counters during the run, by name.
    public var counters: [String: Int]
    /// The daemon's CPU time.
    public var cpuSeconds: Double
    /// The daemon's resident memory when it became ready, including the program's code.
    public var idleBytes: Int?
    /// The daemon's peak resident memory minus `cache.memory_bytes`, and at least 0.
    public var overheadBytes: Int?

    enum CodingKeys: String, CodingKey {
      case name, rack, fate, reader, interface, counters
      case idleBytes = "idle_bytes"
      case overheadBytes = "overhead_bytes"
      case linkRate = "link_rate"
      case startSeconds = "start_seconds"
      case cpuSeconds = "cpu_seconds"
    }

    public init(
      name: String, rack: Int, linkRate: Int, fate: Fate, startSeconds: Double = 0,
      reader: ReaderResult? = nil, interface: InterfaceTable.Counters = .init(),
      counters: [String: Int] = [:], cpuSeconds: Double = 0
    ) {
      self.name = name
      self.rack = rack
      self.linkRate = linkRate
      self.fate = fate
      self.startSeconds = startSeconds
      self.reader = reader
      self.interface = interface
      self.counters = counters
      self.cpuSeconds = cpuSeconds
    }
  }

  /// The measurements of the MDS.
  public struct Server: Codable, Hashable, Sendable {
    /// The counters of the MDS's link.
    public var interface: InterfaceTable.Counters
    /// The increase in the MDS's counters during the run, by name.
    public var counters: [String: Int]
    public var cpuSeconds: Double

    enum CodingKeys: String, CodingKey {
      case interface, counters
      case cpuSeconds = "cpu_seconds"
    }

    public init(
      interface: InterfaceTable.Counters = .init(), counters: [String: Int] = [:],
      cpuSeconds: Double = 0
    ) {
      self.interface = interface
      self.counters = counters
      self.cpuSeconds = cpuSeconds
    }
  }

  /// Cumulative totals at one point in the run.
  public struct Sample: Codable, Hashable, Sendable {
    public var seconds: Double
    /// The bytes sent on the MDS's link, including frame headers.
    public var mdsSentBytes: Int
    /// The bytes sent on the peers' links, including frame headers.
    public var peersSentBytes: Int
    /// The bytes of file data that readers received.
    public var readBytes: Int

    enum CodingKeys: String, CodingKey {
      case seconds
      case mdsSentBytes = "mds_sent_bytes"
      case peersSentBytes = "peers_sent_bytes"
      case readBytes = "read_bytes"
    }

    public init(seconds: Double, mdsSentBytes: Int, peersSentBytes: Int, readBytes: Int) {
      self.seconds = seconds
      self.mdsSentBytes = mdsSentBytes
      self.peersSentBytes = peersSentBytes
      self.readBytes = readBytes
    }
  }

  /// What a peer uses after the storm, as the mean over all peers.
  public struct Idle: Codable, Equatable, Sendable {
    /// The wake-ups per second of all threads, including the supervisor's.
    public var wakeups = 0.0
    /// The CPU seconds per second.
    public var cpu = 0.0
    /// The TCP sockets.
    public var sockets = 0.0

    public init() {}
  }

  public var peers: [Peer]
  public var mds: Server
  /// The bytes on each inter-rack link in both directions, including frame headers.
  public var rackLinkBytes: [Int]
  public var samples: [Sample]
  /// The bytes on the wire that the MDS sent while the late peer read, or nil if there was none.
  public var lateMDSSentBytes: Int?
  public var coreCount: Int
  public var idle: Idle?
  /// The nodes and racks that the MDS named as slow; nil unless it was asked.
  public var culprits: [String]?

  enum CodingKeys: String, CodingKey {
    case peers, mds, samples, idle, culprits
    case rackLinkBytes = "rack_link_bytes"
    case lateMDSSentBytes = "late_mds_sent_bytes"
    case coreCount = "cores"
  }

  public init(
    peers: [Peer], mds: Server, rackLinkBytes: [Int] = [], samples: [Sample] = [],
    lateMDSSentBytes: Int? = nil, coreCount: Int = 1
  ) {
    self.peers = peers
    self.mds = mds
    self.rackLinkBytes = rackLinkBytes
    self.samples = samples
    self.lateMDSSentBytes = lateMDSSentBytes
    self.coreCount = coreCount
  }
}
