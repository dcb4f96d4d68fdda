import Settings
import Support

// Parsers for value types that only scenarios use.
extension Section {
  /// Parses a rate. Returns nil if the key is absent.
  func rate(_ key: String) -> RateLimit? {
    let kind = Kind<String>.text(RateLimit.expected)
      .which(RateLimit.expected) { RateLimit($0) != nil }
    return optional(key, kind).flatMap(RateLimit.init)
  }

  /// Parses a mapping of `up` and `down` rates. `link` supplies the defaults.
  func link(_ key: String, _ link: LinkRates = LinkRates()) -> LinkRates {
    let rates = section(key, keys: ["up", "down"])
    var link = link
    if let rate = rates.rate("up") { link.up = rate.bytesPerSecond }
    if let rate = rates.rate("down") { link.down = rate.bytesPerSecond }
    return link
  }

  /// Parses a duration of at most a year, with an optional sign if `signed`. Returns nil if the key
  /// is absent.
  func duration(_ key: String, signed: Bool = false) -> Duration? {
    func read(_ text: String) -> Duration? {
      let isNegative = signed && text.hasPrefix("-")
      let digits = isNegative || (signed && text.hasPrefix("+")) ? text.dropFirst() : text[...]
      let year = Duration.seconds(366 * 86_400)
      if digits == "0" { return .zero }
      guard let duration = Duration(configurationText: String(digits)), duration <= year else {
        return nil
      }
      return isNegative ? .zero - duration : duration
    }
    let expected =
      "a duration of at most a year, such as 250us, 90s or \(signed ? "-1h" : "2m")"
    let kind = Kind<String>.text(expected).which(expected) { read($0) != nil }
    return optional(key, kind).flatMap(read)
  }

  /// Parses a duration for each tier. `tiers` supplies the defaults.
  func tiers(_ key: String, _ tiers: Tiered<Duration>) -> Tiered<Duration> {
    let section = section(key, keys: ["node", "rack", "zone", "elsewhere"])
    return Tiered(
      sameNode: section.duration("node") ?? tiers.sameNode,
      sameRack: section.duration("rack") ?? tiers.sameRack,
      sameZone: section.duration("zone") ?? tiers.sameZone,
      elsewhere: section.duration("elsewhere") ?? tiers.elsewhere)
  }

  /// Parses a decimal number within `range`. Returns nil if the key is absent.
  func fraction(_ key: String, _ what: String, _ range: ClosedRange<Double>) -> Double? {
    let expected = "\(what) from \(range.lowerBound) to \(range.upperBound)"
    let kind = Kind<String>.text(expected)
      .which(expected) { Double($0).map(range.contains) ?? false }
    return optional(key, kind).flatMap { Double($0) }
  }

  /// Parses node names into sorted, distinct indices. Returns nil if the key is absent.
  func nodes(_ key: String, _ nodeNames: NodeNames) -> [Int]? {
    let expected = nodeNames.expected
    let kind = Kind<String>.text(expected).which(expected) { nodeNames.nodes($0) != nil }
    guard let names = list(key, kind, orOne: true, limit: 1000) else { return nil }
    return Set(names.flatMap { nodeNames.nodes($0) ?? [] }).sorted()
  }
}
