import NFSSessions
import NFSv4
import ONCRPC
import Support

/// A delegation of a file (RFC 8881 §10.4).
///
/// A recalled delegation is either returned or, after a lease period, revoked. A revoked stateid is
/// remembered until FREE_STATEID.
public struct DelegationState: Sendable {
  public var stateid: Stateid4
  public let clientid: Clientid4
  public let file: NfsFh4
  /// The version that is delegated.
  public let change: Changeid4
  /// Whether this is a write delegation.
  public let isWriting: Bool
  /// When it was recalled; nil if it has not been.
  public internal(set) var recalled: Instant?
  /// Whether it was reclaimed for reading although the holder may have cached another version.
  var isUnverified = false
  /// The request whose reply granted the delegation.
  public internal(set) var grantedBy: CallID?
  /// The user whose open the delegation replaces (RFC 9754 §4). As with an open, this user may
  /// read the file without a further permission check.
  public internal(set) var opener: RPCPrincipal?
}

/// Why a delegation is requested, which decides the limits that apply to it.
public enum DelegationPurpose: Sendable {
  /// A client would benefit from one. All limits apply.
  case new
  /// A client held it before the server restarted, and may have cached writes under it.
  case reclaim
  /// A data server needs it for a grant. The limits on grants bound these delegations, and they
  /// share their descriptors with the reader's open or delegation.
  case dataServer
}

/// The state of CB_GETATTR to the holder of a write delegation (RFC 8881 §10.4.3).
struct WriterCheckResult: Sendable {
  /// When the pending CB_GETATTR was sent.
  var asked: Instant?
  var replied: Instant?
  var size: UInt64 = 0
  /// Whether the holder has modified the file since it got the delegation.
  var isModified = false
  /// How many times the modification was reported to other clients.
  var reportCount: UInt64 = 0
}

/// What another client's GETATTR should report for a file that may have a write delegation.
public enum WriterView: Sendable {
  /// Report the file system's attributes.
  case asStored
  /// Report this size, and add `changeOffset` to the change attribute.
  case modified(size: UInt64, changeOffset: UInt64)
  /// The holder is being asked. Retry later.
  case wait([MetadataDirective])
}
