import ClusterWire
import NFSSessions
import NFSState
import NFSv4
import NIOCore
import Support
import VFS
import XDR

extension MetadataOperations {
  /// Runs LOCK. NFS4ERR_DENIED is followed by the conflicting lock.
  func performLock(
    _ run: inout CompoundRun, _ context: inout Context, _ encoder: inout XDREncoder
  ) throws(OperationFailure) {
    var denied: LOCK4denied?
    do throws(OperationFailure) {
      try run.run(LOCK.self, &encoder) { a throws(Nfsstat4) in
        try lock(a, &context, denied: &denied)
      }
    } catch {
      throw error.describing(denied)
    }
  }

  /// LOCK (RFC 8881 §18.10). Locks are advisory and are visible to local processes.
  ///
  /// A conflicting request is denied immediately. For a blocking request, the client gets
  /// CB_NOTIFY_LOCK when the conflict ends, or about a second later if a local process held the
  /// lock. A conflicting reclaim fails, and the current holder keeps its lock, whether it is
  /// another client or a local process that took it while the server was down. A reclaim also
  /// fails if another client of a filer has changed the file.
  /// - Parameter denied: set to the conflicting lock that NFS4ERR_DENIED reports.
  func lock(
    _ arguments: LOCK4args, _ context: inout Context, denied: inout LOCK4denied?
  ) throws(Nfsstat4) -> LOCK4resok {
    let object = try context.object()
    try requireRegular(object)
    let request = try LockRequest(
      type: arguments.locktype, offset: arguments.offset, length: arguments.length)
    try admission.admitLock(arguments, on: object.handle, context)
    let locker = try resolved(arguments.locker, context)
    // The kernel grants a write lock only on a writable descriptor. An open that had such a lock
    // before a restart was not idle, so its reclaim need not wait for peers.
    if request.isExclusive {
      let stateid =
        switch locker {
        case .openOwner(let new): new.openStateid
        case .lockOwner(let known): known.lockStateid
        }
      try barrier.beginWriting(object, under: stateid, isAdmitted: arguments.reclaim, &context)
    }
    let file = object.handle.detached()
    let clientid = context.clientid
    let now = now()
    // Look now, because the descriptor that holds the locks can be open for writing itself. A
    // writer that comes later alters the change attribute.
    let hasWriter =
      context.isRelayed
      && (try? fileSystem.isBeingWritten(serverState.anyOpenFile(of: object, context))) == true
    try courtesy.yieldLocks(on: object, to: request) { state in
      switch locker {
      case .openOwner(let new):
        state.locks.holder(clientid: clientid, owner: new.lockOwner.owner, file: file)
      case .lockOwner(let known):
        try? state.locks.find(known.lockStateid, clientid: clientid, file: file).holder
      }
    }
    var isCurrent = false
    let outcome = try rangeLocks.withFile(file) { [context] locks throws(Nfsstat4) in
      func attempt() throws(Nfsstat4) -> LockOutcome {
        try take(
          request, locker, &locks, clientid: clientid, file: file, isReclaim: arguments.reclaim,
          promised: context.promised, now: now
        ) {
          recordConsistencyPoint(context)
          isCurrent = (try? revalidate(object, context)) != nil
          return context.isRelayed || arguments.reclaim
            || endOutdatedGrants(on: object, isCurrent: isCurrent, for: clientid)
        }
      }
      do throws(Nfsstat4) {
        return try attempt()
      } catch {
        // The lock-owner's previous state was freed concurrently. A request with an open stateid
        // gets a new one.
        guard error == .NFS4ERR_BAD_STATEID, case .openOwner = locker else { throw error }
        return try attempt()
      }
    }
    switch outcome {
    case .locked(let stateid):
      context.currentStateid = stateid
      if context.isRelayed {
        context.lockPoint = lockPoint(of: object, hasWriter: hasWriter || !isCurrent)
      }
      return LOCK4resok(lockStateid: stateid)
    case .denied(let conflict):
      denied = conflict
      throw .NFS4ERR_DENIED
    case .postponed:
      throw context.parking.park(until: .cleared(file))
    }
  }

  /// Revokes the grants on other versions of a file that has just been locked. A client with
  /// O_DIRECT reads from its data server without asking for the file's attributes first.
  /// - Parameter isCurrent: whether the file's attributes can be trusted.
  /// - Returns: whether this client has no such grant left.
  private func endOutdatedGrants(
    on object: FileSystem.Object, isCurrent: Bool, for clientid: Clientid4
  ) -> Bool {
    guard withState({ $0.index.files.hasGrants(object.handle) }) else { return true }
    let change = isCurrent ? try? fileSystem.version(of: object).change : nil
    return attributeProvider.reportableChange(change ?? .max, of: object.handle, to: clientid)
      != nil || withState { !$0.grants.isRevoking(object.handle, for: clientid, in: $0.index) }
  }

  /// Finds the changes that programs on the server have made before a lock was granted.
  private func lockPoint(of object: FileSystem.Object, hasWriter: Bool) -> RelayStatement1.LockPoint
  {
    let change = (try? fileSystem.version(of: object).change) ?? .max
    serverState.events?.logLocalChanges(onThreadOf: object.exportID)
    return directories.withLog {
      .init(epoch: $0.epoch, position: $0.position, change: change, hasWriter: hasWriter)
    }
  }

  private enum LockOutcome: Sendable {
    case locked(Stateid4)
    case denied(LOCK4denied)
    /// The lock is free, but data servers may still serve an earlier version.
    case postponed
  }

  private func resolved(_ locker: Locker4, _ context: Context) throws(Nfsstat4) -> Locker4 {
    switch locker {
    case .openOwner(var new):
      new.openStateid = try context.resolve(new.openStateid)
      return .openOwner(new)
    case .lockOwner(var existing):
      existing.lockStateid = try context.resolve(existing.lockStateid)
      return .lockOwner(existing)
    }
  }

  /// Takes the lock or reports the conflict. The caller must be inside `withFile`.
  /// - Parameter mayGrant: called once the kernel's lock excludes programs on the server.
  private func take(
    _ request: LockRequest, _ locker: Locker4, _ locks: inout HostLocks,
    clientid: Clientid4, file: NfsFh4, isReclaim: Bool, promised: StateidOther?, now: Instant,
    mayGrant: () -> Bool
  ) throws(Nfsstat4) -> LockOutcome {
    let (state, conflict) = try withState { table throws(Nfsstat4) in
      table.index.promised = promised
      defer { table.index.promised = nil }
      let state = try table.locks.lockState(
        for: locker, clientid: clientid, file: file, isReclaim: isReclaim, opens: table.opens,
        delegations: table.delegations, in: &table.index)
      return (state, table.locks.conflict(request, file: file, owner: state.lock.holder))
    }
    let other = state.lock.stateid.other
    let owner = state.lock.holder
    do throws(Nfsstat4) {
      let needed =
        request.isExclusive ? OPEN4.SHARE_ACCESS_WRITE : OPEN4.SHARE_ACCESS_READ
      guard state.access & needed != 0 else { throw .NFS4ERR_OPENMODE }
      var conflictingLock = conflict
      if conflictingLock == nil {
        let locking = capabilities.locking
        let isSeparate = locking.separatesOwners(of: state.openFile)
        let opensFile = isSeparate && locks.owners.holders[owner] == nil
        guard
          withState({
            $0.locks.hasCapacityForLock(
              on: file, clientid: clientid, isReclaim: isReclaim, opensFile: opensFile,
              delegations: $0.delegations, in: &$0.index)
          })
        else { throw .NFS4ERR_DELAY }
        let foreign: RangeConflict?
        if isSeparate {
          foreign = try locks.owners.lock(request, for: owner) { owner in
            withState { $0.locks.spans(of: owner, on: file) }
          } makeHolder: { () throws(Nfsstat4) in
            let client = sessions.withTable { $0.client(clientid)?.owner.ownerid } ?? []
            let name = ByteBuffer(bytes: client + state.lock.owner)
            return try locking.makeLockHolder(
              on: state.openFile, owner: xxh3Hash64(name, seed: UInt64(client.count)))
          }
        } else {
          foreign = try locks.lock(request, through: state.openFile, of: locking) {
            withState { $0.locks.lockedRuns(of: file) }
          }
        }
        conflictingLock = foreign.map { self.denied(by: $0) }
      }
      if isReclaim,
        !capabilities.locking.confirmReclaim(
          on: state.openFile, isLocked: conflictingLock == nil)
      {
        guard conflictingLock == nil else { throw .NFS4ERR_RECLAIM_CONFLICT }
        locks.release([request.span], of: owner, on: file, serverState)
        throw .NFS4ERR_RECLAIM_BAD
      }
      // The client may have had this lock under its delegation. Linux marks it as lost if it is
      // denied then (`nfs4_handle_delegation_recall_error`).
      if conflictingLock == nil, !isReclaim,
        withState({ $0.delegations.hasDelegation(file, clientid: clientid) })
      {
        let isIntact = Result { () throws(Nfsstat4) in
          try fileSystem.confirmLease(on: state.openFile)
        }
        if isIntact != .success(true) {
          locks.release([request.span], of: owner, on: file, serverState)
          conflictingLock = try isIntact.map { _ in LOCK4denied.unknown }.get()
        }
      }
      guard let conflictingLock else {
        guard mayGrant() else {
          locks.release([request.span], of: owner, on: file, serverState)
          if state.isNew { withState { $0.locks.remove(other, in: &$0.index) } }
          return .postponed
        }
        guard let stateid = withState({ $0.locks.recordLock(request, other, in: &$0.index) }) else {
          // The open was closed concurrently, so release the kernel lock again.
          locks.release([request.span], of: owner, on: file, serverState)
          throw .NFS4ERR_BAD_STATEID
        }
        if state.isNew { locks.addState() }
        locks.coalesce(file, serverState)
        return .locked(stateid)
      }
      withState { table in
        table.locks.recordDenial(
          request, owner: state.lock.owner, clientid: clientid, file: file, now: now,
          in: &table.index)
        // Do not keep the state of a lock-owner that holds nothing.
        if state.isNew { table.locks.remove(other, in: &table.index) }
      }
      return .denied(conflictingLock)
    } catch {
      if state.isNew { withState { $0.locks.remove(other, in: &$0.index) } }
      throw error
    }
  }

  /// Describes a conflicting lock that a local process holds.
  func denied(by conflict: RangeConflict) -> LOCK4denied {
    let process = conflict.processID.map { "process \($0)" } ?? "process"
    return LOCK4denied(
      offset: conflict.range.offset, length: conflict.range.count,
      locktype: conflict.isExclusive ? .WRITE_LT : .READ_LT,
      owner: StateOwner4(clientid: 0, owner: Array(process.utf8)))
  }
}

extension OperationFailure {
  /// Adds the conflicting lock to NFS4ERR_DENIED. Other failures are returned unchanged.
  func describing(_ denied: LOCK4denied?) -> OperationFailure {
    guard status == .NFS4ERR_DENIED, let denied else { return self }
    var refusal = XDREncoder()
    denied.encode(to: &refusal)
    return OperationFailure(.NFS4ERR_DENIED, refusal: refusal.finishContiguous())
  }
}
