import NFSState
import NFSv4
import VFS

/// Mirrors the locks of each lock-owner of a file into a description of its own.
///
/// A filer sees the credential of the user who opened a description, and can revoke its locks.
/// Linux then fails only the I/O of that description, so an owner's I/O must use it too.
struct OwnerLocks: Sendable {
  /// Returns an owner's locked ranges in ascending order.
  typealias Held = (StateidOther) -> [FileLocks.Span]

  /// The owners that hold locks.
  private(set) var holders: [StateidOther: any RangeLockHolder] = [:]
  /// The owners for which the kernel has failed to unlock. That is retried with the next unlock.
  private var pending: Set<StateidOther> = []

  /// Locks, upgrades or downgrades a range that conflicts with no other lock-owner.
  /// - Returns: a conflicting lock of another program, or nil on success.
  mutating func lock(
    _ request: LockRequest, for owner: StateidOther, held: Held,
    makeHolder: () throws(Nfsstat4) -> any RangeLockHolder
  ) throws(Nfsstat4) -> RangeConflict? {
    var holder = if let known = holders[owner] { known } else { try makeHolder() }
    var conflict: RangeConflict?
    do throws(Nfsstat4) {
      conflict = try holder.lock(request.range, isExclusive: request.isExclusive)
    } catch {
      guard error == .NFS4ERR_OPENMODE else { throw error }
      guard request.isExclusive else { throw .NFS4ERR_ACCESS }
      let previous = holder
      holder = try makeHolder()
      try holder.lockShared(held(owner))
      holders[owner] = holder
      try unlock(.all, of: previous, held: held)
      conflict = try holder.lockOrRefuse(request.range, isExclusive: true)
    }
    if conflict != nil {
      // The locks of a client that was just dropped are released in the background.
      let ended = holders.keys.filter { $0 != owner && held($0).isEmpty }
      for other in ended { release(.all, of: other, held: held) }
      if !ended.isEmpty {
        conflict = try holder.lock(request.range, isExclusive: request.isExclusive)
      }
    }
    if conflict == nil { holders[owner] = holder }
    return conflict
  }

  /// Unlocks the parts of a span that an owner no longer holds. Its description is closed with its
  /// last lock, so that a revocation does not affect its later locks.
  mutating func release(_ span: FileLocks.Span, of owner: StateidOther, held: Held) {
    for owner in pending.union([owner]) {
      let isPending = pending.remove(owner) != nil
      guard let holder = holders[owner] else { continue }
      let isLast = held(owner).isEmpty
      do throws(Nfsstat4) {
        try unlock(isPending || isLast ? .all : span, of: holder, held: held)
      } catch {
        if !isLast { pending.insert(owner) }
      }
      if isLast { holders[owner] = nil }
    }
  }

  /// Unlocks the parts of a span that no owner holds through a description.
  private func unlock(_ span: FileLocks.Span, of holder: any RangeLockHolder, held: Held)
    throws(Nfsstat4)
  {
    let kept = holders.filter { $0.value.descriptionID == holder.descriptionID }.keys.flatMap(held)
    var next = span.first
    for range in kept.filter(span.overlaps).sorted(by: { $0.first < $1.first }) {
      if range.first > next {
        try holder.unlock(LockRange(first: next, last: range.first - 1))
      }
      guard range.last < span.last else { return }
      next = max(next, range.last + 1)
    }
    try holder.unlock(LockRange(first: next, last: span.last))
  }
}

/// The steps that move read locks from a read-only description to a writable one.
extension RangeLockHolder {
  func lockShared(_ spans: [FileLocks.Span]) throws(Nfsstat4) {
    for span in spans {
      guard try lockOrRefuse(span.range, isExclusive: false) == nil else { throw .NFS4ERR_DELAY }
    }
  }

  func lockOrRefuse(_ range: LockRange, isExclusive: Bool) throws(Nfsstat4) -> RangeConflict? {
    do throws(Nfsstat4) {
      return try lock(range, isExclusive: isExclusive)
    } catch {
      // Linux would repeat the request without end after NFS4ERR_OPENMODE.
      throw error == .NFS4ERR_OPENMODE ? .NFS4ERR_ACCESS : error
    }
  }
}
