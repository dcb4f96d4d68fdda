import Coherence
import NFSv4
import NIOCore

/// The 8-byte prefix of the filehandles in layouts (RFC 8881 §13.1). It identifies the MDS instance
/// that issued them and its registration epoch.
///
///     struct cookie { uint32_t instance; uint32_t epoch; };
///
/// A layout has one filehandle for all data servers of its device, so the cookie does not name a
/// data server. A data server returns NFS4ERR_STALE for a cookie other than that of its
/// registration, and the client then asks the MDS again.
public struct RoutingCookie: Hashable, Sendable {
  public static let byteCount = 8

  public let value: UInt64

  public init(instance: UInt32, epoch: UInt32) { value = UInt64(instance) << 32 | UInt64(epoch) }

  /// Identifies one run of the MDS.
  public var instance: UInt32 { UInt32(truncatingIfNeeded: value >> 32) }

  /// Returns the filehandle that clients present to data servers: the cookie, then `handle`.
  public func routed(_ handle: NfsFh4) -> NfsFh4 {
    var bytes = ByteBufferAllocator().buffer(
      capacity: Self.byteCount + handle.bytes.readableBytes)
    bytes.writeInteger(value)
    bytes.writeImmutableBuffer(handle.bytes)
    return NfsFh4(bytes)
  }

  /// Strips the cookie and any `SignedGrant`, and returns the MDS's filehandle.
  /// - Throws: NFS4ERR_BADHANDLE if the handle is too short, NFS4ERR_STALE for another cookie.
  public func handle(routed: NfsFh4) throws(Nfsstat4) -> NfsFh4 {
    var bytes = routed.bytes
    guard let cookie = bytes.readInteger(as: UInt64.self), bytes.readableBytes > 0 else {
      throw .NFS4ERR_BADHANDLE
    }
    if cookie == SignedGrant.marked(value) {
      guard routed.bytes.readableBytes > SignedGrant.prefixBytes else { throw .NFS4ERR_BADHANDLE }
      bytes.moveReaderIndex(forwardBy: SignedGrant.prefixBytes - Self.byteCount)
      return NfsFh4(bytes)
    }
    guard cookie == value else { throw .NFS4ERR_STALE }
    return NfsFh4(bytes)
  }
}
