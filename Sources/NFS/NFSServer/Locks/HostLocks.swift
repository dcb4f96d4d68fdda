import NFSState
import NFSv4
import VFS

/// Mirrors the byte-range locks of all clients on one file into the underlying file system, so that
/// they conflict with the locks of local processes.
///
/// One open file description (`RangeLockHolder`) holds the locks of all clients. Conflicts between
/// clients are detected only by `FileLocks`. A filer needs ``OwnerLocks`` instead.
///
/// Linux scans all locked ranges of a file on every lock request. When there are `rangeLimit`
/// ranges, the server therefore locks the whole file instead. Until most ranges are unlocked, local
/// processes then cannot lock the bytes between the ranges either. Clients are not affected.
///
/// ```
///                    rangeLimit read locks                 rangeLimit write locks
///     exact ranges ───────────────────────▶ whole, read ─────────────────────────▶ whole, write
///          ▲                                     │                                      │
///          └─────── a quarter of the limit ──────┴──────────────────────────────────────┘
/// ```
struct HostLocks: Sendable {
  private enum Whole { case no, reading, writing }

  /// The number of lock states that have taken a lock through this description and may still hold
  /// it.
  private(set) var stateCount = 0
  private(set) var locks: (any RangeLockHolder)?
  /// Used instead of `locks` if each lock-owner needs its own open file, as at a filer.
  var owners = OwnerLocks()
  /// Ranges that the kernel failed to unlock. They are retried with the next unlock.
  private(set) var pendingUnlocks: [FileLocks.Span] = []
  private var whole = Whole.no
  private let rangeLimit: Int
  /// The number of client ranges at which to check next whether the kernel also holds too many.
  private var nextCheckCount: Int

  init(rangeLimit: Int = 1024) {
    self.rangeLimit = rangeLimit
    nextCheckCount = rangeLimit
  }

  /// Locks, upgrades or downgrades a range that conflicts with no other lock-owner.
  /// - Parameter held: returns all locked ranges.
  /// - Returns: a conflicting local lock, or nil on success.
  mutating func lock<Object, OpenFile>(
    _ request: LockRequest, through file: OpenFile,
    of fileSystem: any ByteRangeLocking<Object, OpenFile>,
    held: () -> [FileLocks.Run]
  ) throws(Nfsstat4) -> RangeConflict? {
    let previous: any RangeLockHolder
    if let locks {
      previous = locks
    } else {
      previous = try fileSystem.makeLockHolder(on: file, owner: 0)
    }
    locks = previous
    do throws(Nfsstat4) {
      return try previous.lock(
        request.range, isExclusive: request.isExclusive || whole == .writing)
    } catch {
      guard error == .NFS4ERR_OPENMODE else { throw error }
      guard request.isExclusive else { throw .NFS4ERR_ACCESS }
    }
    // The description came from a read-only open, so it holds only read locks. Move them to a
    // writable one.
    let writable = try fileSystem.makeLockHolder(on: file, owner: 0)
    try writable.lockShared(whole == .no ? held().map(\.span) : [.all])
    locks = writable
    // The old description is still open, and its read locks would conflict with the write lock.
    try previous.unlock(FileLocks.Span.all.range)
    return try writable.lockOrRefuse(request.range, isExclusive: true)
  }

  /// Records that a lock state has taken its first lock.
  mutating func addState() { stateCount += 1 }

  /// Records that lock states have ended. Removing the last one releases all kernel locks.
  mutating func removeStates(_ count: Int) {
    stateCount -= count
    if stateCount == 0 { self = HostLocks(rangeLimit: rangeLimit) }
  }

  /// Releases kernel locks that no client needs any longer.
  /// - Parameter vacant: the parts of the unlocked range, and of `pendingUnlocks`, that no
  ///   lock-owner has locked.
  mutating func unlockVacant(_ vacant: [FileLocks.Span]) {
    pendingUnlocks = []
    guard let locks, whole != .writing else { return }
    for span in vacant {
      do throws(Nfsstat4) {
        if whole == .reading {
          _ = try locks.lock(span.range, isExclusive: false)
        } else {
          try locks.unlock(span.range)
        }
      } catch {
        pendingUnlocks.append(span)
      }
    }
  }

  /// Keeps the kernel's lock list short. Call it after each change.
  /// - Parameters:
  ///   - count: the number of locked ranges.
  ///   - held: returns those ranges.
  mutating func shorten(_ count: Int, held: () -> [FileLocks.Run]) {
    guard let locks else { return }
    if whole != .writing, count >= nextCheckCount {
      nextCheckCount = 2 * count
      let runs = held()
      let writing = runs.count { $0.isExclusive }
      guard (whole == .no ? runs.count : writing) >= rangeLimit else { return }
      // If a local process conflicts, try again when the number of ranges has doubled.
      guard
        case .success(nil) = Result(catching: { () throws(Nfsstat4) in
          try locks.lock(FileLocks.Span.all.range, isExclusive: writing > 0)
        })
      else { return }
      whole = writing > 0 ? .writing : .reading
    } else if count < rangeLimit / 4 {
      nextCheckCount = rangeLimit
      guard whole != .no,
        case .success = Result(catching: { () throws(Nfsstat4) in
          try separate(held(), locks)
        })
      else { return }
      whole = .no
    }
  }

  /// Reduces the whole-file lock to the ranges that clients hold.
  private func separate(
    _ runs: [FileLocks.Run], _ locks: any RangeLockHolder
  ) throws(Nfsstat4) {
    var next: UInt64 = 0
    for run in runs {
      if run.span.first > next {
        try locks.unlock(FileLocks.Span(first: next, last: run.span.first - 1).range)
      }
      if !run.isExclusive { _ = try locks.lock(run.span.range, isExclusive: false) }
      guard run.span.last < .max else { return }
      next = run.span.last + 1
    }
    try locks.unlock(FileLocks.Span(first: next, last: .max).range)
  }
}

extension HostLocks {
  /// Unlocks in the kernel the parts of `spans` that no client still locks. The caller must be
  /// inside `withFile`.
  mutating func release(
    _ spans: [FileLocks.Span], of file: NfsFh4, _ server: ServerState<some VirtualFileSystem>
  ) {
    guard locks != nil else { return }
    let due = spans + pendingUnlocks
    let vacant = server.withState { $0.locks.vacancies(in: due, of: file) }
    unlockVacant(vacant.spans)
    shorten(vacant.heldCount) { server.withState { $0.locks.lockedRuns(of: file) } }
  }

  /// Like `release`, for the description of one lock-owner.
  mutating func release(
    _ spans: [FileLocks.Span], of owner: StateidOther, on file: NfsFh4,
    _ server: ServerState<some VirtualFileSystem>
  ) {
    guard locks == nil else { return release(spans, of: file, server) }
    for span in spans {
      owners.release(span, of: owner) { owner in
        server.withState { $0.locks.spans(of: owner, on: file) }
      }
    }
  }

  /// Compacts the kernel's lock list after a lock was taken. The caller must be inside `withFile`.
  mutating func coalesce(_ file: NfsFh4, _ server: ServerState<some VirtualFileSystem>) {
    let count = server.withState { $0.locks.rangeCount(of: file) }
    shorten(count) { server.withState { $0.locks.lockedRuns(of: file) } }
  }
}
