/// A mean and its 95% confidence interval.
public struct Interval: Hashable, Sendable, Codable {
  public var mean: Double
  public var low: Double
  public var high: Double

  /// Computes the interval with Student's t-distribution. Returns nil for fewer than two samples.
  public init?(_ samples: [Double]) {
    guard samples.count >= 2 else { return nil }
    let count = Double(samples.count)
    let mean = samples.reduce(0, +) / count
    let squares = samples.reduce(0) { $0 + ($1 - mean) * ($1 - mean) }
    let half = Self.quantile(samples.count - 1) * (squares / (count - 1) / count).squareRoot()
    self.mean = mean
    low = mean - half
    high = mean + half
  }

  /// Whether the interval excludes zero.
  public var excludesZero: Bool { low > 0 || high < 0 }

  /// Returns the 97.5% quantile of Student's t-distribution with `freedom` degrees of freedom.
  private static func quantile(_ freedom: Int) -> Double {
    let table = [
      12.706, 4.303, 3.182, 2.776, 2.571, 2.447, 2.365, 2.306, 2.262, 2.228, 2.201, 2.179, 2.160,
      2.145, 2.131, 2.120, 2.110, 2.101, 2.093, 2.086,
    ]
    // Beyond the table, 1.96 + 2.4 / freedom approximates the quantile to three digits.
    return freedom <= table.count ? table[freedom - 1] : 1.96 + 2.4 / Double(freedom)
  }
}
