/// A number with a unit, as people type it: `4096`, `512MiB`, `1.5 TiB`, `2.5Gbit`.
public struct Measure {
  /// The unit as it was written; empty if there is none.
  public let unit: Substring
  /// The number is `digits` divided by `divisor`, which is a power of ten.
  private let digits: UInt128
  private let divisor: UInt128

  /// Returns nil unless the text starts with a decimal number of at most 19 digits.
  public init?(_ text: some StringProtocol) {
    let number = text.prefix { $0.isASCII && $0.isNumber || $0 == "." }
    let parts = number.split(separator: ".", omittingEmptySubsequences: false)
    guard parts.count <= 2, !parts.contains(where: \.isEmpty), parts.joined().count <= 19,
      let digits = UInt128(parts.joined())
    else { return nil }
    let rest = Substring(text.dropFirst(number.count))
    unit = rest.count > 1 && rest.first?.isWhitespace == true ? rest.dropFirst() : rest
    self.digits = digits
    divisor = parts.dropFirst().joined().reduce(1) { product, _ in product * 10 }
  }

  /// Returns the number of base units, rounded down; nil for an unknown unit or an overflow.
  /// - Parameter units: the number of base units in each, by its name in lower case.
  public func count(in units: [String: Int]) -> Int? {
    guard let factor = units[unit.lowercased()], factor > 1 || divisor == 1 else { return nil }
    return Int(exactly: digits * UInt128(factor) / divisor)
  }
}

extension Duration {
  private static let nanoseconds: [String: Int] = {
    let second = 1_000_000_000
    let names = [
      (1000, "us µs"), (1_000_000, "ms"), (second, "s sec secs second seconds"),
      (60 * second, "m min mins minute minutes"), (3600 * second, "h hr hour hours"),
      (86_400 * second, "d day days"),
    ]
    return Dictionary(
      uniqueKeysWithValues: names.flatMap { factor, words in
        words.split(separator: " ").map { (String($0), factor) }
      })
  }()

  /// Parses a number with a unit: `500us`, `500ms`, `90s`, `2m`, `1.5h` or `7 days`.
  ///
  /// Returns nil for any other text, including a number without a unit, and for 292 years or more.
  /// `6M` is refused, because it often means months.
  public init?(configurationText text: String) {
    guard let measure = Measure(text), measure.unit != "M",
      let count = measure.count(in: Self.nanoseconds)
    else { return nil }
    self = .nanoseconds(count)
  }
}

extension Bool {
  /// Parses `true`, `yes`, `on` and their opposites, in any case.
  public init?(configurationText text: String) {
    switch text.lowercased() {
    case "true", "yes", "on": self = true
    case "false", "no", "off": self = false
    default: return nil
    }
  }
}
