import Support
import XDR

/// Asks a chunk's tracker for a source of some of the chunk's blocks.
///
///     struct LOCATE1args {
///         file1    file;
///         uint32_t index;           /* of the first wanted block; the chunk is index / 4 */
///         uint32_t rank;            /* the highest rank that the caller can accept */
///         uint32_t turn;            /* the caller's count of wanted chunks, across files */
///         member1  excluded<16>;    /* sources that failed; the caller itself if it is known to
///                                      be slow */
///     };
public struct LOCATE1args: XDRCodable, Hashable, Sendable {
  public var file: BlockFile1
  public var index: UInt32
  public var rank: UInt32
  /// When several parents share the caller's stream, this selects one of them.
  public var turn: UInt32
  public var excluded: [MemberID]

  public init(
    file: BlockFile1, index: UInt32, rank: UInt32 = .max, turn: UInt32 = 0,
    excluded: [MemberID] = []
  ) {
    self.file = file
    self.index = index
    self.rank = rank
    self.turn = turn
    self.excluded = excluded
  }

  public init(from decoder: inout XDRDecoder) throws(XDRError) {
    file = try BlockFile1(from: &decoder)
    index = try decoder.uint32()
    rank = try decoder.uint32()
    turn = try decoder.uint32()
    excluded = try decoder.array(limit: BlockProtocol.excludedLimit) { d throws(XDRError) in
      MemberID(try d.uint64())
    }
  }

  public func encode(to encoder: inout XDREncoder) {
    file.encode(to: &encoder)
    encoder.uint32(index)
    encoder.uint32(rank)
    encoder.uint32(turn)
    encoder.array(excluded) { $1.uint64($0.rawValue) }
  }
}

/// The result of LOCATE: the parent from which to fetch the blocks, if there is one.
///
///     enum locate1_status { LOCATE1_PARENT = 0, LOCATE1_NOBODY = 1 };
///     struct parent1 { member1 member; uint32_t rank; };
///     union LOCATE1res switch (locate1_status status) {
///         case LOCATE1_PARENT: parent1 parent;   /* fetch from that member, with that rank */
///         case LOCATE1_NOBODY: void;             /* no source: ask the next tier */
///     };
public enum LOCATE1res: XDRCodable, Hashable, Sendable {
  case parent(member: MemberID, rank: UInt32)
  case nobody

  public init(from decoder: inout XDRDecoder) throws(XDRError) {
    switch try decoder.uint32() {
    case 0:
      self = .parent(
        member: MemberID(try decoder.uint64()), rank: try decoder.uint32())
    case 1: self = .nobody
    case let value: throw .badEnumeration(type: "locate1_status", value: value)
    }
  }

  public func encode(to encoder: inout XDREncoder) {
    switch self {
    case .parent(let member, let rank):
      encoder.uint32(0)
      encoder.uint64(member.rawValue)
      encoder.uint32(rank)
    case .nobody: encoder.uint32(1)
    }
  }
}
