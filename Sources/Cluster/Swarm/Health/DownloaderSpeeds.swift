import Support

/// Detects members that download many times more slowly than this member's link could send.
///
/// A member cannot tell that its own link is slow, because a slow parent looks the same. Its
/// uploader can: data for that member is always waiting, and leaves far more slowly than other
/// transfers have. The other members learn of it by gossip; see `SlowDownloaders`.
struct DownloaderSpeeds: Sendable {
  /// A downloader counts as slow if its rate is below its share of the link divided by this factor.
  private static let factor = 4.0

  /// A period in which data for one member was always waiting to be sent.
  private struct Run: Sendable {
    var since: Instant
    var sentBytes = 0
    /// The size of the latest block, which may be nearly sent.
    var blockBytes = 0
    var activeCount = 0
    /// The most members that shared the link at one time.
    var sharerCount = 1
  }

  var incoming = Pace()
  var outgoing = Pace()
  private var runs: [MemberID: Run] = [:]
  /// When each slow member was last observed to be slow.
  private(set) var slow: [MemberID: Instant] = [:]
  /// The bytes sent to all members in this period, and the rate of the last period that had any.
  private var total = (bytes: 0, since: Instant.zero, rate: 0.0)
  /// When the uploads to all members together were last fast.
  private var fastAt = Instant.zero
  /// The slow members that still receive blocks. A stopped one says nothing about this link.
  private var moving: Set<MemberID> = []

  /// The link's estimated capacity, or 0 if unknown. In a chain each member has one downloader, so
  /// the incoming rate is the only comparison. But if several members seem slow against it, this
  /// link is probably asymmetric.
  var bytesPerSecond: Double {
    max(outgoing.bytesPerSecond, slow.count < 2 ? incoming.bytesPerSecond : 0)
  }

  /// The member that was most recently observed to be slow.
  var slowest: MemberID? { slow.max { ($0.value, $0.key) < ($1.value, $1.key) }?.key }

  /// Returns the upload rate if this member's own uplink is the likely reason why several members
  /// seem slow.
  /// - Parameter isConfirmed: whether another uploader has also found a member to be slow.
  func slowUplink(isConfirmed: (MemberID) -> Bool) -> Double? {
    let count = slow.count { $0.value > fastAt && moving.contains($0.key) && !isConfirmed($0.key) }
    return count >= 2 && total.rate > 0 ? total.rate : nil
  }

  mutating func began(_ bytes: Int, to member: MemberID, now: Instant) {
    runs[member, default: Run(since: now)].activeCount += 1
    runs[member]?.blockBytes = bytes
  }

  mutating func ended(_ bytes: Int, to member: MemberID) {
    total.bytes += bytes
    if bytes > 0, slow[member] != nil { moving.insert(member) }
    runs[member]?.sentBytes += bytes
    runs[member]?.activeCount -= 1
    if runs[member]?.activeCount == 0 { runs[member] = nil }
  }

  /// Judges the members with uploads in progress.
  /// - Parameter sharerCount: the number of members whose uploads are making progress.
  mutating func check(among sharerCount: Int, now: Instant) {
    // A period that includes idle time would understate the rate.
    if now - total.since > Timing.ratePeriod * 2 { total = (0, now, total.rate) }
    if now - total.since >= Timing.ratePeriod {
      let rate = Double(total.bytes) / (now - total.since).inSeconds
      if rate * Self.factor > max(incoming.bytesPerSecond, outgoing.bytesPerSecond) { fastAt = now }
      total = (0, now, rate > 0 ? rate : total.rate)
    }
    let capacity = bytesPerSecond
    for (member, var run) in runs {
      run.sharerCount = max(run.sharerCount, sharerCount)
      defer { runs[member] = run }
      let share = capacity * (now - run.since).inSeconds / Double(run.sharerCount)
      guard now - run.since > Timing.ratePeriod / 2, share > 0 else { continue }
      if Double(run.sentBytes + run.blockBytes) * Self.factor < share {
        slow[member] = now
      } else if Double(run.sentBytes) * 2 > share {
        slow[member] = nil
      } else if now - run.since < Timing.recentRate {
        continue
      }
      run.since = now
      run.sentBytes = 0
      run.sharerCount = 1
    }
  }

  mutating func expire(now: Instant) {
    slow = slow.filter { now - $0.value < Timing.memory }
    moving.formIntersection(slow.keys)
  }
}
