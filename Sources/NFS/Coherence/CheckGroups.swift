import Support

/// Remembers which remote directories were used at about the same time. When one of them has to be
/// checked over a long link, the others are checked in the same round trip.
///
/// Objects are identified by `ObjectName.key`.
package struct CheckGroups: Sendable {
  /// Directories that an earlier job used within `earlierJob` of each other form a group. For a job
  /// that is still running, the group is those that it has used in the last `runningJob`.
  private static let windows = (earlierJob: Duration.seconds(60), runningJob: Duration.seconds(8))
  /// The most directories that are checked together.
  private static let groupLimit = 128
  /// The number of background checks that each check for a call allows. A higher value saves a job
  /// more waits, and multiplies the requests of one that picks its directories at random.
  private static let creditPerUse = 8.0
  private static let creditPerSecond = 2.0

  private var uses = BoundedCache<UInt64, (at: Instant, isExpected: Bool)>(capacity: 4096)
  private var credit = (count: 2 * Double(groupLimit), at: Instant.zero)

  package init() {}

  package var count: Int { uses.count }

  /// Records that an object was fetched, perhaps by a prefetch that no call will use.
  package mutating func expect(_ key: UInt64, now: Instant) {
    if uses[key]?.isExpected != false { uses[key] = (now, true) }
  }

  /// Records that a call needs an object.
  /// - Parameter isDue: whether the call waits for a check, or soon would.
  /// - Returns: if so, the objects that are likely to be needed too, the likeliest first.
  package mutating func recordUse(of key: UInt64, isDue: Bool, now: Instant) -> [UInt64] {
    let previous = uses[key] ?? (now, false)
    uses[key] = (now, false)
    guard isDue else { return [] }
    let earned = Self.creditPerUse + Self.creditPerSecond * (now - credit.at).inSeconds
    credit = (min(credit.count + earned, 2 * Double(Self.groupLimit)), now)
    let isRunning = now - previous.at <= Self.windows.runningJob
    let window = isRunning ? Self.windows.runningJob : Self.windows.earlierJob
    return uses.compactMap { other, use -> (gap: Duration, key: UInt64)? in
      let gap = isRunning ? now - use.at : max(use.at - previous.at, previous.at - use.at)
      // Only a job that has reached one of the expected objects is likely to reach the others.
      let isLikely = other != key && gap <= window && (previous.isExpected || !use.isExpected)
      return isLikely ? (gap, other) : nil
    }.sorted { $0.gap < $1.gap }.prefix(2 * Self.groupLimit).map(\.key)
  }

  /// Returns how many of the wanted checks the budget allows, and charges them to it.
  package mutating func allow(_ wanted: Int) -> Int {
    let count = min(wanted, Self.groupLimit, Int(credit.count))
    credit.count -= Double(count)
    return count
  }

  /// Call it about once a second.
  package mutating func expire(now: Instant) { uses.expire(unusedFor: .seconds(900), now: now) }
}
