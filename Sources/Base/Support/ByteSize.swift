/// A size in bytes, written with an optional unit: `4096`, `512MiB`, `1.5 TB`, `10gib`.
///
/// `KiB`, `MiB`, `GiB`, `TiB` and `PiB` are powers of 1024; `kB` (or `KB`), `MB`, `GB`, `TB` and
/// `PB` are powers of 1000. A bare `K`, `M` or `G` is rejected because it is ambiguous, and so is
/// `Gb`, which often means bits.
public struct ByteSize: Hashable, Comparable, Sendable, CustomStringConvertible {
  /// The number of bytes, never negative.
  public let bytes: Int

  /// Creates a size. A negative count is treated as 0.
  public init(bytes: Int) {
    self.bytes = max(0, bytes)
  }

  /// Parses `512MiB`, `512 MiB`, `512B` or `536870912`. Returns nil for any other text and for
  /// sizes above 2^63 − 1.
  public init?(_ text: String) {
    guard let measure = Measure(text), !Self.mayBeBits(measure.unit),
      let bytes = measure.count(in: Self.factors)
    else { return nil }
    self.bytes = bytes
  }

  /// Parses a number of bytes per second: a size with or without `/s`, or a number of bits such as
  /// `2.5Gbit` or `100Mbps`. Returns nil for any other text, and for units such as `gb/s` and
  /// `MBPS`, whose case does not tell bits from bytes.
  public init?(rate text: String) {
    let size = text.hasSuffix("/s") ? String(text.dropLast(2)) : text
    guard let unit = Measure(size)?.unit, unit.count != 2 || unit.last != "b",
      let bytes = Self.bitsPerSecond(text).map({ $0 / 8 }) ?? Self(size)?.bytes
    else { return nil }
    self.bytes = bytes
  }

  /// Parses a rate whose unit names bits. Returns nil for any other text.
  public static func bitsPerSecond(_ text: String) -> Int? {
    guard let measure = Measure(text), !["Bps", "BPS"].contains(measure.unit.suffix(3)) else {
      return nil
    }
    return measure.count(in: bitFactors)
  }

  /// Returns the spellings among which the author of an ambiguous size must choose, if there are
  /// any: `10GiB or 10GB` for `10G`.
  public static func choices(for text: String) -> String? {
    guard let unit = Measure(text)?.unit, unit.count == 1 || mayBeBits(unit),
      case let prefix = unit.prefix(1).uppercased(), "KMGTP".contains(prefix)
    else { return nil }
    let number = text.dropLast(unit.count)
    return "\(number)\(prefix)iB or \(number)\(prefix)B"
  }

  private static func mayBeBits(_ unit: Substring) -> Bool {
    unit.count == 2 && unit.first?.isUppercase == true && unit.last == "b"
  }

  /// The size in the largest binary unit that divides it exactly (`512MiB`), or in bytes.
  public var description: String {
    for (unit, shift) in [("PiB", 50), ("TiB", 40), ("GiB", 30), ("MiB", 20), ("KiB", 10)]
    where bytes > 0 && bytes & ((1 << shift) - 1) == 0 {
      return "\(bytes >> shift)\(unit)"
    }
    return "\(bytes)"
  }

  /// Compares two sizes by their number of bytes.
  public static func < (left: ByteSize, right: ByteSize) -> Bool { left.bytes < right.bytes }

  private static let factors: [String: Int] = {
    var factors = ["": 1, "b": 1]
    var decimal = 1
    for (power, prefix) in zip(1..., "kmgtp") {
      decimal *= 1000
      factors["\(prefix)b"] = decimal
      for unit in ["\(prefix)ib", "\(prefix)i"] { factors[unit] = 1 << (10 * power) }
    }
    return factors
  }()

  private static let bitFactors: [String: Int] = Dictionary(
    uniqueKeysWithValues: ["", "k", "m", "g", "t"].flatMap { prefix in
      ["bit", "bit/s", "bps"].map { (prefix + $0, factors[prefix + "b"] ?? 1) }
    })
}
