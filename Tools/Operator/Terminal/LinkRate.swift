import Support

/// The bandwidth of a network link.
public struct LinkRate: Hashable, Comparable, Sendable, CustomStringConvertible {
  /// The rate in bits per second, which is always positive.
  public let bitsPerSecond: Int

  /// - Parameter bitsPerSecond: at least one.
  public init(bitsPerSecond: Int) { self.bitsPerSecond = max(1, bitsPerSecond) }

  /// Parses a number of bits (`100Mbit`, `2.5gbit`, `10Gbps`), or a size per second (`12MB/s`).
  /// Returns nil unless the rate is between 1 byte/s and 1 Tbit/s.
  public init?(_ text: String) {
    let bytes = text.hasSuffix("/s") ? ByteSize(rate: text)?.bytes : nil
    guard let bits = ByteSize.bitsPerSecond(text) ?? bytes.map({ min($0, Self.bitsLimit) * 8 }),
      (8...Self.bitsLimit).contains(bits)
    else { return nil }
    bitsPerSecond = bits
  }

  /// The highest rate that can be parsed, in bits per second.
  public static let bitsLimit = 1_000_000_000_000

  public var bytesPerSecond: Double { Double(bitsPerSecond) / 8 }

  /// Returns the time in seconds that it takes to transfer `bytes` at this rate.
  public func seconds(for bytes: Int) -> Double { Double(bytes) / bytesPerSecond }

  /// The rate in the largest unit that divides it exactly, such as `100mbit`.
  public var description: String {
    for (unit, factor) in [("gbit", 1_000_000_000), ("mbit", 1_000_000), ("kbit", 1000)]
    where bitsPerSecond % factor == 0 {
      return "\(bitsPerSecond / factor)\(unit)"
    }
    return "\(bitsPerSecond)bit"
  }

  /// The token bucket size for `tc … tbf` on this link: 10 ms of traffic, but at least one
  /// offloaded segment (64 KiB plus packet headers). With a smaller bucket, the kernel splits each
  /// segment into packets, and sixteen links keep two CPUs busy.
  public var burstBytes: Int { max(72 << 10, Int(bytesPerSecond / 100)) }

  public static func < (left: Self, right: Self) -> Bool {
    left.bitsPerSecond < right.bitsPerSecond
  }
}
