/// The median and variability of repeated measurements.
public struct Spread: Hashable, Sendable {
  public var median: Double
  /// Half the interquartile range, divided by the median.
  public var noise: Double

  /// Returns nil if there are no values.
  public init?(_ values: [Double]) {
    guard !values.isEmpty else { return nil }
    let sorted = values.sorted()
    let quantile = { (share: Double) -> Double in
      let at = share * Double(sorted.count - 1)
      let (low, high) = (Int(at), min(Int(at) + 1, sorted.count - 1))
      return sorted[low] + (sorted[high] - sorted[low]) * (at - Double(low))
    }
    median = quantile(0.5)
    noise = median > 0 ? (quantile(0.75) - quantile(0.25)) / 2 / median : 0
  }
}
