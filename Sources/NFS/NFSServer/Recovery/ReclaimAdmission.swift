import NFSSessions
import NFSState
import NFSv4
import Support
import Synchronization
import VFS

/// Decides whether a request may proceed during the grace period, and keeps the recovery record of
/// each client in step with the state that it holds (RFC 8881 §8.4.2).
public final class ReclaimAdmission<FileSystem: VirtualFileSystem>: StateAccess {
  public let serverState: ServerState<FileSystem>
  private let fileSystem: FileSystem
  private let sessions: SessionService
  private let recovery: Recovery
  private let directories: DirectoryLeases<FileSystem>
  /// The second by which all unverified delegations have been returned or revoked, or 0. It spares
  /// GETATTR the lock.
  private let unverifiedUntil = Atomic<Int>(0)
  let deferred = DeferredReclaims()
  /// The reclaimed delegations on filers' files, by export, until they have been returned.
  private let filerDelegations = Mutex<[UInt32: Set<StateidOther>]>([:])

  init(
    serverState: ServerState<FileSystem>, sessions: SessionService, recovery: Recovery,
    directories: DirectoryLeases<FileSystem>
  ) {
    self.serverState = serverState
    self.fileSystem = serverState.fileSystem
    self.sessions = sessions
    self.recovery = recovery
    self.directories = directories
  }

  /// A client that is requesting state.
  private struct RequestingClient: Sendable {
    /// The client's identity across server restarts.
    let key: ReclaimKey
    /// Whether the client has sent RECLAIM_COMPLETE.
    let hasCompletedReclaim: Bool
    let isPrivileged: Bool
    var isPeer = false

    init(_ client: ClientRecord) {
      key = ReclaimKey(client)
      hasCompletedReclaim = client.hasReclaimed
      isPrivileged = client.isPrivileged
    }
  }

  /// - Throws: NFS4ERR_STALE_CLIENTID if the client no longer exists.
  private func requestingClient(_ clientid: Clientid4) throws(Nfsstat4) -> RequestingClient {
    guard
      let requestingClient = sessions.withTable({ $0.client(clientid).map(RequestingClient.init) })
    else {
      throw .NFS4ERR_STALE_CLIENTID
    }
    return requestingClient
  }

  /// Checks that a client may acquire new state, which requires its RECLAIM_COMPLETE (RFC 8881
  /// §18.51.3). During the grace period, the ledger alone decides whether the request conflicts.
  /// - Throws: NFS4ERR_GRACE.
  private func admitNew(
    _ request: GracePeriod.Request, by client: RequestingClient
  ) throws(Nfsstat4) {
    try recovery.admit(request, by: client.key)
    guard client.hasCompletedReclaim || !recovery.isGraceOver else { throw .NFS4ERR_GRACE }
  }

  /// Checks an OPEN against the grace period and writes the client's recovery record. Call it
  /// before opening or changing anything.
  ///
  /// An open for reading without a deny mode is granted even if the record cannot be stored,
  /// because it excludes no other client, and its client reopens the file after a restart. It must
  /// not carry a delegation then, because after a restart another client could write while this one
  /// still trusts its cache.
  /// - Returns: whether the open may carry a delegation.
  /// - Throws: NFS4ERR_GRACE, NFS4ERR_NO_GRACE, NFS4ERR_RECLAIM_BAD; NFS4ERR_DELAY if the record
  ///   cannot be stored.
  func admitOpen(
    _ arguments: OPEN4args, _ context: Context
  ) throws(Nfsstat4) -> Bool {
    let client = try requestingClient(context.clientid)
    let key = client.key
    let denies = arguments.shareDeny != 0
    let excludes = arguments.shareAccess & OPEN4.SHARE_ACCESS_WRITE != 0 || denies
    // Creating or truncating a file is a change.
    var changes = excludes
    if case .create = arguments.openhow { changes = true }
    var mayDelegate = true
    switch arguments.claim {
    case .previous where context.promised != nil: break
    case .previous where denies: try recovery.admit(.reclaimDenial, by: key)
    case .previous: try recovery.admit(excludes ? .reclaimExclusion : .reclaim, by: key)
    case .delegatePrev, .delegPrevFh: throw .NFS4ERR_NO_GRACE
    case .delegateCur(let claim):
      try admitOpen(arguments, under: claim.delegateStateid, context, by: key)
    case .delegCurFh(let stateid):
      try admitOpen(arguments, under: stateid, context, by: key)
    case .null, .fh:
      if changes {
        try admitNew(.exclude, by: client)
      } else if (try? admitNew(.share, by: client)) == nil {
        // A writer or lock holder that has yet to reclaim prevents the delegation, not the open.
        try admitNew(.read, by: client)
        mayDelegate = false
      }
    }
    let isStored = try hold(
      client, excludes: denies ? .opens : excludes ? .caching : .nothing, context)
    guard isStored || !excludes else { throw .NFS4ERR_DELAY }
    return isStored && mayDelegate
  }

  /// Records that a client is about to get an idle open.
  /// - Returns: false if the record cannot be stored.
  func admitIdleOpen(_ context: Context) throws(Nfsstat4) -> Bool {
    try hold(try requestingClient(context.clientid), excludes: .firstWrite, context)
  }

  /// See `Recovery.mayHaveIdleOpens`.
  func mayHaveIdleOpens(_ context: Context) throws(Nfsstat4) -> Bool {
    recovery.mayHaveIdleOpens(try requestingClient(context.clientid).key)
  }

  /// Checks an open under a delegation that the client held before the grace period or reclaimed in
  /// it. No other client's reclaim can conflict with access that the delegation or the client's
  /// existing opens already cover.
  private func admitOpen(
    _ arguments: OPEN4args, under delegation: Stateid4, _ context: Context, by key: ReclaimKey
  ) throws(Nfsstat4) {
    let (access, deny) = (arguments.shareAccess & OPEN4.SHARE_ACCESS_BOTH, arguments.shareDeny)
    guard access != OPEN4.SHARE_ACCESS_READ || deny != 0 else { return }
    let isCovered = withState {
      $0.delegations.mayOpen(
        under: delegation.other, access: access, deny: deny, context.clientid, opens: $0.opens,
        in: $0.index)
    }
    if !isCovered { try recovery.admit(.exclude, by: key) }
  }

  /// Reclaims the delegation, if any, of an OPEN with CLAIM_PREVIOUS (RFC 8881 §9.11).
  /// - Throws: NFS4ERR_RECLAIM_BAD if it cannot be granted, in which case the open is undone.
  func reclaimDelegation(
    _ claimed: OpenDelegationType4, with stateid: Stateid4,
    previous: OpenState<FileSystem.OpenFile>?,
    on file: NfsFh4, version: ContentVersion, clientid: Clientid4, hasBackchannel: Bool,
    _ state: inout State
  ) throws(Nfsstat4) -> OpenDelegation4 {
    do throws(Nfsstat4) {
      let delegation = try reclaimDelegation(
        claimed, on: file, version: version, clientid: clientid, hasBackchannel: hasBackchannel,
        &state)
      recovery.countOpen()
      return delegation
    } catch {
      state.undoOpen(stateid, previous: previous)
      throw error
    }
  }

  /// Reclaims a delegation without an open, for WANT_DELEGATION with CLAIM_PREVIOUS.
  /// - Throws: NFS4ERR_NO_GRACE; NFS4ERR_RECLAIM_BAD if it cannot be granted; NFS4ERR_DELAY if the
  ///   client's record cannot be stored.
  func reclaimDelegation(
    _ claimed: OpenDelegationType4, on object: FileSystem.Object, _ context: Context
  ) throws(Nfsstat4) -> OpenDelegation4 {
    let client = try requestingClient(context.clientid)
    try recovery.admit(.reclaim, by: client.key)
    guard object.type == .NF4REG else { throw .NFS4ERR_RECLAIM_BAD }
    guard hold(client, excludes: .nothing) else { throw .NFS4ERR_DELAY }
    let version = try fileSystem.version(of: try serverState.anyOpenFile(of: object, context))
    let file = object.handle.detached()
    let clientid = context.clientid
    let hasBackchannel = sessions.withTable { $0.hasBackchannel(clientid) }
    let (delegation, isToBeKept) = try withState { state throws(Nfsstat4) in
      state.index.clients.add(clientid, from: context.caller.address)
      let delegation = try reclaimDelegation(
        claimed, on: file, version: version, clientid: clientid, hasBackchannel: hasBackchannel,
        &state)
      state.delegations.recordGrantingCall(
        of: file, clientid: clientid, by: CallID(context.ticket))
      return (delegation, state.index.files.isToBeKept(file))
    }
    if isToBeKept { serverState.retainDelegated(object) }
    return delegation
  }

  /// Grants the delegation that a deferred reclaim asks for, if any, with the recall flag. The
  /// filer's delegation for the previous run protects its locks, so its export stays in grace.
  /// - Throws: NFS4ERR_RECLAIM_BAD if it cannot be granted.
  func reclaimDelegation(
    _ claimed: OpenDelegationType4, onFiler file: NfsFh4, in export: UInt32, _ context: Context
  ) throws(Nfsstat4) -> OpenDelegation4 {
    let clientid = context.clientid
    let delegation = try withState { state throws(Nfsstat4) in
      state.index.clients.add(clientid, from: context.caller.address)
      let change = state.delegations.reclaimableChange(of: file, by: clientid, in: state.index)
      let unknown = ContentVersion(change: change, size: 0, isSettled: false, changedAt: .max)
      return try reclaimDelegation(
        claimed, on: file, version: unknown, clientid: clientid, hasBackchannel: false, &state)
    }
    if case .read(let read) = delegation {
      filerDelegations.withLock { _ = $0[export, default: []].insert(read.stateid.other) }
    }
    return delegation
  }

  /// Grants the delegation that a reclaim asks for, if any.
  ///
  /// If the file may have changed or the client cannot be called back, the delegation is granted
  /// with the recall flag (RFC 8881 §10.2.1). The client then sends the opens and locks
  /// that it had kept to itself, returns the delegation and revalidates its cache. After a refusal,
  /// it would lose those locks.
  /// - Throws: NFS4ERR_RECLAIM_BAD if it cannot be granted.
  private func reclaimDelegation(
    _ claimed: OpenDelegationType4, on file: NfsFh4, version: ContentVersion, clientid: Clientid4,
    hasBackchannel: Bool, _ state: inout State
  ) throws(Nfsstat4) -> OpenDelegation4 {
    let held: DelegationState?
    switch claimed {
    case .OPEN_DELEGATE_NONE, .OPEN_DELEGATE_NONE_EXT: return .none
    case .OPEN_DELEGATE_READ, .OPEN_DELEGATE_READ_ATTRS_DELEG:
      held = state.delegations.delegate(
        file, change: version.change, to: clientid, for: .reclaim, in: &state.index)
    // These types are never granted.
    case .OPEN_DELEGATE_WRITE, .OPEN_DELEGATE_WRITE_ATTRS_DELEG: held = nil
    }
    guard let stateid = held?.stateid else { throw .NFS4ERR_RECLAIM_BAD }
    let isRecalled = !hasBackchannel || !recovery.isSeen(version.changedAt)
    if isRecalled { state.delegations.recallByReply(stateid.other, now: now(), in: &state.index) }
    if !recovery.isSeen(version.changedAt) {
      state.delegations.markUnverified(stateid.other)
      // This is twice the longest lease.
      unverifiedUntil.store(Int(now().sinceOrigin / .seconds(1)) + 7200, ordering: .relaxed)
    }
    var read = OpenReadDelegation4(stateid: stateid, recall: isRecalled, permissions: .everybody)
    read.hasTimestamps = claimed == .OPEN_DELEGATE_READ_ATTRS_DELEG
    return .read(read)
  }

  /// Whether the client has reclaimed a delegation on the current file that may have changed.
  ///
  /// While Linux holds a delegation, it takes any change attribute for the version that it has
  /// cached, and would keep the old contents indefinitely. GETATTR therefore omits that attribute
  /// until the delegation has been returned.
  func holdsUnverifiedDelegation(_ context: Context) -> Bool {
    let end = unverifiedUntil.load(ordering: .relaxed)
    guard end > 0, now().sinceOrigin < .seconds(end), let file = context.current?.handle else {
      return false
    }
    return withState { $0.delegations.isUnverified(file, context.clientid) }
  }

  /// Checks that a READ with a special stateid, which no open protects, may be served.
  /// - Throws: NFS4ERR_GRACE while a client may reclaim conflicting state (RFC 8881 §8.4.2.1).
  func admitUnopenedRead() throws(Nfsstat4) { try recovery.admit(.read, by: nil) }

  /// Checks that a data server may serve readers, and writes its recovery record.
  /// - Throws: NFS4ERR_GRACE; NFS4ERR_PNFS_NO_LAYOUT if the record cannot be stored. Without it,
  ///   the grace period after a restart could end and the file could change while the data server
  ///   still serves it.
  func admitDataServer(_ server: Clientid4, _ context: Context) throws(Nfsstat4) {
    var client = try requestingClient(server)
    client.isPeer = true
    try recovery.admit(.share, by: nil)
    guard try hold(client, excludes: .nothing, context) else { throw .NFS4ERR_PNFS_NO_LAYOUT }
  }

  /// Records that a client holds state. Waits for storage only if the context may block.
  /// - Returns: false if the record cannot be stored.
  private func hold(
    _ client: RequestingClient, excludes: ReclaimRecord.Exclusion, _ context: Context
  ) throws(Nfsstat4) -> Bool {
    if recovery.isHeld(
      client.key, excludes: excludes, isPrivileged: client.isPrivileged, isPeer: client.isPeer)
    {
      return true
    }
    guard context.mayBlock else { throw .wouldBlock }
    return hold(client, excludes: excludes)
  }

  /// See `Recovery.hold`.
  private func hold(_ client: RequestingClient, excludes: ReclaimRecord.Exclusion) -> Bool {
    recovery.hold(
      client.key, excludes: excludes, isPrivileged: client.isPrivileged, isPeer: client.isPeer)
  }

  /// Checks that a byte-range lock may be granted or reclaimed, and writes the client's recovery
  /// record.
  /// - Throws: NFS4ERR_GRACE, NFS4ERR_NO_GRACE, NFS4ERR_RECLAIM_BAD; NFS4ERR_DELAY if the record
  ///   cannot be stored.
  func admitLock(_ arguments: LOCK4args, on file: NfsFh4, _ context: Context) throws(Nfsstat4) {
    let client = try requestingClient(context.clientid)
    // No other client can reclaim a lock that conflicts with this client's delegation.
    let writes = ![.READ_LT, .READW_LT].contains(arguments.locktype)
    let isCovered =
      !writes && withState { $0.delegations.hasDelegation(file, clientid: context.clientid) }
    if arguments.reclaim {
      if context.promised == nil {
        try recovery.admit(isCovered ? .reclaim : .reclaimExclusion, by: client.key)
      }
    } else if !isCovered || recovery.isGraceOver {
      try admitNew(.exclude, by: client)
    }
    guard hold(client, excludes: .caching) else { throw .NFS4ERR_DELAY }
  }

  /// Whether a client may still reclaim a lock.
  public var mayReclaimLocks: Bool { (try? recovery.admit(.share, by: nil)) == nil }

  /// Whether a lock of the previous run may still be wanted although nobody has got it back.
  public var hasMissedLocks: Bool {
    recovery.hasMissedClients || deferred.hasLostLocks.load(ordering: .acquiring)
  }

  /// Whether an export has state of the previous run that has yet to be restored.
  public func isInGrace(_ export: UInt32) -> Bool {
    guard recovery.isGraceOver, !deferred.hasClaims(in: export) else { return true }
    let reclaimed = filerDelegations.withLock { $0[export] ?? [] }
    if withState({ reclaimed.contains(where: $0.delegations.contains) }) { return true }
    filerDelegations.withLock { $0[export] = nil }
    return false
  }

  /// Checks that LOCKT can give a reliable result.
  /// - Throws: NFS4ERR_GRACE while locks may be reclaimed.
  func admitLockTest() throws(Nfsstat4) { try recovery.admit(.exclude, by: nil) }

  /// Checks that a delegation may be granted, and writes the client's recovery record.
  /// - Returns: false if the record cannot be stored.
  /// - Throws: NFS4ERR_GRACE.
  func admitDelegation(_ context: Context) throws(Nfsstat4) -> Bool {
    let client = try requestingClient(context.clientid)
    try admitNew(.share, by: client)
    // A filer's other clients could not recall it.
    if context.current.flatMap(fileSystem.revalidateTime) != nil { return false }
    return hold(client, excludes: .nothing)
  }

  /// Checks that all state on a file can be recalled, so that the file may be changed.
  /// - Throws: NFS4ERR_GRACE while state may still be reclaimed, or data servers that do not know
  ///   of the restart may still serve; NFS4ERR_DELAY if other clients' loss of state cannot be
  ///   stored.
  func admitChange(_ request: GracePeriod.Request = .exclude) throws(Nfsstat4) {
    try recovery.admit(request, by: nil)
    guard recovery.storeLosses() else { throw .NFS4ERR_DELAY }
  }

  /// Checks that no peer can still serve directories under a lease from before the MDS restarted.
  /// This applies even without `serve.metadata`, because the configuration may have changed.
  /// - Throws: NFS4ERR_DELAY, because CREATE may not return NFS4ERR_GRACE (RFC 8881 §15.2).
  func admitCreation() throws(Nfsstat4) {
    guard (try? recovery.admit(.exclude, by: nil)) != nil else { throw .NFS4ERR_DELAY }
  }

  /// Checks that a layout may be granted. RFC 8881 §18.43.3 specifies NFS4ERR_GRACE for the whole
  /// grace period, but that makes a stock client sleep for seconds when it could read from the MDS.
  /// - Throws: NFS4ERR_BADLAYOUT.
  func admitLayout() throws(Nfsstat4) {
    do throws(Nfsstat4) {
      try recovery.admit(.share, by: nil)
    } catch {
      throw .NFS4ERR_BADLAYOUT
    }
  }

  /// Checks that the client may reclaim state from before the restart.
  /// - Throws: NFS4ERR_NO_GRACE.
  func admitReclaim(_ context: Context) throws(Nfsstat4) {
    try recovery.admit(.reclaim, by: try requestingClient(context.clientid).key)
  }

  /// Handles a successful RECLAIM_COMPLETE, which may cover only one file system.
  func reclaimCompleted(_ clientid: Clientid4) {
    let key = sessions.withTable { table -> ReclaimKey? in
      guard let client = table.client(clientid), client.hasReclaimed else { return nil }
      return ReclaimKey(client)
    }
    if let key { recovery.complete(key) }
  }

  /// Removes the recovery records of clients without state, so that a restarted server does not
  /// wait for them. Call it about once a second.
  ///
  /// This does not race with new state. State admitted before the ledger was scanned is in the
  /// state tables by now or its request is still running, and a later request marks the client as
  /// active in the ledger.
  public func forgetIdleClients() {
    // The state tables lack the reclaims that wait for their exports.
    guard deferred.count == 0 else { return recovery.forgetPredecessors(fenced) }
    let quiet = recovery.takeQuiet()
    // Work in batches, because there may be thousands of clients and each batch holds a lock.
    for start in stride(from: 0, to: quiet.count, by: 256) {
      let some = quiet[start..<min(start + 256, quiet.count)]
      let clients = sessions.withTable { table in
        some.compactMap { key in table.quietClient(key).map { (key: key, clientid: $0) } }
      }
      let idle = withState { state in
        clients.filter { state.index.clients.holdsNothing($0.clientid) }
      }
      recovery.holdNothing(idle.filter { directories.leaseEnd(of: $0.clientid) == nil }.map(\.key))
    }
    clearReleasedExclusions()
    recovery.forgetPredecessors(fenced)
  }

  /// Returns the dropped clients that have a successor, and for which no change has to wait any
  /// more. A restarted server need not wait for them either.
  private func fenced(among clients: [Predecessor]) -> [Predecessor] {
    let succeeded = sessions.withTable { table in
      clients.filter { client in
        let next = table.quietClient(client.key, ignoringRequestsAfter: .zero).flatMap(table.client)
        return next?.address == client.address && next?.hasReclaimed == true
      }
    }
    return withState { state in
      let unfenced = state.grants.unfencedClients
      // A client's state becomes revocations only some time after its record was removed.
      return succeeded.filter {
        state.index.clients.holdsNothing($0.clientid) && !unfenced.contains($0.clientid)
      }
    }.filter { directories.leaseEnd(of: $0.clientid) == nil }
  }

  /// Updates the records of clients that have released all state that excludes readers, so that
  /// readers do not wait for these clients after a restart.
  private func clearReleasedExclusions() {
    // While records cannot be stored, a client whose flag is cleared could not write again.
    guard !recovery.standing.isFailing else { return }
    let idlers = recovery.takeQuietIdlers()
    let (excluders, since) = recovery.takeQuietExcluders()
    recovery.stopExcluding(
      select(excluders, quietSince: since) { !$0.index.clients.excludesReaders($1) })
    recovery.stopIdling(
      select(idlers, quietSince: since) { !$0.opens.hasIdleOpens($1, in: &$0.index) })
  }

  /// Returns the clients that meet a condition and have no request running that began by `since`.
  private func select(
    _ keys: [ReclaimKey], quietSince since: Instant,
    where condition: (inout State, Clientid4) -> Bool
  ) -> [ReclaimKey] {
    stride(from: 0, to: keys.count, by: 256).flatMap { start -> [ReclaimKey] in
      let batch = keys[start..<min(start + 256, keys.count)]
      // Newer requests do not matter, because they update the ledger before they create such state.
      let clients = sessions.withTable { table in
        batch.compactMap { key in
          table.quietClient(key, ignoringRequestsAfter: since).map { (key: key, clientid: $0) }
        }
      }
      return withState { state in clients.filter { condition(&state, $0.clientid) } }.map(\.key)
    }
  }
}
