/// The raw counters of a simulated or real boot storm, from which ``StormReport`` is computed. Byte
/// counts are of stored (compressed) blocks, without headers.
public struct StormCounters: Hashable, Sendable, Codable {
  /// The counters of one peer.
  public struct Peer: Hashable, Sendable, Codable {
    /// The display name.
    public var name: String
    /// When its reader began, in seconds on the run's clock.
    public var startSeconds: Double
    /// When its reader finished, or nil if it had not finished by the end of the run.
    public var finishSeconds: Double?
    /// Whether it was expected to finish, which is false if a fault was injected into it.
    public var isExpectedToFinish: Bool
    /// Whether it joined late, which excludes it from the makespan and the finish times.
    public var isLate: Bool
    /// The bytes that the peer received.
    public var receivedBytes: Int
    /// The received bytes that the peer already had.
    public var duplicateBytes: Int
    /// The received bytes that came from the MDS.
    public var receivedFromMDSBytes: Int
    /// The bytes that the peer sent to other peers.
    public var uploadedBytes: Int
    /// The longest time for which its reader waited for one block.
    public var longestStallSeconds: Double
    /// The longest stall after the first node failure, or nil if no node failed.
    public var longestStallAfterFailureSeconds: Double?
    /// The number of completed reads. `stallSeconds` has the wait of each read that stalled.
    public var readCount: Int
    public var stallSeconds: [Double]
    /// The uncompressed bytes read, indexed by the raw value of ``ReadSource``.
    public var readBytes: [Int]
    /// The simulated CPU time, or nil if the peer has no ``ProcessorCost``.
    public var cpuSeconds: Double?

    /// Creates a peer with a start time and zero counters.
    public init(name: String, startSeconds: Double) {
      self.name = name
      self.startSeconds = startSeconds
      finishSeconds = nil
      isExpectedToFinish = true
      isLate = false
      receivedBytes = 0
      duplicateBytes = 0
      receivedFromMDSBytes = 0
      uploadedBytes = 0
      longestStallSeconds = 0
      readCount = 0
      stallSeconds = []
      readBytes = ReadSource.allCases.map { _ in 0 }
    }
  }

  /// One direction of a link, or a simulated node's processor.
  public struct Link: Hashable, Sendable, Codable {
    /// The display name.
    public var name: String
    /// Whether the link leads into or out of a rack or zone.
    public var isBetweenRacks: Bool
    /// The bandwidth, or nil if it is unlimited.
    public var bytesPerSecond: Double?
    /// The minimum that must cross the link: the unique stored bytes that are needed behind it.
    public var mustCarryBytes: Int
    /// The bytes that actually crossed the link.
    public var carriedBytes: Int
  }

  /// The stored size of all distinct blocks that were read.
  public var uniqueStoredBytes: Int
  /// The uncompressed size of the same blocks.
  public var uniquePlainBytes: Int
  /// The bytes that the MDS sent to peers.
  public var mdsEgressBytes: Int
  /// The peers.
  public var peers: [Peer]
  /// The links that could be the bottleneck.
  public var links: [Link]

  /// Creates zero counters.
  public init(uniqueStoredBytes: Int, uniquePlainBytes: Int) {
    self.uniqueStoredBytes = uniqueStoredBytes
    self.uniquePlainBytes = uniquePlainBytes
    mdsEgressBytes = 0
    peers = []
    links = []
  }
}
