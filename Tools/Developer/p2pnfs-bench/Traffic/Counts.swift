/// The values of counters, by name.
typealias Counts = [String: Double]

extension Counts {
  /// Returns how much each counter has grown since an earlier reading.
  func growth(since earlier: Counts) -> Counts {
    merging(earlier.mapValues { -$0 }, uniquingKeysWith: +)
  }

  /// Returns the sum of all counters, or of those whose names start with a prefix.
  func sum(_ prefix: String = "") -> Double {
    filter { $0.key.hasPrefix(prefix) }.values.reduce(0, +)
  }
}
