import NIOCore
import Support
import XDR

/// The MDS's statement that a peer probably has the data of a block under another name, such as an
/// earlier version of a file whose attributes alone have changed.
///
///     struct loan1 {
///         member1  lender;
///         uint32_t positions<512>;  /* of the manifest's parts; 0 for a block without parts */
///         opaque   code[16];        /* lets the caller ask the lender for their digests */
///     };
public struct Loan1: XDRCodable, Hashable, Sendable {
  /// The length of `code`, in bytes.
  public static let codeBytes = 16

  public var lender: MemberID
  /// Positions in ``Manifest1/pieces(of:)``.
  public var positions: [UInt32]
  /// The MAC of ``BORROW1args/message(for:)``, with the key of the lender's grants.
  public var code: [UInt8]

  public init(lender: MemberID, positions: [UInt32], code: [UInt8]) {
    self.lender = lender
    self.positions = positions
    self.code = code
  }

  public init(from decoder: inout XDRDecoder) throws(XDRError) {
    lender = MemberID(try decoder.uint64())
    positions = try decoder.array(limit: Manifest1.partLimit) { d throws(XDRError) in try d.uint32()
    }
    code = Array(buffer: try decoder.fixedOpaque(Self.codeBytes))
  }

  public func encode(to encoder: inout XDREncoder) {
    encoder.uint64(lender.rawValue)
    encoder.array(positions) { $1.uint32($0) }
    encoder.fixedOpaque(code)
  }
}

/// Asks a peer for the data of a ``Loan1``.
///
///     struct BORROW1args {
///         digest1 digests<512>;     /* at the loan's positions */
///         opaque  code[16];
///     };
public struct BORROW1args: XDRCodable, Hashable, Sendable {
  public var digests: [[UInt8]]
  public var code: [UInt8]

  public init(digests: [[UInt8]], code: [UInt8] = []) {
    self.digests = digests
    self.code = code
  }

  public init(from decoder: inout XDRDecoder) throws(XDRError) {
    digests = try decoder.array(limit: Manifest1.partLimit) { d throws(XDRError) in
      [UInt8](buffer: try d.fixedOpaque(Manifest1.digestBytes))
    }
    code = Array(buffer: try decoder.fixedOpaque(Loan1.codeBytes))
  }

  public func encode(to encoder: inout XDREncoder) {
    encoder.array(digests) { $1.fixedOpaque($0) }
    encoder.fixedOpaque(code)
  }

  /// Returns what `code` authenticates if this member makes the call.
  public func message(for borrower: MemberID) -> [UInt8] {
    Array("p2pnfs loan, 1".utf8) + withUnsafeBytes(of: borrower.rawValue.bigEndian, Array.init)
      + digests.joined()
  }
}

/// The data for each digest of a BORROW. The list is empty if the callee lends nothing.
///
///     struct piece1 {
///         uint32_t encoding;        /* as in block1 */
///         uint32_t plain_bytes;     /* 0 if the callee no longer has the data */
///         opaque   bytes<1114112>;
///     };
///     typedef piece1 BORROW1res<512>;
public struct BORROW1res: XDRCodable, Hashable, Sendable {
  /// Data in its stored form, which the caller must verify.
  public struct Piece: Hashable, Sendable {
    public var encoding: UInt32
    public var uncompressedBytes: UInt32
    public var bytes: ByteBuffer

    public init(encoding: UInt32, uncompressedBytes: UInt32, bytes: ByteBuffer) {
      self.encoding = encoding
      self.uncompressedBytes = uncompressedBytes
      self.bytes = bytes
    }
  }

  public var pieces: [Piece]

  public init(pieces: [Piece]) { self.pieces = pieces }

  /// - Throws: also if the pieces together are larger than a block can be.
  public init(from decoder: inout XDRDecoder) throws(XDRError) {
    pieces = try decoder.array(limit: Manifest1.partLimit) { d throws(XDRError) in
      Piece(
        encoding: try d.uint32(), uncompressedBytes: try d.uint32(),
        bytes: try d.opaque(limit: BlockProtocol.blockLimitBytes))
    }
    let total = pieces.reduce(0) { $0 + Int($1.uncompressedBytes) }
    guard total <= BlockProtocol.uncompressedLimitBytes else { throw .badValue("too much data") }
  }

  public func encode(to encoder: inout XDREncoder) {
    encoder.array(pieces) {
      $1.uint32($0.encoding)
      $1.uint32($0.uncompressedBytes)
      $1.opaqueSlices(CollectionOfOne($0.bytes))
    }
  }
}
