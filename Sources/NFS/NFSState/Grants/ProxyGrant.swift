import NFSv4
import Support

/// The permission, granted by PROXY_OPEN or LAYOUTGET, for a data server to serve one client's
/// READs of one file under one stateid.
public struct ProxyGrant: Sendable {
  public let stateid: Stateid4
  /// The data server's client ID.
  public let server: Clientid4
  /// The reader's client ID.
  public let reader: Clientid4
  public let file: NfsFh4
  /// The reader's stateid: an open, a lock or a delegation.
  public let state: StateidOther
  /// The open or delegation whose end also ends the grant.
  let basis: StateidOther
}

/// Grants that are being revoked from a data server with CB_PROXY_REVOKE.
///
/// A revocation completes when it is acknowledged. It is abandoned if the data server's lease
/// expires or the data server does not reply for a whole lease period.
public struct ProxyRevocation: Hashable, Sendable {
  public let id: UInt64
  /// The data server's client ID.
  public let server: Clientid4
  public let reader: Clientid4
  /// The grants to revoke; nil for all grants of the reader.
  public let stateids: [Stateid4]?
  /// The newest revoked grant, if `stateids` is nil. The data server then rejects signed grants up
  /// to this one, including those that it has not seen yet.
  public let newest: Stateid4?
  /// Whether the MDS may delay the callback to batch it with other revocations for the same data
  /// server. This is true if the grants ended with the reader's open, delegation or layout.
  public let isDeferrable: Bool

  /// The maximum number of grants listed in one CB_PROXY_REVOKE. Beyond it, all of the reader's
  /// grants are revoked, and the data server requests the valid ones again.
  public static let namedGrantLimit = 128

  /// The arguments of the callback.
  public var arguments: CB_PROXY_REVOKE4args {
    CB_PROXY_REVOKE4args(
      clientid: reader, all: stateids == nil, stateids: stateids ?? newest.map { [$0] } ?? [])
  }

  public init(
    id: UInt64, server: Clientid4, reader: Clientid4, stateids: [Stateid4]?,
    newest: Stateid4? = nil, isDeferrable: Bool = false
  ) {
    self.newest = newest
    self.isDeferrable = isDeferrable
    self.id = id
    self.server = server
    self.reader = reader
    self.stateids = stateids
  }
}

/// A revocation that its data server has not acknowledged.
struct PendingRevocation: Sendable {
  let server: Clientid4
  /// The files that the revoked grants were for.
  let files: [NfsFh4]
  /// The clients that the grants were for. A hold from `blockChanges` has none.
  var readers: Set<Clientid4> = []
  /// Set when no acknowledgement will come: the time by which the grants have expired on the data
  /// server's own clock.
  var voidAt: Instant?
  /// The addresses of the data server, if it has been dropped.
  var addresses: [Netaddr4] = []
}
