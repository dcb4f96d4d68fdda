import NIOCore

/// The cluster-wide identity of a file: its export's number and an XXH3 hash of its MDS filehandle,
/// without the routing cookie that layouts prepend.
///
/// The hash has 96 bits, and a genuine filehandle includes an HMAC that users cannot choose, so a
/// collision between two files needs about 2^48 files in one export. XXH3 does not resist invented
/// input, however: authenticate a filehandle before signing or granting anything under its ID.
public struct FileID: Hashable, Sendable {
  /// The upper 64 bits of the hash.
  public var high: UInt64
  /// The export's number, and the lower 32 bits of the hash.
  public var low: UInt64

  /// The offset of the export's number in an MDS filehandle.
  private static let exportOffset = 2

  /// Creates an ID from its two halves, as read from disk or received from a peer.
  public init(high: UInt64, low: UInt64) {
    self.high = high
    self.low = low
  }

  /// Creates the ID of the file whose MDS filehandle is the readable bytes of `filehandle`. NFSv4
  /// allows at most 128 bytes (RFC 8881 §3.1), but any length is accepted.
  public init(hashing filehandle: ByteBuffer) {
    (high, low) = xxh3Hash128(filehandle)
    low = UInt64(Self.export(in: filehandle)) << 32 | low & 0xffff_ffff
  }

  /// Returns the export's number in an MDS filehandle; 0 if it is too short.
  public static func export(in filehandle: ByteBuffer) -> UInt32 {
    guard filehandle.readableBytes >= exportOffset + 4 else { return 0 }
    // Each call asks for it several times, and `getInteger` costs ten times as much.
    return filehandle.withVeryUnsafeBytes {
      $0.loadUnaligned(fromByteOffset: filehandle.readerIndex + exportOffset, as: UInt32.self)
    }.bigEndian
  }

  /// The number of the export that the file belongs to.
  public var export: UInt32 { UInt32(truncatingIfNeeded: low >> 32) }
}
