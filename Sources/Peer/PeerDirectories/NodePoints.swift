import Support

/// A node's points of consistency, after which its peer trusts no earlier check of a remote
/// directory: a lock, a stale file, or a name that programs lock with.
package struct NodePoints: Sendable {
  /// Points that follow each other within this time are expected to go on. A check of a whole
  /// directory would be outdated before it has paid off, so the MDS checks single files instead.
  private static let recurrence = Duration.seconds(5)

  /// By export, or with nil for all exports. Only an export that the MDS serves gets an entry.
  private var points: [UInt32?: (last: Instant, until: Instant)] = [:]

  package init() {}

  /// The time after which a check must have begun. It is in the future while points recur.
  package subscript(export: UInt32) -> Instant? {
    guard !points.isEmpty else { return nil }
    let (own, all) = (points[export]?.until, points[nil]?.until)
    guard let own, let all else { return own ?? all }
    return max(own, all)
  }

  package mutating func record(in export: UInt32?, now: Instant) {
    let previous = points[export]
    let gap = previous.map { now - $0.last } ?? .zero
    let until = max(now + (gap < Self.recurrence ? gap * 1.5 : .zero), previous?.until ?? now)
    points[export] = (now, until)
  }
}
