/// A metric of a run that can be minimized or limited.
public enum TuningMetric: String, CaseIterable, Hashable, Sendable {
  /// The time from the first reader's start to the last one's end, in seconds.
  case makespan
  /// The bytes that the MDS sent per distinct byte read.
  case egress
  /// The traffic on the busiest inter-rack link, relative to the necessary minimum.
  case crossRack = "cross-rack"
  /// The largest upload volume of a peer, relative to the mean.
  case imbalance
  /// The p99 read latency, in seconds.
  case p99

  /// Returns the metric's value, or nil if it is undefined, as for an unfinished run.
  public func value(_ report: StormReport) -> Double? {
    guard report.makespanSeconds != nil else { return nil }
    return switch self {
    case .makespan: report.makespanSeconds
    case .egress: report.mdsEgressOverUnique
    case .crossRack: report.rackBytesOverUnique
    case .imbalance: report.uploadMaxOverMean
    case .p99: report.p99ReadSeconds
    }
  }

  /// The display name, such as `makespan` or `bytes between racks`.
  public var title: String {
    switch self {
    case .makespan: "makespan"
    case .egress: "MDS egress"
    case .crossRack: "bytes between racks"
    case .imbalance: "largest upload"
    case .p99: "p99 read latency"
    }
  }

  /// Whether the metric is in seconds. Otherwise it is a ratio.
  public var isSeconds: Bool { self == .makespan || self == .p99 }
}

/// An upper limit on a metric, such as `egress<=1.1`.
public struct TuningLimit: Hashable, Sendable {
  public var metric: TuningMetric
  public var value: Double

  /// Parses `FIGURE<=NUMBER`. Returns nil if the text is malformed.
  public init?(_ text: String) {
    let parts = text.split(separator: "<=", omittingEmptySubsequences: false)
    guard parts.count == 2, let metric = TuningMetric(rawValue: String(parts[0])),
      let value = Double(parts[1]), value > 0, value.isFinite
    else { return nil }
    self.metric = metric
    self.value = value
  }

  /// Returns the fraction by which a run exceeds the limit, or 0.
  func excess(_ report: StormReport) -> Double {
    guard let metric = metric.value(report) else { return 0 }
    return max(0, metric / value - 1)
  }
}
