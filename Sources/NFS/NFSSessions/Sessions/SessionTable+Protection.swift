import NFSv4
import Support

/// Keeps unprivileged users of a host away from the client ID and sessions of its kernel.
///
/// Client owners and client IDs can be guessed, and an unprivileged process can claim any
/// principal. Without these checks it could close the kernel's files, swallow its callbacks, or
/// discard all its state by pretending that the client has restarted.
extension SessionTable {
  /// The client owner, client ID or session that a request names.
  enum Target {
    case owner(ClientOwner4)
    case client(Clientid4)
    case session(Sessionid4)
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

  /// Whether an unprivileged caller at this address may use a protected session; see
  /// `Caller.isMigrated`. The session ID has 64 random bits, so a caller that knows it must be the
  /// kernel client that created the session.
  /// - Parameter hasMetadataExports: whether mounts can migrate to this server. Migrated mounts
  ///   keep their sessions if this becomes false, because Linux retries NFS4ERR_BADSESSION
  ///   indefinitely, whereas it reports an access error from an export.
  mutating func admitsMigratedMount(
    to sessionid: Sessionid4, from address: HostAddress, hasMetadataExports: Bool
  ) -> Bool {
    if hasMetadataExports { expectsMigratedMounts = true }
    return expectsMigratedMounts && isProtected(.session(sessionid))
      && sessions[sessionid]?.privilegedCreator == address
  }
}
