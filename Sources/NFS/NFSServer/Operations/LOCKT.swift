import NFSSessions
import NFSState
import NFSv4
import VFS
import XDR

extension MetadataOperations {
  /// Runs LOCKT. NFS4ERR_DENIED is followed by the conflicting lock.
  func performLockt(
    _ run: inout CompoundRun, _ context: inout Context, _ encoder: inout XDREncoder
  ) throws(OperationFailure) {
    var denied: LOCK4denied?
    do throws(OperationFailure) {
      try run.run(LOCKT.self, &encoder) { a throws(Nfsstat4) in
        try lockt(a, context, denied: &denied)
      }
    } catch {
      throw error.describing(denied)
    }
  }

  /// LOCKT (RFC 8881 §18.11). Tests whether a lock could be granted now.
  /// - Parameter denied: set to the conflicting lock that NFS4ERR_DENIED reports.
  func lockt(
    _ arguments: LOCKT4args, _ context: Context, denied: inout LOCK4denied?
  ) throws(Nfsstat4) -> Void4 {
    let object = try context.object()
    try requireRegular(object)
    let request = try LockRequest(
      type: arguments.locktype, offset: arguments.offset, length: arguments.length)
    // During the grace period, a lock that is yet to be reclaimed may conflict.
    try admission.admitLockTest()
    let file = object.handle
    let clientid = context.clientid
    func owner(_ state: State) -> StateidOther? {
      state.locks.holder(clientid: clientid, owner: arguments.owner.owner, file: file)
    }
    try courtesy.yieldLocks(on: object, to: request, of: owner)
    if let conflict = withState({ $0.locks.conflict(request, file: file, owner: owner($0)) }) {
      denied = conflict
      throw .NFS4ERR_DENIED
    }
    var conflictingLock: RangeConflict?
    if let locks = rangeLocks.locks(of: withState({ owner($0) }), on: file) {
      conflictingLock = try locks.conflict(
        with: request.range, isExclusive: request.isExclusive)
    } else {
      let locking = capabilities.locking
      func test(_ open: FileSystem.OpenFile) throws(Nfsstat4) -> RangeConflict? {
        try locking.conflict(with: request.range, isExclusive: request.isExclusive, on: open)
      }
      let open = try serverState.anyOpenFile(of: object, context)
      do throws(Nfsstat4) {
        conflictingLock = try test(open)
      } catch {
        // A filer sees the user of that open, who may be another one and have lost access.
        guard locking.separatesOwners(of: open) else { throw error }
        conflictingLock = try test(
          fileSystem.open(object, access: .read, ownerOverride: true, for: context.caller))
      }
    }
    if let conflictingLock {
      denied = self.denied(by: conflictingLock)
      throw .NFS4ERR_DENIED
    }
    return Void4()
  }
}
