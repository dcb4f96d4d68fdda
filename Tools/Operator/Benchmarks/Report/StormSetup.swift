import Terminal

/// The parameters of a storm.
public struct StormSetup: Codable, Hashable, Sendable {
  public var peerCount: Int
  /// The bandwidth of every node's link, in bits per second.
  public var linkRate: Int
  public var rackCount: Int
  /// The bandwidth of the links between racks, in bits per second.
  public var rackRate: Int
  public var pattern: String
  /// `random`, `library` or a directory.
  public var files: String
  public var fileCount: Int
  public var uncompressedBytes: Int
  public var storedBytes: Int
  public var blockBytes: Int
  public var readBytes: Int
  public var readAhead: Int
  public var seed: UInt64
  /// Descriptions of the injected faults.
  public var faults: [String]
  /// The name and version of the program that ran instead of p2pnfs, if any.
  public var rival: String?

  enum CodingKeys: String, CodingKey {
    case pattern, files, seed, faults, rival
    case peerCount = "peers"
    case linkRate = "link_rate"
    case rackCount = "racks"
    case rackRate = "rack_rate"
    case fileCount = "file_count"
    case uncompressedBytes = "plain_bytes"
    case storedBytes = "stored_bytes"
    case blockBytes = "block_bytes"
    case readBytes = "read_bytes"
    case readAhead = "read_ahead"
  }

  public init(
    peerCount: Int, linkRate: Int, rackCount: Int = 1, rackRate: Int = 0, pattern: String,
    files: String, fileCount: Int, uncompressedBytes: Int, storedBytes: Int, blockBytes: Int,
    readBytes: Int, readAhead: Int, seed: UInt64, faults: [String] = []
  ) {
    self.peerCount = peerCount
    self.linkRate = linkRate
    self.rackCount = rackCount
    self.rackRate = rackRate
    self.pattern = pattern
    self.files = files
    self.fileCount = fileCount
    self.uncompressedBytes = uncompressedBytes
    self.storedBytes = storedBytes
    self.blockBytes = blockBytes
    self.readBytes = readBytes
    self.readAhead = readAhead
    self.seed = seed
    self.faults = faults
  }

  /// The bandwidth of the slowest link on the path to a peer, ignoring injected faults.
  var narrowestBytesPerSecond: Double {
    Double(rackCount > 1 ? min(linkRate, rackRate) : linkRate) / 8
  }

  /// A one-line description.
  public var summary: String {
    var text = "\(peerCount) peers, \(LinkRate(bitsPerSecond: linkRate)) links, \(pattern)"
    if rackCount > 1 {
      text += ", \(rackCount) racks with \(LinkRate(bitsPerSecond: rackRate)) between them"
    }
    if let rival { text += ", \(rival) instead of p2pnfs" }
    for fault in faults { text += ", \(fault)" }
    return text + "; \(files): \(fileCount) files, \(Quantity.bytes(uncompressedBytes)),"
      + " stored \(Quantity.bytes(storedBytes))"
  }
}
