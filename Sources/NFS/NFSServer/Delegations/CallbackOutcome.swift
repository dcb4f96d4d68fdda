import NFSSessions
import NFSState
import NFSv4

/// The result of a callback.
public enum CallbackOutcome: Sendable {
  /// The client replied with this status, which may be an error.
  case replied(Nfsstat4)
  /// The client did not reply for a whole lease period and is presumed dead.
  case abandoned
}

/// Decides whether to believe a client that denies knowing a recalled delegation.
///
/// A callback can overtake the reply that gives the client the stateid. A denial is therefore
/// ignored until the client has that reply, and after that is believed only when repeated.
public struct RecallDenials: Hashable, Sendable {
  private static let limit = 3
  private var count = 0

  public init() {}

  /// Records the reply to a callback.
  /// - Returns: whether the callback may have arrived too early and must be sent again.
  public mutating func isTooEarly(
    _ status: Nfsstat4, to directive: MetadataDirective, _ sessions: SessionService
  ) -> Bool {
    guard case .recallDelegation(let delegation) = directive else { return false }
    guard status == .NFS4ERR_BAD_STATEID || status == .NFS4ERR_BADHANDLE else { return false }
    if let call = delegation.grantedBy, !sessions.withTable({ $0.hasReply(to: call) }) {
      return true
    }
    count += 1
    return count < Self.limit
  }
}
