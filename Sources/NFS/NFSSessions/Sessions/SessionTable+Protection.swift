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

  /// Whether an unprivileged caller at this address may send requests in a protected session: see
  /// `Caller.isMigrated`. The 64 random bits of the session ID show that it is the kernel.
  /// - Parameter hasMetadataExports: whether mounts can migrate to this server. Those that have
  ///   done so keep their sessions if that changes, because Linux retries NFS4ERR_BADSESSION for
  ///   ever, whereas it reports an export's refusal.
  mutating func admitsMigratedMount(
    to sessionid: Sessionid4, from address: HostAddress, hasMetadataExports: Bool
  ) -> Bool {
    if hasMetadataExports { expectsMigratedMounts = true }
    return expectsMigratedMounts && isProtected(.session(sessionid))
      && sessions[sessionid]?.privilegedCreator == address
  }
}
