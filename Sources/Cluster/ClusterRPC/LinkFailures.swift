import NIOCore
import Support

/// Counts failed connections per member, and distinguishes transient failures from persistent ones.
public struct LinkFailures: Sendable {
  public struct Entry: Sendable {
    /// `HOST:PORT` of the last attempt.
    public var address: String
    public var fault: ConnectionFault
    public var count = 0
    public var lastFailure: NIODeadline
    /// The first failure since the last successful connection; nil after a success.
    public var failingSince: NIODeadline?
    public var loggedAt: NIODeadline?
  }

  /// Maximum number of members with an entry. The one that failed longest ago is evicted.
  public static let memberLimit = 1024
  /// Two failures that are further apart than this are treated as unrelated. Connections to a live
  /// member are retried much more often.
  public static let gapLimit = TimeAmount.seconds(60)
  /// How often a member that keeps failing is logged.
  public static let logInterval = TimeAmount.seconds(300)
  /// Maximum number of log lines per minute for all members together.
  public static let linesPerMinute = 20

  public private(set) var entries = BoundedCache<MemberID, Entry>(
    capacity: LinkFailures.memberLimit)
  public private(set) var totals: [ConnectionFault: Int] = [:]
  private var minuteEnd = NIODeadline.distantPast
  private var linesInMinute = 0

  /// Records a failure.
  /// - Returns: whether it should be logged.
  public mutating func failed(
    _ member: MemberID, at address: String, _ fault: ConnectionFault, now: NIODeadline
  ) -> Bool {
    totals[fault, default: 0] += 1
    var entry = entries[member] ?? Entry(address: address, fault: fault, lastFailure: now)
    if entry.failingSince == nil || now - entry.lastFailure > Self.gapLimit {
      entry.failingSince = now
      entry.loggedAt = nil
    }
    entry.address = address
    entry.fault = fault
    entry.lastFailure = now
    entry.count += 1
    if now >= minuteEnd {
      minuteEnd = now + .seconds(60)
      linesInMinute = 0
    }
    let isDue = entry.loggedAt.map { now - $0 >= Self.logInterval } ?? true
    let logs = isDue && linesInMinute < Self.linesPerMinute
    if logs {
      entry.loggedAt = now
      linesInMinute = linesInMinute + 1
    }
    entries[member] = entry
    return logs
  }

  /// Records that a new connection was established.
  public mutating func connected(_ member: MemberID) {
    if entries[member]?.failingSince != nil { entries[member]?.failingSince = nil }
  }

  /// Discounts the failures so far of members that gossip suspects or has declared dead. Otherwise
  /// the time for which a member was down would be reported as a network fault when it returns.
  public mutating func discountDowntime(of members: some Sequence<MemberID>) {
    for member in members {
      entries.update(member) { entry in
        if entry.failingSince != nil { entry.failingSince = entry.lastFailure }
      }
    }
  }

  /// The members whose connections have failed for at least `duration` without a success, starting
  /// with the one that was tried longest ago.
  public func failing(for duration: TimeAmount, now: NIODeadline) -> [(key: MemberID, value: Entry)]
  {
    entries.filter { _, entry in
      guard let since = entry.failingSince else { return false }
      return entry.lastFailure - since >= duration && now - entry.lastFailure <= Self.gapLimit
    }
  }
}
