import ClusterWire
import Support

/// The position of a fetch in the distribution of its chunk. Lower ranks are nearer to the MDS.
///
/// A request may wait only for a fetch with a lower rank, and the rank of a fetch stays below those
/// of the requests that wait for it. Ranks therefore decrease along every wait edge, and no cycle
/// can form, even if trackers disagree or fail.
public struct Rank: Hashable, Comparable, Sendable {
  /// The rank of a fetch that may wait only for the MDS.
  public static let lowest = Rank(0)
  /// The highest rank. It is the rank limit of a fetch for which no other peer is waiting.
  public static let highest = Rank(.max)

  public var rawValue: UInt32

  public init(_ rawValue: UInt32) { self.rawValue = rawValue }

  public static func < (lhs: Rank, rhs: Rank) -> Bool { lhs.rawValue < rhs.rawValue }

  /// Adds an offset, saturating at both ends of the range.
  static func + (rank: Rank, offset: Int) -> Rank {
    Rank(UInt32(clamping: Int(rank.rawValue) + offset))
  }
}

/// A LOCATE request: a peer asks a chunk's tracker which member to fetch the chunk from.
public struct LocateRequest: Hashable, Sendable {
  /// The maximum length of `excluded`.
  public static let excludedLimit = 16

  public var file: BlockFile
  /// The index in the file of the first wanted block of the chunk.
  public var index: UInt32
  /// The highest rank that the requester can accept.
  public var rank: Rank
  /// Members that lacked the blocks or failed to send them. The requester lists itself if it has
  /// been reported as slow.
  public var excluded: [MemberID]
  /// A counter that the requester increments for each chunk's worth of blocks, across files. If
  /// several uploaders feed it in rotation, this selects one.
  public var turn: UInt32

  public init(
    file: BlockFile, index: UInt32, rank: Rank = .highest, excluded: [MemberID] = [],
    turn: UInt32 = 0
  ) {
    self.file = file
    self.index = index
    self.rank = rank
    self.excluded = excluded
    self.turn = turn
  }

  public var key: BlockKey { BlockKey(version: file.version, index: index) }
}

/// A tracker's reply to LOCATE.
public enum LocateReply: Hashable, Sendable {
  /// Fetch from this member, with this rank.
  case parent(MemberID, Rank)
  /// The requester is the seeder of this tier, and asks the next tier.
  case nobody
}

/// A FETCH request to a peer or the MDS. Each block gets its own reply.
public struct FetchRequest: Hashable, Sendable {
  public var file: BlockFile
  /// The blocks: at least one, all in the same chunk.
  public var indices: Range<UInt32>
  /// Whether a reader is waiting for the blocks, as opposed to a prefetch.
  public var isDemand: Bool
  /// For a peer, the rank of the requester's fetch. For the MDS, the highest rank that the
  /// requester can accept in a redirect; ``Rank/lowest`` rules a redirect out.
  public var rank: Rank
  /// The members to which the MDS must not redirect.
  public var excluded: [MemberID]

  public init(
    file: BlockFile, indices: Range<UInt32>, isDemand: Bool, rank: Rank = .highest,
    excluded: [MemberID] = []
  ) {
    self.file = file
    self.indices = indices
    self.isDemand = isDemand
    self.rank = rank
    self.excluded = excluded
  }

  public var keys: [BlockKey] { indices.map { BlockKey(version: file.version, index: $0) } }
}

/// The destination of a FETCH.
public enum FetchSource: Hashable, Sendable {
  case peer(MemberID)
  case origin
}

/// A reply to FETCH that carries no block.
public enum FetchRefusal: Hashable, Sendable {
  /// The source does not have the block, or may not send it.
  case missing
  /// The source is overloaded, or its own fetch does not have a lower rank.
  case busy
  /// From the MDS: fetch from this member, with this rank.
  case elsewhere(MemberID, Rank)
  /// From the MDS: the file has changed or no longer exists.
  case gone
  /// The source cannot read the block, because its file system does not respond.
  case stalled
}

/// The result of a FETCH for one block.
public enum FetchOutcome: Hashable, Sendable {
  /// The block was received, verified and cached. `bytes` is its size on the wire.
  case arrived(bytes: Int)
  case refused(FetchRefusal)
  /// There was no reply, because the connection or the source failed.
  case failed
  /// The data failed verification.
  case corrupt
}

/// The reason a wanted block cannot be delivered.
public enum ExchangeFailure: Hashable, Sendable {
  /// The file has changed, so this version no longer exists.
  case versionGone
  /// No source can supply the block now.
  case unavailable
}

/// An action that the caller of an `Exchange` must perform, in the order returned.
public enum ExchangeDirective: Hashable, Sendable {
  /// Send LOCATE to a tracker, and pass the reply to `located`.
  case locate(ExchangeCall, at: MemberID, LocateRequest)
  /// Send FETCH, and pass the result for each block to `fetched`.
  case fetch(ExchangeCall, from: FetchSource, FetchRequest)
  /// Send CANCEL for the chunk that contains a block.
  case cancel(BlockFile, index: UInt32, at: FetchSource)
  /// Send STATUS, and pass the reply to `statusReplied`.
  case askStatus(of: MemberID)
  /// Move the connections to an unresponsive member to another of its addresses, if that replies.
  case reroute(MemberID)
  /// Reply to a LOCATE.
  case replyToLocate(ExchangeToken, LocateReply)
  /// Reply to a FETCH.
  case upload(UploadDirective)
  /// Fail the readers of a block that cannot be fetched.
  case fail(BlockKey, ExchangeFailure)
  /// Report a member that sent a block that failed verification.
  case reportCorrupt(MemberID)
}

/// The reply that a peer or the MDS must send for one block of a FETCH.
public enum UploadDirective: Hashable, Sendable {
  /// Read the block, call `sending`, send it, and call `sent`.
  case send(ExchangeToken, BlockKey)
  case refuse(ExchangeToken, FetchRefusal)
}

/// Identifies one attempt to locate or fetch a chunk, so that late replies can be recognized.
public struct ExchangeCall: Hashable, Sendable {
  let chunk: Chunk
  /// A number that is unique within the exchange.
  public let number: UInt64
}

/// Identifies an incoming request that needs a reply. The caller chooses the value. The blocks of
/// one FETCH have consecutive tokens.
public typealias ExchangeToken = UInt64
