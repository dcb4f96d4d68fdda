import NIOCore
import Support
import XDR

/// Requests consecutive blocks of one chunk from a peer or the MDS. Block `index + i` gets its own
/// reply, with the call's XID plus i, and replies come in any order. A peer that is still fetching
/// a block replies when it has it.
///
///     struct FETCH1args {
///         file1    file;
///         uint32_t index;           /* of the first block: offset / block_bytes */
///         uint32_t count;           /* the number of blocks and replies: at least 1 */
///         bool     demand;          /* a reader is waiting for the blocks */
///         uint32_t rank;            /* of the caller's fetch; to the MDS, the highest rank that
///                                      a redirect may assign, where 0 rules a redirect out */
///         member1  excluded<16>;    /* to the MDS: sources that failed */
///         bool     describe;        /* send the manifests without the data */
///         uint32_t omitted<512>;    /* parts of the block that the caller has, in ascending order
///         */
///     };
public struct FETCH1args: XDRCodable, Hashable, Sendable {
  public var file: BlockFile1
  public var index: UInt32
  /// The number of blocks. The decoder rejects 0, and a sum with `index` that overflows.
  public var count: UInt32
  public var isDemand: Bool
  public var rank: UInt32
  public var excluded: [MemberID]
  /// Whether the caller wants only the manifests, to see which of the data it has under other
  /// names.
  public var isDescribeOnly = false
  /// The positions of the ``Manifest1/parts`` that the caller does not need.
  public var omitted: [UInt32] = []

  public init(
    file: BlockFile1, index: UInt32, count: UInt32 = 1, isDemand: Bool, rank: UInt32 = .max,
    excluded: [MemberID] = []
  ) {
    self.file = file
    self.index = index
    self.count = count
    self.isDemand = isDemand
    self.rank = rank
    self.excluded = excluded
  }

  public init(from decoder: inout XDRDecoder) throws(XDRError) {
    file = try BlockFile1(from: &decoder)
    index = try decoder.uint32()
    count = try decoder.uint32()
    guard count > 0, count <= .max - index else { throw .badValue("an invalid block count") }
    isDemand = try decoder.bool()
    rank = try decoder.uint32()
    excluded = try decoder.array(limit: BlockProtocol.excludedLimit) { d throws(XDRError) in
      MemberID(try d.uint64())
    }
    isDescribeOnly = try decoder.bool()
    omitted = try decoder.array(limit: Manifest1.partLimit) { d throws(XDRError) in try d.uint32() }
  }

  public func encode(to encoder: inout XDREncoder) {
    file.encode(to: &encoder)
    encoder.uint32(index)
    encoder.uint32(count)
    encoder.bool(isDemand)
    encoder.uint32(rank)
    encoder.array(excluded) { $1.uint64($0.rawValue) }
    encoder.bool(isDescribeOnly)
    encoder.array(omitted) { $1.uint32($0) }
  }
}

/// A block in its stored form, which may be compressed.
///
///     struct block1 {
///         uint32_t  index;          /* of the block in its file */
///         uint32_t  encoding;       /* of bytes: 0 uncompressed, 1 LZ4, 2 and 3 grouped */
///         uint32_t  plain_bytes;    /* the uncompressed length, less omitted parts */
///         manifest1 manifest;       /* covers index */
///         opaque    bytes<1114112>; /* empty if only described */
///     };
public struct Block1: XDRCodable, Hashable, Sendable {
  public var index: UInt32
  public var encoding: UInt32
  /// The uncompressed length. The decoder rejects values above 1 MiB.
  public var uncompressedBytes: UInt32
  /// The manifest with the digest of the uncompressed bytes.
  public var manifest: Manifest1
  /// The stored bytes. After decoding, this is a slice of the reply's buffer.
  public var bytes: ByteBuffer

  public init(
    index: UInt32, encoding: UInt32, uncompressedBytes: UInt32, manifest: Manifest1,
    bytes: ByteBuffer
  ) {
    self.index = index
    self.encoding = encoding
    self.uncompressedBytes = uncompressedBytes
    self.manifest = manifest
    self.bytes = bytes
  }

  public init(from decoder: inout XDRDecoder) throws(XDRError) {
    index = try decoder.uint32()
    encoding = try decoder.uint32()
    uncompressedBytes = try decoder.uint32()
    guard uncompressedBytes <= BlockProtocol.uncompressedLimitBytes else {
      throw .tooLong(claimed: uncompressedBytes, limit: Int(BlockProtocol.uncompressedLimitBytes))
    }
    manifest = try Manifest1(from: &decoder)
    bytes = try decoder.opaque(limit: BlockProtocol.blockLimitBytes)
  }

  public func encode(to encoder: inout XDREncoder) {
    encoder.uint32(index)
    encoder.uint32(encoding)
    encoder.uint32(uncompressedBytes)
    manifest.encode(to: &encoder)
    encoder.opaqueSlices(CollectionOfOne(bytes))
  }
}

/// The reply for one block of a FETCH: the block, a redirect, or the reason for a refusal.
///
///     enum fetch1_status {
///         FETCH1_OK = 0,
///         FETCH1_ELSEWHERE = 1,  /* from the MDS: that member has the block or is fetching it */
///         FETCH1_MISSING = 2,    /* the callee neither has nor expects the block */
///         FETCH1_BUSY = 3,       /* overloaded, cancelled, or the rank is too low */
///         FETCH1_GONE = 4,       /* from the MDS: the file was removed or has changed */
///         FETCH1_REFUSED = 5,    /* peers may not cache the file, or the block size is invalid */
///         FETCH1_STALLED = 6,    /* the file system does not respond */
///         FETCH1_LOAN = 7        /* from the MDS: a described block that a peer can lend */
///     };
///     union FETCH1res switch (fetch1_status status) {
///         case FETCH1_OK:        block1   block;
///         case FETCH1_ELSEWHERE: parent1  parent;
///         case FETCH1_LOAN:      struct { block1 block; loan1 loan; };
///         default:               void;
///     };
public enum FETCH1res: XDRCodable, Hashable, Sendable {
  case block(Block1)
  case elsewhere(member: MemberID, rank: UInt32)
  case missing
  case busy
  case gone
  case refused
  case stalled
  case loan(Block1, Loan1)

  public init(from decoder: inout XDRDecoder) throws(XDRError) {
    switch try decoder.uint32() {
    case 0:
      self = .block(try Block1(from: &decoder))
    case 1: self = .elsewhere(member: MemberID(try decoder.uint64()), rank: try decoder.uint32())
    case 2: self = .missing
    case 3: self = .busy
    case 4: self = .gone
    case 5: self = .refused
    case 6: self = .stalled
    case 7: self = .loan(try Block1(from: &decoder), try Loan1(from: &decoder))
    case let value: throw .badEnumeration(type: "fetch1_status", value: value)
    }
  }

  public func encode(to encoder: inout XDREncoder) {
    switch self {
    case .block(let block):
      encoder.uint32(0)
      block.encode(to: &encoder)
    case .elsewhere(let member, let rank):
      encoder.uint32(1)
      encoder.uint64(member.rawValue)
      encoder.uint32(rank)
    case .missing: encoder.uint32(2)
    case .busy: encoder.uint32(3)
    case .gone: encoder.uint32(4)
    case .refused: encoder.uint32(5)
    case .stalled: encoder.uint32(6)
    case .loan(let block, let loan):
      encoder.uint32(7)
      block.encode(to: &encoder)
      loan.encode(to: &encoder)
    }
  }
}
