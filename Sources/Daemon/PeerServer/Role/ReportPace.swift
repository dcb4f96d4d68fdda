/// Decides what a peer sends when a report is due. A new value is used after each whole report.
struct ReportPace: Sendable {
  enum Kind: Sendable {
    case whole
    case empty
    case skipped
  }

  /// The maximum number of empty reports in a row. A whole report then follows, in case a delayed
  /// old report has overwritten a newer one at the MDS.
  static let emptyLimit = 100
  /// The number of empty reports after which every other one is skipped.
  static let quietCount = 3
  /// The longest pause that skipping may cause. A longer one costs the MDS less, and delays jobs.
  static let pauseLimitSeconds = 5.0

  private var emptyCount = 0
  private var maySkip = false

  /// - Parameter isUnchanged: whether the status is as last reported.
  mutating func next(isUnchanged: Bool, intervalSeconds: Double) -> Kind {
    guard isUnchanged, emptyCount < Self.emptyLimit else { return .whole }
    defer { maySkip = false }
    return maySkip && 2 * intervalSeconds <= Self.pauseLimitSeconds ? .skipped : .empty
  }

  /// Records that the MDS has replied to an empty report that nothing has changed.
  mutating func confirmed() {
    emptyCount += 1
    maySkip = emptyCount >= Self.quietCount
  }
}
