import NFSv4
import ONCRPC
import Support
import VFS

/// Keeps unprivileged users of a host away from the client ID and sessions of its kernel.
///
/// Client owners and client IDs can be guessed, and an unprivileged process can claim any
/// principal. Without these checks it could close the kernel's files, swallow its callbacks, or
/// discard all its state by pretending that the client has restarted.
extension SessionTable {
  /// What must be the same for the creator of a client ID and for all its users.
  public struct Provenance: Equatable, Sendable {
    let member: MemberID?
    let transport: TransportSecurity?
    let relay: MemberID?

    init(_ caller: borrowing Caller) {
      member = caller.member
      transport = caller.transport
      relay = caller.relay?.member
    }

    init(_ client: ClientRecord) {
      member = client.member
      transport = client.transport
      relay = client.relay?.member
    }
  }

  /// The client owner, client ID or session that a request names.
  enum Target {
    case owner(ClientOwner4)
    case client(Clientid4)
    case session(Sessionid4)

    /// The status for a caller that may not use the target. A client ID or session appears not to
    /// exist.
    var refusal: Nfsstat4 {
      switch self {
      case .owner: .NFS4ERR_CLID_INUSE
      case .client: .NFS4ERR_STALE_CLIENTID
      case .session: .NFS4ERR_BADSESSION
      }
    }
  }

  /// Whether the target was created by another kind of caller. Members cannot use each other's
  /// client IDs or those of NFS clients, and NFS clients cannot use those of members. A client ID
  /// is bound to one transport security mode, so that its cached replies, callbacks and grants
  /// never reach a connection with a different mode. It is bound to its relay in the same way.
  func isForeign(_ target: Target, to caller: Caller) -> Bool {
    switch target {
    case .owner(let owner):
      if let named = owner.namedMember, named != caller.member { return true }
      return [confirmedByOwner[owner.ownerid], unconfirmedByOwner[owner.ownerid]].contains {
        $0.map { isForeign(.client($0), to: caller) } ?? false
      }
    case .client(let id): return clients[id].map { Provenance($0) != Provenance(caller) } ?? false
    case .session(let id): return sessions[id].map { $0.provenance != Provenance(caller) } ?? false
    }
  }

  /// Whether the target belongs to the MDS, so that only the MDS may change or extend it.
  func isAdopted(_ target: Target) -> Bool {
    switch target {
    case .owner: false
    case .client(let id): clients[id]?.sessions.contains { isAdopted(.session($0)) } ?? false
    case .session(let id): sessions[id]?.sharing == .adopted
    }
  }

  /// Whether only privileged callers may use the target. That is the case if a privileged caller
  /// created a client ID for its owner, and at least one export is secure.
  func isProtected(_ target: Target) -> Bool {
    guard secureExports != .SECURE1_NONE else { return false }
    switch target {
    case .owner(let owner):
      return [confirmedByOwner[owner.ownerid], unconfirmedByOwner[owner.ownerid]].contains {
        $0.flatMap { clients[$0]?.isPrivileged } == true
      }
    case .client(let clientid):
      return clients[clientid].map { isProtected(.owner($0.owner)) } ?? false
    case .session(let sessionid):
      return clientid(of: sessionid).flatMap { clients[$0]?.isPrivileged } == true
    }
  }
}

/// SP4_MACH_CRED (RFC 8881 §2.10.8.3), which keeps other principals away from a client's sessions.
extension SessionTable {
  /// The operations that need the machine's principal. Linux accepts no others in this set.
  static let machineOnly = bitmap(
    .OP_BIND_CONN_TO_SESSION, .OP_EXCHANGE_ID, .OP_CREATE_SESSION, .OP_DESTROY_SESSION,
    .OP_DESTROY_CLIENTID)

  /// The operations with which the machine may release its users' state, whatever an export's
  /// flavors. It can then do so after their tickets have expired.
  public static let releasing = bitmap(
    .OP_CLOSE, .OP_OPEN_DOWNGRADE, .OP_LOCKU, .OP_DELEGRETURN, .OP_LAYOUTRETURN, .OP_TEST_STATEID,
    .OP_FREE_STATEID)

  private static func bitmap(_ operations: NfsOpnum4...) -> Bitmap4 {
    operations.reduce(into: Bitmap4()) { $0.insert(bit: Int($1.rawValue)) }
  }

  /// - Throws: NFS4ERR_WRONG_CRED if a client ID or session is protected against the caller.
  func checkMachine(_ caller: RPCPrincipal, for target: Target) throws(Nfsstat4) {
    let client: ClientRecord? =
      switch target {
      case .owner: nil
      case .client(let id): clients[id]
      case .session(let id): clientid(of: id).flatMap { clients[$0] }
      }
    if let client, client.stateProtection != nil, !client.isMachine(caller) {
      throw .NFS4ERR_WRONG_CRED
    }
  }
}

extension ClientOwner4 {
  /// Returns the client_owner4 under which a client is recorded. It differs for each transport.
  ///
  /// Linux uses one owner for all its mounts, and merges those that get the same client ID into one
  /// connection. A mount with TLS could otherwise end up on the connection of a mount without.
  /// - Throws: NFS4ERR_INVAL if the result is too long for an owner.
  public func qualified(by transport: TransportSecurity) throws(Nfsstat4) -> ClientOwner4 {
    func suffix(_ transport: TransportSecurity) -> [UInt8] {
      Array(" (xprtsec=\(transport.rawValue))".utf8)
    }
    let looksQualified = TransportSecurity.allCases.contains {
      ownerid.reversed().starts(with: suffix($0).reversed())
    }
    let looksRelayed = ownerid.suffix(32).contains(Self.relayMark)
    guard transport != .plain || looksQualified || looksRelayed else { return self }
    return try appending(suffix(transport))
  }

  /// Returns the client_owner4 under which the MDS records a client that a peer relays. A host has
  /// separate client IDs for its direct mounts and for those of its peer.
  /// - Throws: NFS4ERR_INVAL if the result is too long for an owner.
  public func relayed(by member: MemberID) throws(Nfsstat4) -> ClientOwner4 {
    try appending(Self.relayMark + "\(String(member.rawValue, radix: 16)))".utf8)
  }

  /// The inverse of `relayed(by:)`, for an owner that it has returned.
  var unrelayed: ClientOwner4 {
    let end = ownerid.lastIndex(of: UInt8(ascii: "(")) ?? 0
    return ClientOwner4(verifier: verifier, ownerid: ownerid.prefix(end).dropLast())
  }

  private static var relayMark: [UInt8] { Array(" (via ".utf8) }

  private func appending(_ suffix: [UInt8]) throws(Nfsstat4) -> ClientOwner4 {
    let name = ownerid + suffix
    guard name.count <= NFS4.OPAQUE_LIMIT else { throw .NFS4ERR_INVAL }
    return ClientOwner4(verifier: verifier, ownerid: name)
  }

  /// The member for which an owner of the form `p2pnfs peer NAME/ID[ …]` is reserved. The table is
  /// empty after a restart, and an impostor could otherwise end that member's grace period.
  fileprivate var namedMember: MemberID? {
    guard ownerid.starts(with: "p2pnfs peer ".utf8),
      let slash = ownerid.lastIndex(of: UInt8(ascii: "/"))
    else { return nil }
    let digits = ownerid[(slash + 1)...].prefix { $0 != UInt8(ascii: " ") }
    return UInt64(String(decoding: digits, as: UTF8.self), radix: 16).map { MemberID($0) }
  }
}
