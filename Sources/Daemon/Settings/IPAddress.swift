import Glibc
import Support

/// An IPv4 or IPv6 address. An IPv4-mapped IPv6 address (`::ffff:a.b.c.d`) is converted to IPv4, so
/// that a client has the same address on a dual-stack socket as on an IPv4 socket.
public struct IPAddress: Hashable, Sendable, CustomStringConvertible {
  /// Whether this is an IPv4 address.
  public let isIPv4: Bool
  /// The address as a number in host order; below 2^32 for IPv4.
  public let number: UInt128

  /// Creates an address from 4 or 16 bytes in network byte order. Returns nil for other lengths.
  public init?(bytes: some Collection<UInt8>) {
    var number: UInt128 = 0
    for byte in bytes.prefix(17) { number = number << 8 | UInt128(byte) }
    switch bytes.count {
    case 4: self.init(isIPv4: true, number: number)
    case 16 where number >> 32 == 0xffff:
      self.init(isIPv4: true, number: number & 0xffff_ffff)
    case 16: self.init(isIPv4: false, number: number)
    default: return nil
    }
  }

  /// Parses dotted decimal or RFC 4291 §2.2 text without brackets or scope. Returns nil otherwise.
  public init?(_ text: String) {
    // inet_pton stops at a NUL byte and would accept whatever follows it.
    guard text.utf8.count <= 45, !text.utf8.contains(0) else { return nil }
    var bytes = [UInt8](repeating: 0, count: 16)
    if text.contains(":") {
      guard inet_pton(AF_INET6, text, &bytes) == 1 else { return nil }
      self.init(bytes: bytes)
    } else {
      guard inet_pton(AF_INET, text, &bytes) == 1 else { return nil }
      self.init(bytes: bytes[..<4])
    }
  }

  init(isIPv4: Bool, number: UInt128) {
    self.isIPv4 = isIPv4
    self.number = number
  }

  /// The address in network byte order: 4 bytes for IPv4, 16 for IPv6.
  public var bytes: [UInt8] {
    stride(from: bitCount - 8, through: 0, by: -8).map {
      UInt8(truncatingIfNeeded: number >> UInt128($0))
    }
  }

  /// The address in the form that the servers use.
  public var host: HostAddress { HostAddress(bytes) }

  /// The length of the address in bits: 32 or 128.
  public var bitCount: Int { isIPv4 ? 32 : 128 }

  /// The canonical text form (RFC 5952), without brackets.
  public var description: String {
    var text = [CChar](repeating: 0, count: Int(INET6_ADDRSTRLEN))
    let bytes = bytes
    inet_ntop(isIPv4 ? AF_INET : AF_INET6, bytes, &text, socklen_t(text.count))
    return String(decoding: text.prefix { $0 != 0 }.map { UInt8(bitPattern: $0) }, as: UTF8.self)
  }
}
