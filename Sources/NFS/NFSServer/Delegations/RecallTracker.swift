import NFSSessions
import NFSState
import NFSv4
import Support
import VFS

/// Applies the results of callbacks, and revokes delegations that are not returned in time.
public final class RecallTracker<FileSystem: VirtualFileSystem>: StateAccess {
  public let serverState: ServerState<FileSystem>
  private let sessions: SessionService
  private let recovery: Recovery

  init(serverState: ServerState<FileSystem>, sessions: SessionService, recovery: Recovery) {
    self.serverState = serverState
    self.sessions = sessions
    self.recovery = recovery
  }

  /// Handles the success or failure of a directive and issues any follow-up directives.
  public func callbackCompleted(_ directive: MetadataDirective, _ outcome: CallbackOutcome) {
    let now = now()
    switch (directive, outcome) {
    case (.recallLayout, .replied(.NFS4_OK)), (.recallDelegation, .replied(.NFS4_OK)):
      // The client sends LAYOUTRETURN or DELEGRETURN, or the state is revoked after a lease period.
      break
    case (.recallLayout(let layout), _):
      issue(withState { $0.layoutGone(layout.stateid.other) })
    case (.recallDelegation(let delegation), .replied(.NFS4ERR_BAD_STATEID)),
      (.recallDelegation(let delegation), .replied(.NFS4ERR_BADHANDLE)):
      withState { $0.delegations.remove(delegation.stateid.other, in: &$0.index) }
    case (.recallDelegation, _), (.notifyLock, _), (.forgetDevices, _):
      // A client that fails a recall may keep using the delegation, so it is revoked after a lease
      // period.
      break
    case (.announceDirectories, _):
      // The peer also reads the log whenever it renews its lease.
      break
    case (.revokeGrants(let revocation), .replied(.NFS4_OK)):
      issue(withState { $0.settled(revocation: revocation.id, now: now) })
    case (.revokeGrants(let revocation), _):
      // The data server cannot be told to stop serving. It stops when its lease is no longer
      // renewed.
      sessions.cutOff(revocation.server)
    }
  }

  /// Revokes delegations that were not returned within a lease period of their recall.
  /// - Returns: the clients that lost a delegation.
  @discardableResult
  package func revokeOverdue() -> Set<Clientid4> {
    let now = now()
    let lease = Duration.seconds(Int64(sessions.identity.leaseSeconds))
    // Set the SEQUENCE status flag first, so that every later renewal tells the client of the
    // revocation.
    let holders = withState { $0.delegations.overdueHolders(now: now, lease: lease) }
    var heard: [Clientid4: Instant] = [:]
    for holder in holders {
      heard[holder] = sessions.withTable { table in
        table.setRevoked(true, clientid: holder)
        return table.client(holder)?.renewed
      }
    }
    let known = heard
    let overdue = withState { $0.revokeOverdue(now: now, lease: lease, heard: known) }
    issue(overdue.directives)
    for client in overdue.losers {
      if let record = sessions.withTable({ $0.client(client) }) { recovery.revoked(record) }
    }
    for client in holders where !withState({ $0.index.clients.hasRevoked(client) }) {
      // The client returned the delegations in the meantime.
      sessions.withTable { $0.setRevoked(false, clientid: client) }
    }
    // A client frees only the delegations that it knows. After two leases it has seen the status
    // flag: the first renewal may be its peer's, which then relays the client's next call.
    for held in withState({ $0.delegations.takeProxied(revokedBefore: now - lease * 2) }) {
      try? free(held.stateid, of: held.clientid)
    }
    return overdue.losers
  }

  /// Frees a stateid, and records if that was the last of the client's revoked state.
  /// - Throws: the errors of `MetadataState.free`.
  func free(_ stateid: Stateid4, of clientid: Clientid4) throws(Nfsstat4) {
    let now = now()
    let (directives, hasRevoked) = try withState { state throws(Nfsstat4) in
      let directives = try state.free(stateid, clientid: clientid, now: now)
      return (directives, state.index.clients.hasRevoked(clientid))
    }
    issue(directives)
    guard !hasRevoked else { return }
    let client = sessions.withTable { table in
      table.setRevoked(false, clientid: clientid)
      return table.client(clientid)
    }
    if let client { recovery.acknowledged(client) }
  }
}
