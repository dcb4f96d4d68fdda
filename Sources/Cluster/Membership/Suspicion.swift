import Glibc
import Support

/// An active suspicion with Lifeguard's timeout, which starts long and shrinks with every
/// independent confirmation. A single slow member therefore cannot get another declared dead
/// quickly.
///
///     timeout(c) = max − (max − min) · log(c + 1) / log(k + 1)
struct Suspicion: Sendable {
  let member: MemberID
  /// The incarnation that is suspected; the member refutes with a higher one.
  private(set) var incarnation: UInt64
  /// When the suspect is declared dead unless it has refuted.
  private(set) var deadline: Instant
  private let start: Instant
  private let minimum: Duration
  private let maximum: Duration
  /// How many confirmations bring the timeout down to the minimum (k).
  private let confirmationsWanted: Int
  /// The member that first reported the suspicion, then those that confirmed it; at most 1 + k.
  private var reporters: [MemberID]

  /// - Parameter memberCount: the cluster size, including this member and the suspect.
  init(
    of member: MemberID, incarnation: UInt64, from reporter: MemberID, memberCount: Int,
    settings: SwimSettings, now: Instant
  ) {
    self.member = member
    self.incarnation = incarnation
    start = now
    minimum = settings.suspicionMinimum(memberCount: memberCount)
    confirmationsWanted = max(0, min(settings.suspicionMultiplier - 2, memberCount - 2))
    maximum = confirmationsWanted == 0 ? minimum : minimum * max(1, settings.suspicionMaximum)
    reporters = [reporter]
    deadline = start + maximum
  }

  /// Returns whether the suspicion is old enough that it may have timed out on another member.
  func mayBeOver(at now: Instant) -> Bool { now - start >= minimum / 2 }

  /// Records another report of the suspicion.
  /// - Returns: whether it counts as a confirmation, because it is independent and more are needed.
  mutating func confirm(incarnation: UInt64, from reporter: MemberID) -> Bool {
    self.incarnation = max(self.incarnation, incarnation)
    guard reporters.count <= confirmationsWanted, !reporters.contains(reporter) else {
      return false
    }
    reporters.append(reporter)
    let share = log(Double(reporters.count)) / log(Double(confirmationsWanted + 1))
    deadline = start + max(minimum, maximum - (maximum - minimum) * share)
    return true
  }
}

extension SwimSettings {
  /// Returns the minimum suspicion timeout for a cluster of `memberCount` members.
  func suspicionMinimum(memberCount: Int) -> Duration {
    probeInterval * (Double(suspicionMultiplier) * max(1, log10(Double(max(1, memberCount)))))
  }

  /// Returns how many times each member sends a rumor in a cluster of `memberCount` members.
  func retransmissions(memberCount: Int) -> Int {
    max(1, retransmitMultiplier * Int(log10(Double(max(0, memberCount) + 1)).rounded(.up)))
  }
}
