/// Decides whether a peer sends a full status report, an empty one or none when a report is due.
/// The reporter creates a new instance after each full report.
struct ReportPace: Sendable {
  enum Kind: Sendable {
    case whole
    case empty
    case skipped
  }

  /// The maximum number of consecutive empty reports. A full report then follows, in case a delayed
  /// old report has overwritten a newer one at the MDS.
  static let emptyLimit = 100
  /// The number of empty reports after which every other one is skipped.
  static let quietCount = 3
  /// The maximum time between reports when one is skipped. A higher value reduces the load on the
  /// MDS, but delays jobs.
  static let pauseLimitSeconds = 5.0

  private var emptyCount = 0
  private var maySkip = false

  /// - Parameter isUnchanged: whether the status is as last reported.
  mutating func next(isUnchanged: Bool, intervalSeconds: Double) -> Kind {
    guard isUnchanged, emptyCount < Self.emptyLimit else { return .whole }
    defer { maySkip = false }
    return maySkip && 2 * intervalSeconds <= Self.pauseLimitSeconds ? .skipped : .empty
  }

  /// Records that the MDS replied "unchanged" to an empty report.
  mutating func confirmed() {
    emptyCount += 1
    maySkip = emptyCount >= Self.quietCount
  }
}
