import NFSv4

/// A client's identity across server restarts: its owner ID and its principal.
///
/// The verifier is omitted. It distinguishes the client's own restarts, and a restarted client has
/// nothing to reclaim and just sends RECLAIM_COMPLETE.
public struct ReclaimKey: Hashable, Sendable {
  /// `co_ownerid`.
  public let ownerid: [UInt8]
  /// The UID of the principal that created the client ID; nil for AUTH_NONE. For a Kerberos
  /// principal it is a hash of the name with the top bit set, which AUTH_SYS cannot claim.
  public let uid: UInt32?

  /// The key of the record shared by cut-off clients, which may keep using their state for a while.
  /// No real client has this key.
  public static let cutOff = ReclaimKey(ownerid: [], uid: .max)

  public init(ownerid: [UInt8], uid: UInt32?) {
    self.ownerid = ownerid
    self.uid = uid
  }

  /// The key of a client.
  public init(_ client: ClientRecord) { self.init(client.owner, client.principal) }

  init(_ owner: ClientOwner4, _ principal: PrincipalKey) {
    let uid: UInt32? =
      switch principal {
      case .none: nil
      case .sys(let uid): uid & 0x7fff_ffff
      case .kerberos(let name): UInt32(truncatingIfNeeded: name.stableHash) | 0x8000_0000
      }
    self.init(ownerid: owner.ownerid, uid: uid)
  }
}
