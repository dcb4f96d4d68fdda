/// The blocks that a peer obtained recently. Peers send this only while a trace is being recorded.
public struct ReadReport: Codable, Hashable, Sendable {
  /// A file that the blocks belong to.
  public struct File: Codable, Hashable, Sendable {
    /// The MDS filehandle in base64.
    public var handle: String
    /// The file size in bytes.
    public var size: UInt64
    /// The size of the blocks or pages in its runs; nil for the report's.
    public var blockBytes: Int?

    /// Creates a file entry.
    public init(handle: String, size: UInt64, blockBytes: Int? = nil) {
      self.handle = handle
      self.size = size
      self.blockBytes = blockBytes
    }
  }

  /// The reason why blocks were requested.
  public enum Use: Int, CaseIterable, Hashable, Sendable {
    /// The peer fetched them on behalf of other peers.
    case others
    /// The peer prefetched them for one of its clients.
    case ahead
    /// A client of the peer was waiting for them.
    case waited
  }

  /// Consecutive blocks that were requested together and came from one source. Runs are numerous,
  /// so each is encoded as a JSON array of numbers.
  public struct Run: Hashable, Sendable {
    /// The index of the file in `files`.
    public var file: Int
    public var first: Int
    public var count: Int
    /// The index of the source in `sources`.
    public var source: Int
    public var use: Use
    /// How long before the report the first block was requested.
    public var agoMicroseconds: Int
    /// The time from that request until the last block arrived.
    public var tookMicroseconds: Int

    /// Creates a run.
    public init(
      file: Int, first: Int, count: Int, source: Int, use: Use, agoMicroseconds: Int,
      tookMicroseconds: Int
    ) {
      self.file = file
      self.first = first
      self.count = count
      self.source = source
      self.use = use
      self.agoMicroseconds = agoMicroseconds
      self.tookMicroseconds = tookMicroseconds
    }
  }

  public var blockBytes: Int
  public var files: [File] = []
  /// The sources: `here` (the local cache), `mds`, or a peer's member ID.
  public var sources: [String] = []
  public var runs: [Run] = []
  /// The number of runs dropped since the last report because the buffer was full.
  public var lost = 0
  /// The number of runs that are queued for later reports.
  public var left = 0

  /// Creates an empty report.
  public init(blockBytes: Int) { self.blockBytes = blockBytes }
}

extension ReadReport.Run: Codable {
  /// Decodes a run from an array of seven numbers.
  public init(from decoder: any Decoder) throws {
    var numbers = try decoder.unkeyedContainer()
    file = try numbers.decode(Int.self)
    first = try numbers.decode(Int.self)
    count = try numbers.decode(Int.self)
    source = try numbers.decode(Int.self)
    use = ReadReport.Use(rawValue: try numbers.decode(Int.self)) ?? .others
    agoMicroseconds = try numbers.decode(Int.self)
    tookMicroseconds = try numbers.decode(Int.self)
  }

  /// Encodes the run as an array of seven numbers.
  public func encode(to encoder: any Encoder) throws {
    var numbers = encoder.unkeyedContainer()
    for number in [
      file, first, count, source, use.rawValue, agoMicroseconds, tookMicroseconds,
    ] {
      try numbers.encode(number)
    }
  }
}
