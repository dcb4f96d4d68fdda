import Exports
import FilerClients
import NFSv4
import Support
import Synchronization
import Telemetry
import VFS

/// Takes byte-range locks at a filer, so that they also exclude its other clients. See
/// `ByteRangeLocking`.
package struct FilerLocker {
  let export: FilerExport

  /// Whether a file's locks are taken at the filer. A reload that changes `local_locks` applies to
  /// a file when it next has no locks.
  package func separatesOwners(of file: FilerFile) -> Bool {
    if file.object.state.withLock({ !$0.holders.isEmpty }) { return true }
    return !export.definition.hasLocalLocks && file.object.inode.localLocks.withLock { $0.isEmpty }
  }

  /// Whether the locks of a silent client on a file must be released. The filer does not say when
  /// its other clients want them, so they end when the filer would have let those have them.
  package func isOverdue(_ file: FilerFile, after silence: Duration) -> Bool {
    separatesOwners(of: file) && silence >= export.client.facts.leaseTime ?? .zero
  }

  /// Reports that a client has lost its locks on a file.
  package func reportLoss(on object: FilerObject, because detail: String) {
    let subject =
      path(of: object) ?? export.lockedNames[object.remote]
      ?? "\(export.definition.pseudo), inode \(object.fileid)"
    export.problems.report(Problem(.filerLockLost, subject: subject, detail: detail))
  }

  private func path(of object: FilerObject) -> String? {
    let root = export.definition.pseudo
    return export.visibility.lastPath(of: object).map {
      (root == "/" ? "" : root) + "/" + String(decoding: $0, as: UTF8.self)
    }
  }

  /// - Throws: NFS4ERR_LOCK_NOTSUPP if the filer offers no locks, which is reported; I/O errors.
  package func makeLockHolder(on file: FilerFile, owner: UInt64) throws(Nfsstat4)
    -> any RangeLockHolder
  {
    guard separatesOwners(of: file) else { return LocalLockHolder(file.object.inode) }
    try requireLocks()
    let object = file.object
    var known = object.state.withLock { $0.holders[owner] }?.value
    let isUpgrade = known?.locks.access.contains(.write) == false && file.access.contains(.write)
    let hasLapsed = isUpgrade && known?.hasLapsed.load(ordering: .acquiring) == true
    if known?.isLost == true { known = nil }
    if let known, known.locks.access.contains(.write) || !file.access.contains(.write) {
      return known
    }
    if let path = path(of: object) { export.lockedNames.record(path, of: object.remote) }
    let user = file.user ?? export.readers.likeliest(for: object)
    var open = file.open.flatMap { $0.user == user && !($0 is AnonymousOpen) ? $0 : nil }
    // The owner may take a shared lock later, through another of its opens.
    if open?.access.contains(.read) != true {
      do throws(Nfsstat4) {
        open = try export.client.open(object.remote, access: file.access.union(.read), as: user)
      } catch {
        guard open != nil || error == .NFS4ERR_ACCESS else { throw error }
      }
    }
    // An earlier run may have left the owner's locks on a file whose mode allows no open now.
    let through = open ?? AnonymousOpen(object.remote, access: file.access, user: user)
    // The new holder shares the locks of a read-only one, unless they turn out to be lost.
    let (locks, delegation) = try locksAndDelegation(of: owner, through: through)
    guard known?.isLost != true else { throw .NFS4ERR_IO }
    let holder = FilerLockHolder(
      locks, on: object, id: owner, delegation: delegation,
      reclaims: known?.reclaims ?? (export.isInGrace ? FilerLockHolder.Reclaims() : nil))
    holder.hasLapsed.store(hasLapsed, ordering: .releasing)
    object.state.withLock { $0.holders[owner] = Weak(holder) }
    return holder
  }

  /// Linux 7.2 gives another client a write delegation although the MDS has a file open for
  /// reading, and that client then ignores its shared locks. As for a direct mount, a read
  /// delegation prevents that.
  private func locksAndDelegation(of owner: UInt64, through open: any FilerOpen) throws(Nfsstat4)
    -> (any FilerLocks, (any FilerDelegation)?)
  {
    let delegation = TableLock<(any FilerDelegation)?>(nil)
    let protect: @Sendable () -> Void = { [export] in
      let reply = export.client.readDelegations(of: [open.file], as: open.user)[0]
      guard let granted = (try? reply.get())?.delegation else { return }
      export.versions.delegations.recordGrant()
      delegation.withLock { $0 = granted }
    }
    let locks = concurrently(beside: open.access.contains(.write) ? [] : [protect]) { [export] in
      Result { () throws(Nfsstat4) in try export.client.locks(of: owner, through: open) }
    }
    return (try locks.get(), delegation.withLock { $0 })
  }

  /// Unlocks the ranges that holders have released while the MDS was down. It blocks.
  func releaseUnclaimedRanges() {
    for object in export.objects.all {
      for holder in object.state.withLock({ $0.holders }).values {
        holder.value?.releaseUnclaimed()
      }
    }
  }

  private func requireLocks() throws(Nfsstat4) {
    try export.requireReach()
    guard let obstacle = export.client.obstacleToLocks() else { return }
    export.problems.report(
      Problem(.filerLocksRefused, subject: export.definition.pseudo, detail: obstacle.reason))
    throw obstacle.isSilence ? .NFS4ERR_DELAY : .NFS4ERR_LOCK_NOTSUPP
  }

  /// - Throws: the errors of `ByteRangeLocking.conflict`.
  package func conflict(with range: LockRange, isExclusive: Bool, on file: FilerFile)
    throws(Nfsstat4) -> RangeConflict?
  {
    guard separatesOwners(of: file) else {
      return try LocalLockHolder(file.object.inode).conflict(with: range, isExclusive: isExclusive)
    }
    try requireLocks()
    return try export.client.conflict(
      with: range, isExclusive: isExclusive, on: file.object.remote,
      as: file.user ?? export.readers.likeliest(for: file.object))
  }

  /// The filer's other clients do not wait for the MDS's grace period, so a lock has survived only
  /// if the filer has kept it.
  package func confirmReclaim(on file: FilerFile, isLocked: Bool) -> Bool {
    guard separatesOwners(of: file) else { return isLocked }
    let holder = file.object.state.withLock { $0.lastHolder }.value
    if isLocked, holder?.locks.isInherited == true { return true }
    reportLoss(on: file.object, because: "the filer has not kept it during the restart of the MDS")
    // An empty file is usually a lock file. Its holder does no I/O on it, and so would not notice a
    // refusal. Granting the lock at least keeps the next client out while that holder continues.
    guard isLocked, let holder, (try? file.object.snapshot().status.size) == 0 else { return false }
    holder.hasLapsed.store(true, ordering: .releasing)
    return true
  }

  /// - Throws: the errors of `LocalWriterDetection.confirmLease`.
  package func confirmLease(on object: FilerObject) throws(Nfsstat4) -> Bool {
    if try export.client.hasKeptDelegation(of: object.remote) { return true }
    reportLoss(on: object, because: "the filer has revoked the delegation under which it was taken")
    return false
  }

  package func lockedFile(of holder: any RangeLockHolder, for file: FilerFile) -> FilerFile? {
    guard let holder = holder as? FilerLockHolder else { return file }
    guard !holder.isLost else { return nil }
    // A process can use the opens of several users, and the filer must see the right one.
    guard holder.locks.access.isSuperset(of: file.access), holder.locks.user == file.user else {
      return file
    }
    return FilerFile(
      file.object, access: file.access, user: file.user, open: holder.locks, holder: holder)
  }

  /// Whether a client relies on a lock that it has lost. Peers check no locks, so they must not
  /// serve the file then.
  package func hasLostLocks(on object: FilerObject) -> Bool {
    object.state.withLock { $0.holders }.values.contains { $0.value?.isLost == true }
  }
}

/// One owner's locks on a file of a filer.
final class FilerLockHolder: RangeLockHolder {
  /// The ranges that an owner has locked in this run; nil once the grace period has ended.
  final class Reclaims: Sendable { let ranges = Mutex<[LockedRange]?>([]) }

  let locks: any FilerLocks
  /// Nil if the owner can have no ranges of the previous run.
  let reclaims: Reclaims?
  private let delegation: (any FilerDelegation)?
  /// Set if others may have held the locks during a restart of the MDS.
  let hasLapsed = Atomic(false)
  private let object: FilerObject
  private let id: UInt64

  init(
    _ locks: any FilerLocks, on object: FilerObject, id: UInt64, delegation: (any FilerDelegation)?,
    reclaims: Reclaims?
  ) {
    self.locks = locks
    self.delegation = delegation
    self.reclaims = reclaims
    self.object = object
    self.id = id
  }

  deinit {
    let successor = object.state.withLock { state in
      let successor = state.holders[id]?.value
      if successor == nil { state.holders[id] = nil }
      return successor
    }
    withExtendedLifetime(successor) {}
  }

  var descriptionID: ObjectIdentifier { locks.descriptionID }
  var isLost: Bool { hasLapsed.load(ordering: .acquiring) || locks.isLost }

  func lock(_ range: LockRange, isExclusive: Bool) throws(Nfsstat4) -> RangeConflict? {
    guard !locks.isLost else { throw .NFS4ERR_IO }
    try object.export.requireReach()
    guard !isExclusive || locks.access.contains(.write) else { throw .NFS4ERR_OPENMODE }
    // The file's mode may have forbidden an open for both reading and writing.
    let isExclusive = isExclusive || !locks.access.contains(.read)
    let wanted = try LockedRange(range, isExclusive: isExclusive)
    reclaims?.ranges.withLock { $0?.apply(wanted, isUnlock: false) }
    if let conflict = try locks.lock(range, isExclusive: isExclusive) { return conflict }
    object.state.withLock { $0.lastHolder = Weak(self) }
    // The holder must see what the previous one has written.
    object.inode.invalidate()
    object.export.versions.delegations.endIfMapped(object, readBefore: MonotonicClock.now())
    return nil
  }

  func conflict(with range: LockRange, isExclusive: Bool) throws(Nfsstat4) -> RangeConflict? {
    try locks.conflict(with: range, isExclusive: isExclusive)
  }

  func unlock(_ range: LockRange) throws(Nfsstat4) { try locks.unlock(range) }

  fileprivate func releaseUnclaimed() {
    reclaims?.ranges.withLock { ranges in
      guard let claimed = ranges.take() else { return }
      var rest = locks.ranges
      for range in claimed { rest.apply(range, isUnlock: true) }
      // After a failure, a range stays until its owner closes the file.
      for range in rest { try? locks.unlock(range.range) }
    }
  }
}

/// Holds locks only in the MDS. That resolves the conflicts on one filehandle, so this class need
/// only find those between the different handles of a file.
private final class LocalLockHolder: RangeLockHolder {
  private let inode: FilerInode

  init(_ inode: FilerInode) { self.inode = inode }

  deinit { inode.localLocks.withLock { [id = ObjectIdentifier(self)] in $0[id] = nil } }

  func lock(_ range: LockRange, isExclusive: Bool) throws(Nfsstat4) -> RangeConflict? {
    let wanted = try LockedRange(range, isExclusive: isExclusive)
    return inode.localLocks.withLock { locks in
      if let conflict = conflict(with: wanted, among: locks) { return conflict }
      locks[descriptionID, default: []].apply(wanted, isUnlock: false)
      inode.invalidate()
      return nil
    }
  }

  func conflict(with range: LockRange, isExclusive: Bool) throws(Nfsstat4) -> RangeConflict? {
    let wanted = try LockedRange(range, isExclusive: isExclusive)
    return inode.localLocks.withLock { conflict(with: wanted, among: $0) }
  }

  private func conflict(with wanted: LockedRange, among locks: [ObjectIdentifier: [LockedRange]])
    -> RangeConflict?
  {
    locks.lazy.filter { $0.key != self.descriptionID }.flatMap(\.value)
      .first { $0.bytes.overlaps(wanted.bytes) && ($0.isExclusive || wanted.isExclusive) }
      .map { RangeConflict(range: $0.range, isExclusive: $0.isExclusive, processID: nil) }
  }

  func unlock(_ range: LockRange) throws(Nfsstat4) {
    let freed = try LockedRange(range, isExclusive: false)
    inode.localLocks.withLock { $0[descriptionID]?.apply(freed, isUnlock: true) }
  }
}

extension Problem.Kind {
  static let filerLocksRefused = Problem.Kind(
    "filer_locks_refused",
    summary: "clients cannot lock files, because the MDS cannot at the filer",
    remedy: "follow the detail, or set 'local_locks: true' if only this MDS's clients lock there")
}
