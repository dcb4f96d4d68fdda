import NIOCore
import Support
import XDR

extension Sessionid4: FastHashable {
  @inlinable public var hashedWords: (UInt64, UInt64) { (high, low) }
}

extension StateidOther: FastHashable {
  @inlinable public var hashedWords: (UInt64, UInt64) { (high, UInt64(low)) }
}

extension PROXY_SYNC.Region: FastHashable {
  @inlinable public var hashedWords: (UInt64, UInt64) { (UInt64(export), UInt64(label)) }
}

extension NfsFh4: FastHashable {
  public func hash(into hasher: inout Hasher) { hasher.combine(hashedWords.0) }

  /// The last eight bytes of the filehandle, where servers put its HMAC or serial number.
  @inlinable public var hashedWords: (UInt64, UInt64) {
    let last: UInt64? = bytes.integer(at: bytes.readableBytes - 8)
    return (last ?? UInt64(truncatingIfNeeded: bytes.hashValue), 0)
  }
}
