import NFSSessions
import NFSv4
import ONCRPC
import Support

/// A read delegation of a file (RFC 8881 §10.4).
///
/// A recalled delegation is either returned or, after a lease period, revoked. A revoked stateid is
/// remembered until FREE_STATEID.
public struct DelegationState: Sendable {
  public var stateid: Stateid4
  public let clientid: Clientid4
  public let file: NfsFh4
  /// The version that is delegated.
  public let change: Changeid4
  /// When it was recalled; nil if it has not been.
  public internal(set) var recalled: Instant?
  /// Whether it was reclaimed for reading although the holder may have cached another version.
  var isUnverified = false
  /// The request whose reply granted the delegation.
  public internal(set) var grantedBy: CallID?
  /// The user whose open the delegation replaces (RFC 9754 §4). As with an open, this user may
  /// read the file without a further permission check.
  public internal(set) var opener: RPCPrincipal?
  /// For a data server's delegation, its `ServePolicy.holder` at the time of the latest grant.
  var entitled: MemberID?
  /// Whether the client's peer has obtained it with PROXY_DELEGATE. The client may not know of it.
  var isProxied = false
}

/// Why a delegation is requested, which decides the limits that apply to it.
public enum DelegationPurpose: Sendable {
  /// A client would benefit from one. All limits apply.
  case new
  /// Like `new`, for a peer that expects its client to open the file.
  case proxied
  /// A client held it before the server restarted, and may have opens and locks under it.
  case reclaim
  /// A data server needs it for a grant. The limits on grants bound these delegations, and they
  /// share their descriptors with the reader's open or delegation.
  case dataServer
}
