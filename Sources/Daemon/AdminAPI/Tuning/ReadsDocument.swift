import Telemetry

/// A batch of recorded reads, each with its peer, time and source: `GET /v1/reads?after=NUMBER`.
public struct ReadsDocument: Codable, Hashable, Sendable {
  /// A file that was read.
  public struct File: Codable, Hashable, Sendable {
    /// The file's ID within this recording.
    public var id: Int
    /// The path as clients see it, or nil if file names are withheld or the file has no name.
    public var path: String?
    public var size: UInt64

    /// Creates a file entry.
    public init(id: Int, path: String? = nil, size: UInt64) {
      self.id = id
      self.path = path
      self.size = size
    }
  }

  /// The reason why blocks were requested.
  public enum Use: String, Codable, Hashable, Sendable {
    /// The peer fetched them only on behalf of other peers.
    case others
    /// The peer prefetched them for a client.
    case ahead
    /// A client was waiting for them.
    case waited
  }

  /// A byte range of a file that a peer obtained.
  public struct Read: Codable, Hashable, Sendable {
    /// The time of the request, in seconds since 1970.
    public var time: Double
    /// The time until the whole range had arrived.
    public var seconds: Double
    /// The peer's member ID, as in `GET /v1/counts`.
    public var peer: String
    public var file: Int
    /// The start of the range in bytes. `length` is also in bytes.
    public var offset: Int
    public var length: Int
    /// The source: `here` (the local cache), `mds`, or a peer's member ID.
    public var from: String
    public var use: Use

    /// Creates a read.
    public init(
      time: Double, seconds: Double, peer: String, file: Int, offset: Int, length: Int,
      from: String, use: Use
    ) {
      self.time = time
      self.seconds = seconds
      self.peer = peer
      self.file = file
      self.offset = offset
      self.length = length
      self.from = from
      self.use = use
    }
  }

  /// The value to pass as `after` in the next request.
  public var next: Int
  /// The number of reads that peers or the MDS dropped in this recording because of full buffers.
  public var lost: Int
  /// The number of reads known to be queued for later responses.
  public var left: Int
  /// The number of peers that are recording. A peer starts after its next report.
  public var peers: Int
  /// The uncompressed block size that most peers use.
  public var blockBytes: Int
  /// The files that `reads` refers to.
  public var files: [File]
  /// The reads, in the order in which peers reported them.
  public var reads: [Read]

  /// Decodes a response body.
  /// - Throws: `DecodingError`.
  public init(json: [UInt8]) throws { self = try JSONText.decoded(Self.self, from: json) }

  /// Encodes the document as JSON.
  /// - Throws: `EncodingError` if it contains a number that is not finite.
  public func json() throws -> [UInt8] { try JSONText.encoded(self) }

  /// Creates a document.
  public init(
    next: Int, lost: Int = 0, left: Int = 0, peers: Int = 0, blockBytes: Int, files: [File] = [],
    reads: [Read] = []
  ) {
    self.next = next
    self.lost = lost
    self.left = left
    self.peers = peers
    self.blockBytes = blockBytes
    self.files = files
    self.reads = reads
  }
}
