import NIOCore
import XDR

/// The SHA-256 digests of consecutive blocks of one file version, signed by the MDS.
///
///     typedef opaque digest1[32];   /* SHA-256 of a block's uncompressed bytes */
///
///     struct part1 { uint32_t bytes; digest1 digest; };
///
///     struct manifest1 {
///         uint32_t first;           /* the index of the block that digests[0] describes */
///         digest1  digests<8>;
///         part1    parts<512>;      /* of a bundle's block, in order; otherwise empty */
///         opaque   signature[64];   /* the MDS's ECDSA signature */
///     };
///
/// The signature also covers the file and its version, which the receiver knows from its request.
public struct Manifest1: XDRCodable, Hashable, Sendable {
  /// A piece of a block that a peer may have, and stores, independently: a small file of a bundle.
  public struct Part: Hashable, Sendable {
    public var byteCount: UInt32
    public var digest: [UInt8]

    public init(byteCount: UInt32, digest: [UInt8]) {
      self.byteCount = byteCount
      self.digest = digest
    }
  }

  /// The maximum number of parts.
  public static let partLimit = 512
  /// The maximum number of blocks in a manifest. A higher value saves signature checks, but delays
  /// the first of the blocks and enlarges every cache record.
  public static let blockLimit = 8
  /// The length of a digest, in bytes.
  public static let digestBytes = 32
  /// The length of a signature, in bytes.
  public static let signatureBytes = 64

  /// The index of the first block in its file.
  public var first: UInt32
  /// One digest of `digestBytes` for each block, at most `blockLimit`.
  public var digests: [[UInt8]]
  /// The pieces that make up the block, if the manifest has only one.
  public var parts: [Part] = []
  /// The signature's r and s, together `signatureBytes` long.
  public var signature: [UInt8]

  public init(first: UInt32, digests: [[UInt8]], signature: [UInt8]) {
    self.first = first
    self.digests = digests
    self.signature = signature
  }

  public init(from decoder: inout XDRDecoder) throws(XDRError) {
    first = try decoder.uint32()
    digests = try decoder.array(limit: Self.blockLimit) { d throws(XDRError) in
      [UInt8](buffer: try d.fixedOpaque(Self.digestBytes))
    }
    parts = try decoder.array(limit: Self.partLimit) { d throws(XDRError) in
      Part(byteCount: try d.uint32(), digest: [UInt8](buffer: try d.fixedOpaque(Self.digestBytes)))
    }
    signature = Array(buffer: try decoder.fixedOpaque(Self.signatureBytes))
  }

  public func encode(to encoder: inout XDREncoder) {
    encoder.uint32(first)
    encoder.array(digests) { $1.fixedOpaque($0) }
    encoder.array(parts) {
      $1.uint32($0.byteCount)
      $1.fixedOpaque($0.digest)
    }
    encoder.fixedOpaque(signature)
  }

  /// Returns the digests under which a cache keeps a block: those of its parts, or else its own.
  public func pieces(of index: UInt32) -> [[UInt8]] {
    parts.isEmpty ? [digest(of: index) ?? []] : parts.map(\.digest)
  }

  /// Returns the digest of the block at `index` in the file; nil if the manifest does not cover it.
  public func digest(of index: UInt32) -> [UInt8]? {
    let position = Int(index) - Int(first)
    return digests.indices.contains(position) ? digests[position] : nil
  }
}
