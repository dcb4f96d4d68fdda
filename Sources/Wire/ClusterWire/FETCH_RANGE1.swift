import NIOCore
import XDR

/// Requests part of one block from the MDS, for a client that reads a file sparsely.
///
///     struct FETCH_RANGE1args {
///         file1    file;
///         uint32_t index;   /* of the block */
///         uint32_t offset;  /* in bytes from the start of the block */
///         uint32_t count;   /* in bytes: at least 1; offset + count is at most block_bytes */
///     };
public struct FETCH_RANGE1args: XDRCodable, Hashable, Sendable {
  public var file: BlockFile1
  public var index: UInt32
  /// The bytes within the block. The decoder rejects a range that is empty or leaves the block.
  public var range: Range<Int>

  public init(file: BlockFile1, index: UInt32, range: Range<Int>) {
    self.file = file
    self.index = index
    self.range = range
  }

  public init(from decoder: inout XDRDecoder) throws(XDRError) {
    file = try BlockFile1(from: &decoder)
    index = try decoder.uint32()
    let offset = Int(try decoder.uint32())
    let count = Int(try decoder.uint32())
    guard count > 0, offset + count <= Int(file.blockBytes) else {
      throw .badValue("a range that is empty or leaves its block")
    }
    range = offset..<offset + count
  }

  public func encode(to encoder: inout XDREncoder) {
    file.encode(to: &encoder)
    encoder.uint32(index)
    encoder.uint32(UInt32(clamping: range.lowerBound))
    encoder.uint32(UInt32(clamping: range.count))
  }
}

/// The result of FETCH_RANGE. Without data, the caller fetches the whole block instead.
///
///     enum range1_status {
///         RANGE1_OK = 0,
///         RANGE1_IN_DEMAND = 1,  /* the block is worth caching */
///         RANGE1_REFUSED = 2     /* the MDS is busy, or a FETCH would fail too */
///     };
///     union FETCH_RANGE1res switch (range1_status status) {
///         case RANGE1_OK: opaque data<1048576>;  /* exactly count bytes, uncompressed */
///         default:        void;
///     };
public enum FETCH_RANGE1res: XDRCodable, Hashable, Sendable {
  case data(ByteBuffer)
  case inDemand
  case refused

  public init(from decoder: inout XDRDecoder) throws(XDRError) {
    switch try decoder.uint32() {
    case 0: self = .data(try decoder.opaque(limit: Int(BlockProtocol.uncompressedLimitBytes)))
    case 1: self = .inDemand
    case 2: self = .refused
    case let value: throw .badEnumeration(type: "range1_status", value: value)
    }
  }

  public func encode(to encoder: inout XDREncoder) {
    switch self {
    case .data(let bytes):
      encoder.uint32(0)
      encoder.opaqueSlices(CollectionOfOne(bytes))
    case .inDemand: encoder.uint32(1)
    case .refused: encoder.uint32(2)
    }
  }
}
