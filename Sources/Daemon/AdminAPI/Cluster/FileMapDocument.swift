import Telemetry

/// Which peers cache which blocks of a file's current version: `GET /v1/map?path=PATH`.
public struct FileMapDocument: Codable, Hashable, Sendable {
  /// A peer and the blocks that it caches.
  public struct Holder: Codable, Hashable, Sendable {
    public var name: String
    public var address: String
    public var rack: String
    public var blockCount: Int
    /// The cached block ranges as `[first, last]` pairs, truncated to the first `runLimit`.
    public var runs: [[Int]]
    /// For a directory, the uncompressed size of the peer's blocks.
    public var bytes: Int?

    /// Creates a holder.
    public init(name: String, address: String, rack: String, blockCount: Int, runs: [[Int]]) {
      self.name = name
      self.address = address
      self.rack = rack
      self.blockCount = blockCount
      self.runs = runs
    }
  }

  /// The maximum number of block ranges listed per holder.
  public static let runLimit = 256

  public var path: String
  public var sizeBytes: UInt64
  /// The change attribute, which identifies the file version.
  public var change: UInt64
  /// Whether peers may cache the file. If not, `reason` explains why.
  public var isServable: Bool
  public var reason: String?
  /// The size of the cached blocks, or nil if no peer caches any.
  public var blockBytes: Int?
  /// The number of blocks in the file.
  public var blockCount: Int
  /// The number of blocks that at least one peer caches.
  public var coveredBlocks: Int
  /// The peers that cache blocks, sorted by descending block count.
  public var holders: [Holder]
  /// Set if the path is a directory. `sizeBytes` is then the total size of its files.
  public var tree: Tree?
  /// The paths at or below `path` for which the MDS has recently had the most work.
  public var unshared: [SharingDocument.Path]?

  /// The totals for the files below a directory.
  public struct Tree: Codable, Hashable, Sendable {
    public var fileCount = 0
    /// The uncompressed bytes that at least one peer has.
    public var coveredBytes = 0
    /// False if the directory has more files than were examined.
    public var isComplete = true

    public init() {}
  }

  /// Creates the map of a file that no peer caches.
  public init(path: String, sizeBytes: UInt64, change: UInt64, isServable: Bool, reason: String?) {
    self.path = path
    self.sizeBytes = sizeBytes
    self.change = change
    self.isServable = isServable
    self.reason = reason
    blockCount = 0
    coveredBlocks = 0
    holders = []
  }

  /// Decodes a response body.
  /// - Throws: `DecodingError`.
  public init(json: [UInt8]) throws { self = try JSONText.decoded(Self.self, from: json) }

  /// Encodes the document as indented JSON.
  /// - Throws: `EncodingError` if it contains a number that is not finite.
  public func json() throws -> [UInt8] { try JSONText.encoded(self, isPretty: true) }
}
