import Terminal

/// A metric that is compared before and after a policy change. Lower is always better.
public enum WatchedMetric: String, CaseIterable, Hashable, Sendable {
  /// The origin egress per byte that clients read.
  case egress
  /// The 99th percentile of READ latency.
  case p99
  /// The upload volume of the busiest peer divided by the mean.
  case imbalance

  /// The result of a comparison.
  public struct Comparison: Hashable, Sendable {
    public var isWorse: Bool
    /// A one-line explanation.
    public var reason: String
  }

  /// The minimum number of READs for a meaningful p99. Ten of them are then slower than the p99.
  public static let leastReads = 1000
  /// The minimum number of bytes that clients must read for a ratio of bytes to be meaningful.
  public static let leastBytes = 64 << 20

  /// Returns the metric's value over `span`, or nil if clients read too little to judge by.
  public func value(of span: ClusterSpan) -> Double? {
    switch self {
    case .egress: span.readBytes < Self.leastBytes ? nil : span.egressShare
    case .p99: span.latencies.count < Self.leastReads ? nil : span.p99Seconds
    case .imbalance: span.readBytes < Self.leastBytes ? nil : span.imbalance
    }
  }

  /// Formats a value for display.
  public func text(_ value: Double?) -> String {
    guard let value else { return "nothing to measure" }
    return switch self {
    case .egress:
      "origin egress was \(Quantity.ratio(value)) bytes per byte read"
    case .p99: "p99 READ latency was \(Quantity.latency(value))"
    case .imbalance: "the busiest peer sent \(Quantity.ratio(value)) times the mean"
    }
  }

  /// Compares two spans of the same length. Too few reads are worse if they have moved to the MDS.
  /// - Parameter worseBy: the tolerated increase, as a fraction of the earlier value.
  public func verdict(
    before: ClusterSpan, after: ClusterSpan, worseBy: Double
  ) -> Comparison {
    if value(of: before) != nil, value(of: after) == nil,
      after.directBytes >= Advice.leastBytes, after.directBytes / 2 > before.directBytes
    {
      return Comparison(
        isWorse: true,
        reason: "clients read \(Quantity.bytes(after.directBytes)) at the MDS instead of at peers; "
          + "before: \(Quantity.bytes(before.directBytes)): worse")
    }
    guard let was = value(of: before), let now = value(of: after) else {
      return Comparison(
        isWorse: false, reason: "not judged: \(shortage(value(of: before) == nil ? before : after))"
      )
    }
    let isMore = now > was * (1 + worseBy)
    let isWorse = isMore && now - was > least
    let verdict =
      isWorse ? ": worse" : isMore ? ": a difference below \(number(least)) is noise" : ""
    return Comparison(isWorse: isWorse, reason: "\(text(now)); before: \(number(was))\(verdict)")
  }

  /// The smallest difference that is not treated as noise.
  private var least: Double {
    switch self {
    case .egress: 0.005
    case .p99: 0.000_5
    case .imbalance: 0.05
    }
  }

  private func number(_ value: Double) -> String {
    self == .p99 ? Quantity.latency(value) : Quantity.ratio(value)
  }

  /// Says why a span has no value.
  public func shortage(_ span: ClusterSpan) -> String {
    if self == .p99 {
      return "peers served \(span.latencies.count) READs, and \(Self.leastReads) are needed"
    }
    guard span.readBytes < Self.leastBytes else { return "peers sent too little to each other" }
    return "clients read \(Quantity.bytes(span.readBytes)), and "
      + "\(Quantity.bytes(Self.leastBytes)) are needed"
  }
}
