import Support
import NIOCore
import XDR

/// Requests consecutive blocks from a peer or the MDS. Many calls can be outstanding, and replies
/// come in any order. A peer that is still fetching the first block replies when it has it.
///
///     const FETCH1_DEMAND      = 0x1;  /* a reader is waiting for the block */
///     const FETCH1_NO_REDIRECT = 0x2;  /* to the MDS: do not reply FETCH1_ELSEWHERE */
///     const FETCH1_ASSIGNED    = 0x4;  /* a tracker assigned the block to the callee */
///     const FETCH1_HEDGE       = 0x10; /* with FETCH1_NO_REDIRECT: a peer's reply is overdue */
///
///     struct FETCH1args {
///         file1    file;
///         uint32_t index;           /* of the first block: offset / block_bytes */
///         uint32_t flags;
///         uint32_t waiting;         /* the number of members that are waiting for the caller */
///         member1  excluded<16>;    /* sources that failed */
///         uint32_t count;           /* the maximum number of blocks in the reply: at least 1 */
///         digest1  held<8>;         /* of the blocks from index on in another version of the file,
///                                      which the caller has cached */
///     };
public struct FETCH1args: XDRCodable, Hashable, Sendable {
  /// The bits of `flags`.
  public struct Flags: OptionSet, Hashable, Sendable {
    public let rawValue: UInt32
    public init(rawValue: UInt32) { self.rawValue = rawValue }
    public static let DEMAND = Flags(rawValue: 0x1)
    public static let NO_REDIRECT = Flags(rawValue: 0x2)
    public static let ASSIGNED = Flags(rawValue: 0x4)
    public static let HEDGE = Flags(rawValue: 0x10)
  }

  public var file: BlockFile1
  public var index: UInt32
  public var flags: Flags
  public var waiting: UInt32
  public var excluded: [MemberID]
  /// The maximum number of blocks in the reply, at least 1. The callee may send fewer.
  public var count: UInt32 = 1
  /// The digests of the caller's cached copies of the blocks, starting with the one at `index`.
  public var held: [[UInt8]] = []

  public init(
    file: BlockFile1, index: UInt32, flags: Flags, waiting: UInt32 = 0, excluded: [MemberID] = []
  ) {
    self.file = file
    self.index = index
    self.flags = flags
    self.waiting = waiting
    self.excluded = excluded
  }

  /// Returns a block for the reply. Its bytes are omitted if the caller already holds them.
  public func needed(of block: Block1) -> Block1 {
    guard let digest = held.first, digest == block.manifest.digest(of: index) else { return block }
    var rest = block
    rest.bytes = ByteBuffer()
    return rest
  }

  public init(from decoder: inout XDRDecoder) throws(XDRError) {
    file = try BlockFile1(from: &decoder)
    index = try decoder.uint32()
    flags = Flags(rawValue: try decoder.uint32())
    waiting = try decoder.uint32()
    excluded = try decoder.array(limit: BlockProtocol.excludedLimit) { d throws(XDRError) in
      MemberID(try d.uint64())
    }
    count = try decoder.uint32()
    guard count > 0 else { throw .badValue("a request for no blocks") }
    held = try Manifest1.decodeDigests(from: &decoder)
  }

  public func encode(to encoder: inout XDREncoder) {
    file.encode(to: &encoder)
    encoder.uint32(index)
    encoder.uint32(flags.rawValue)
    encoder.uint32(waiting)
    encoder.array(excluded) { $1.uint64($0.rawValue) }
    encoder.uint32(count)
    encoder.array(held) { $1.fixedOpaque($0) }
  }
}

/// A block in its stored form, which may be compressed.
///
///     struct block1 {
///         uint32_t  index;          /* of the block in its file */
///         uint32_t  encoding;       /* of bytes: 0 uncompressed, 1 LZ4 */
///         uint32_t  plain_bytes;    /* the uncompressed length */
///         manifest1 manifest;       /* covers index */
///         opaque    bytes<1114112>; /* empty if the digest matches held */
///     };
public struct Block1: XDRCodable, Hashable, Sendable {
  public var index: UInt32
  public var encoding: UInt32
  /// The uncompressed length. The decoder rejects values above 1 MiB.
  public var plainBytes: UInt32
  /// The manifest with the digest of the uncompressed bytes.
  public var manifest: Manifest1
  /// The stored bytes. After decoding, this is a slice of the reply's buffer.
  public var bytes: ByteBuffer

  public init(
    index: UInt32, encoding: UInt32, plainBytes: UInt32, manifest: Manifest1, bytes: ByteBuffer
  ) {
    self.index = index
    self.encoding = encoding
    self.plainBytes = plainBytes
    self.manifest = manifest
    self.bytes = bytes
  }

  public init(from decoder: inout XDRDecoder) throws(XDRError) {
    index = try decoder.uint32()
    encoding = try decoder.uint32()
    plainBytes = try decoder.uint32()
    guard plainBytes <= BlockProtocol.plainLimitBytes else {
      throw .tooLong(claimed: plainBytes, limit: Int(BlockProtocol.plainLimitBytes))
    }
    manifest = try Manifest1(from: &decoder)
    bytes = try decoder.opaque(limit: BlockProtocol.blockLimitBytes)
  }

  public func encode(to encoder: inout XDREncoder) {
    encoder.uint32(index)
    encoder.uint32(encoding)
    encoder.uint32(plainBytes)
    manifest.encode(to: &encoder)
    encoder.opaqueSlices(CollectionOfOne(bytes))
  }
}

/// The result of FETCH: the block, a redirect, or the reason for a refusal.
///
///     enum fetch1_status {
///         FETCH1_OK = 0,
///         FETCH1_ELSEWHERE = 1,  /* from the MDS: that member has the block or is fetching it */
///         FETCH1_MISSING = 2,    /* the callee neither has nor expects the block */
///         FETCH1_BUSY = 3,       /* try again later */
///         FETCH1_GONE = 4,       /* from the MDS: the file was removed or has changed */
///         FETCH1_REFUSED = 5     /* peers may not cache the file, or the block size is invalid */
///     };
///     union FETCH1res switch (fetch1_status status) {
///         case FETCH1_OK:        block1   blocks<>;  /* from index on: 1 to count */
///         case FETCH1_ELSEWHERE: member1  member;
///         default:               void;
///     };
///
/// This implementation requests and sends one block per call.
public enum FETCH1res: XDRCodable, Hashable, Sendable {
  case block(Block1)
  case elsewhere(member: MemberID)
  case missing
  case busy
  case gone
  case refused

  public init(from decoder: inout XDRDecoder) throws(XDRError) {
    switch try decoder.uint32() {
    case 0:
      guard try decoder.uint32() == 1 else { throw .badValue("a block count other than 1") }
      self = .block(try Block1(from: &decoder))
    case 1: self = .elsewhere(member: MemberID(try decoder.uint64()))
    case 2: self = .missing
    case 3: self = .busy
    case 4: self = .gone
    case 5: self = .refused
    case let value: throw .badEnumeration(type: "fetch1_status", value: value)
    }
  }

  public func encode(to encoder: inout XDREncoder) {
    switch self {
    case .block(let block):
      encoder.uint32s(0, 1)
      block.encode(to: &encoder)
    case .elsewhere(let member):
      encoder.uint32(1)
      encoder.uint64(member.rawValue)
    case .missing: encoder.uint32(2)
    case .busy: encoder.uint32(3)
    case .gone: encoder.uint32(4)
    case .refused: encoder.uint32(5)
    }
  }
}
