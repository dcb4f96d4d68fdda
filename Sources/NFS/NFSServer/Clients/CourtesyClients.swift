import NFSSessions
import NFSState
import NFSv4
import Support
import VFS

/// Lets a client whose lease has ended keep its state until another needs it (RFC 8881 §8.4.3).
///
/// As with the kernel's server, such a courtesy client keeps everything or nothing. If it was
/// dropped, it finds its client ID gone when it returns, and its reclaims are refused.
public final class CourtesyClients<FileSystem: VirtualFileSystem>: StateAccess {
  public typealias LostLock = (file: FileSystem.OpenFile, handle: NfsFh4, holder: HostAddress)

  public let serverState: ServerState<FileSystem>
  private let sessions: SessionService
  private let recovery: Recovery
  private let deferred: DeferredReclaims

  init(
    serverState: ServerState<FileSystem>, sessions: SessionService, recovery: Recovery,
    deferred: DeferredReclaims
  ) {
    self.deferred = deferred
    self.serverState = serverState
    self.sessions = sessions
    self.recovery = recovery
  }

  /// Ends leases, and drops the courtesy clients that exceed a bound or that a client waits for.
  func expire() {
    let lapsed = sessions.expire { client in
      let isPeer = client.member != nil && client.relay == nil
      if deferred.hasClaims(of: client.clientid) { return SessionLimits.exclusiveCourtesyTime }
      return isPeer ? .zero : withState { $0.index.clients.courtesyTime(of: client.clientid) }
    }
    for client in lapsed { serverState.events?.courtesyBegan(client) }
    if sessions.withTable({ $0.courtesyCount }) > 0 {
      sessions.endCourtesy(of: withState { $0.locks.awaitedHolders })
    }
  }

  /// Drops the courtesy clients with a lock on a file that a local process waits to lock.
  /// - Parameter isAwaited: called with the state locked.
  public func yieldLocks(where isAwaited: (FileSystem.OpenFile) -> Bool) {
    sessions.endCourtesy(of: withState { $0.locks.holders(opens: $0.opens, where: isAwaited) })
  }

  /// Drops the courtesy clients that have been silent for too long to keep one of their locks.
  /// - Returns: the files on which they had locks, each with the address of the client.
  public func expireLocks(
    where isOverdue: (FileSystem.OpenFile, _ silence: Duration) -> Bool
  ) -> [LostLock] {
    let held = Dictionary(grouping: withState { $0.locks.held(opens: $0.opens) }, by: \.clientid)
    let now = now()
    return held.flatMap { clientid, locks -> [LostLock] in
      guard let client = sessions.withTable({ $0.client(clientid) }),
        locks.contains(where: { isOverdue($0.file, now - client.renewed) }),
        sessions.endCourtesy(of: [clientid])
      else { return [] }
      return locks.map { ($0.file, $0.handle, client.address) }
    }
  }

  /// Drops the courtesy clients whose locks conflict with a request.
  /// - Parameter owner: returns the requester's `LockTable.holder`.
  /// - Throws: NFS4ERR_DELAY if their locks are not released yet.
  func yieldLocks(
    on object: FileSystem.Object, to request: LockRequest, of owner: (State) -> StateidOther?
  ) throws(Nfsstat4) {
    guard sessions.withTable({ $0.courtesyCount }) > 0 else { return }
    for file in [object.handle] + serverState.fileSystem.otherHandles(of: object) {
      while let held = withState({ $0.locks.conflict(request, file: file, owner: owner($0)) }),
        try drop([held.owner.clientid])
      {
        // A lock under another filehandle conflicts in the kernel until a worker releases it.
        guard file == object.handle else { throw .NFS4ERR_DELAY }
      }
    }
  }

  /// Drops the courtesy clients whose opens conflict with these share bits.
  /// - Throws: NFS4ERR_DELAY if that must be done on a thread that may block, or cannot be stored.
  func yieldShares(
    on object: FileSystem.Object, access: UInt32, deny: UInt32 = 0, mayBlock: Bool = true
  ) throws(Nfsstat4) {
    guard sessions.withTable({ $0.courtesyCount }) > 0 else { return }
    for file in [object.handle] + serverState.fileSystem.otherHandles(of: object) {
      let holders = withState { $0.opens.holders(of: file, against: access, deny, in: &$0.index) }
      guard mayBlock || holders.isEmpty else { throw .wouldBlock }
      _ = try drop(holders)
    }
  }

  /// Drops the courtesy clients that would have to reply to a callback about a delegated file.
  /// - Returns: whether a request that waits for the file should run again now.
  func yieldDelegations(on file: NfsFh4) -> Bool {
    sessions.withTable { $0.courtesyCount } > 0
      && (try? drop(withState { $0.delegations.awaitedHolders(of: file, in: $0.index) })) == true
  }

  private func drop(_ holders: [Clientid4]) throws(Nfsstat4) -> Bool {
    guard !holders.isEmpty, sessions.endCourtesy(of: holders) else { return false }
    // After a restart, the previous holder could otherwise reclaim what the request has taken.
    guard recovery.storeLosses() else { throw .NFS4ERR_DELAY }
    return true
  }
}
