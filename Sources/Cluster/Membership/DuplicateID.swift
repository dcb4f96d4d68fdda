import DequeModule
import Support

/// Detects a second running process with this member's ID.
///
/// After a restart, other members still gossip about the previous process, which one or two
/// refutations settle. A process that answers every refutation with a higher incarnation, or that
/// sends datagrams under this ID, is alive. This member then keeps refuting with exponential
/// backoff.
struct DuplicateID: Sendable {
  /// The number of refutations of one boot that indicates a conflict.
  private static let refutationLimit = 3
  private static let reportInterval = Duration.seconds(60)

  private var boot: UInt64?
  private var refutations = 0
  private var quietUntil: Instant?
  private var reportedAt: Instant?
  /// The low 32 bits of the boot of a process that sent a datagram under this member's ID.
  private var senderTag: UInt32?

  /// Records a datagram from another process with this member's ID.
  mutating func sent(bootTag: UInt32) { senderTag = bootTag }

  /// Handles a record with this member's ID and a different boot.
  /// - Parameter isAhead: whether its incarnation is at least this member's.
  /// - Returns: whether to refute it, and whether to report a conflict.
  mutating func saw(
    boot: UInt64, isAhead: Bool, now: Instant
  ) -> (refute: Bool, report: Bool) {
    if self.boot != boot {
      self.boot = boot
      refutations = 0
      quietUntil = nil
    }
    var refute = false
    if isAhead, quietUntil.map({ now >= $0 }) ?? true {
      refute = true
      refutations = min(refutations + 1, 64)
      if refutations >= Self.refutationLimit {
        let exponent = min(6, refutations - Self.refutationLimit)
        quietUntil = now + .seconds(1 << exponent)
      }
    }
    let lives =
      refutations >= Self.refutationLimit || senderTag == UInt32(truncatingIfNeeded: boot)
    let report = lives && (reportedAt.map { now - $0 >= Self.reportInterval } ?? true)
    if report { reportedAt = now }
    return (refute, report)
  }
}

/// Remembers the previous boot of up to 256 recently restarted members, evicting the oldest. If a
/// previous boot reappears, two processes share an ID.
struct RestartMemory: Sendable {
  private static let limit = 256
  private static let reportInterval = Duration.seconds(60)
  /// A boot that reappears after this time is treated as a delayed message.
  private static let memory = Duration.seconds(600)

  private struct Restart {
    let boot: UInt64
    let at: Instant
    var reportedAt: Instant?
  }

  private var restarts: [MemberID: Restart] = [:]
  private var order = Deque<MemberID>()

  /// Records that a member's boot changed.
  /// - Returns: whether to report a conflict.
  mutating func changed(
    _ id: MemberID, from old: UInt64, to new: UInt64, now: Instant
  ) -> Bool {
    let before = restarts[id]
    if before == nil {
      order.append(id)
      if order.count > Self.limit, let oldest = order.first {
        order.removeFirst()
        restarts[oldest] = nil
      }
    }
    let isBack = before.map { $0.boot == new && now - $0.at < Self.memory } ?? false
    let report =
      isBack && (before?.reportedAt.map { now - $0 >= Self.reportInterval } ?? true)
    restarts[id] = Restart(boot: old, at: now, reportedAt: report ? now : before?.reportedAt)
    return report
  }
}
