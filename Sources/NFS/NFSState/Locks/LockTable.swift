import NFSv4
import Support
import VFS

/// The part of a client's record that `LockTable` maintains.
struct ClientLocks: Sendable {
  fileprivate(set) var count = 0
  /// The number of locks that it waits for, per file and in total.
  fileprivate var waits: [NfsFh4: Int] = [:]
  fileprivate var waitCount = 0
}

/// The byte-range locks of all clients, their owners, and the lock-owners that wait for a lock
/// (RFC 8881 §9).
public struct LockTable<OpenFile: Sendable>: Sendable {
  /// How long a lock waiter is remembered. A stock client retries within 30 seconds.
  private static var lockWaitMemory: Duration { .seconds(60) }

  private var locks: [StateidOther: LockState] = [:]
  private var lockByKey: [OpenKey: [StateidOther]] = [:]
  private var locksByOpen: [StateidOther: Set<StateidOther>] = [:]
  /// The locked ranges of each file.
  private var fileLocks: [NfsFh4: FileLocks] = [:]
  /// The files that have lock waiters.
  public private(set) var filesWithWaiters: Set<NfsFh4> = []

  /// The maximum number of lock states (lock-owner and file pairs) per client.
  public var count: Int { locks.count }
  var lockedFileCount: Int { fileLocks.count }

  subscript(other: StateidOther) -> LockState? { locks[other] }

  // MARK: Lookups

  /// Finds the lock state of a client.
  /// - Throws: NFS4ERR_BAD_STATEID, NFS4ERR_OLD_STATEID.
  public func find(
    _ stateid: Stateid4, clientid: Clientid4, file: NfsFh4
  ) throws(Nfsstat4) -> LockState {
    guard let lock = locks[stateid.other], lock.clientid == clientid, lock.file == file else {
      throw .NFS4ERR_BAD_STATEID
    }
    try checkSeqid(stateid.seqid, current: lock.stateid.seqid)
    return lock
  }

  /// Returns another lock-owner's lock that conflicts with a request.
  /// - Parameter owner: nil if the requester has no lock state yet.
  public func conflict(
    _ request: LockRequest, file: NfsFh4, owner: StateidOther?
  ) -> LOCK4denied? {
    guard
      let held = fileLocks[file]?.conflict(
        request.span, isExclusive: request.isExclusive, owner: owner),
      let lock = locks[held.stateid]
    else { return nil }
    return LOCK4denied(
      offset: held.span.first, length: held.span.length,
      locktype: held.isExclusive ? .WRITE_LT : .READ_LT,
      owner: StateOwner4(clientid: lock.clientid, owner: lock.owner))
  }

  /// Returns the clients that hold a lock on one of the selected files.
  public func holders(opens: OpenTable<OpenFile>, where selects: (OpenFile) -> Bool) -> [Clientid4]
  {
    held(opens: opens).filter { selects($0.file) }.map(\.clientid)
  }

  /// The files on which clients hold locks.
  public func held(opens: OpenTable<OpenFile>) -> [(
    clientid: Clientid4, handle: NfsFh4, file: OpenFile
  )] {
    locks.values.compactMap { lock in
      guard fileLocks[lock.file]?.holds(lock.holder) == true else { return nil }
      return opens[lock.open].map { (lock.clientid, lock.file, $0.openFile) }
    }
  }

  /// For each waiter, a client whose lock blocks it.
  public var awaitedHolders: [Clientid4] {
    filesWithWaiters.compactMap { fileLocks[$0] }.flatMap { file in
      file.waiters.compactMap {
        file.conflict($0.span, isExclusive: $0.isExclusive, owner: $0.held)
      }
    }.compactMap { locks[$0.stateid]?.clientid }
  }

  /// Returns the ID of a lock-owner in the file's lock table; nil if it has no lock state.
  public func holder(clientid: Clientid4, owner: [UInt8], file: NfsFh4) -> StateidOther? {
    lockByKey[OpenKey(clientid: clientid, owner: owner, file: file)]?.first
      .flatMap { locks[$0]?.holder }
  }

  /// Returns all locked ranges of a file.
  public func lockedRuns(of file: NfsFh4) -> [FileLocks.Run] { fileLocks[file]?.runs ?? [] }

  /// Returns the unlocked parts of `spans` and the number of locked ranges in the file.
  public func vacancies(
    in spans: [FileLocks.Span], of file: NfsFh4
  ) -> (spans: [FileLocks.Span], heldCount: Int) {
    guard let locks = fileLocks[file] else { return (spans, 0) }
    return (spans.flatMap(locks.vacancies), locks.heldCount)
  }

  /// The number of locked ranges of a file.
  public func rangeCount(of file: NfsFh4) -> Int { fileLocks[file]?.heldCount ?? 0 }

  /// The waiters for locks of a file that no client's lock blocks.
  public func readyWaiters(for file: NfsFh4) -> [FileLocks.Waiter] {
    fileLocks[file]?.readyWaiters ?? []
  }

  /// The parts of a span that a lock-owner has locked.
  public func extents(
    of holder: StateidOther, in span: FileLocks.Span, on file: NfsFh4
  ) -> [FileLocks.Span] {
    fileLocks[file]?.extents(of: holder, in: span) ?? []
  }

  /// All ranges that a lock-owner has locked, in ascending order.
  public func spans(of holder: StateidOther, on file: NfsFh4) -> [FileLocks.Span] {
    fileLocks[file]?.held(by: holder).map(\.span) ?? []
  }

  /// The number of lock states under an open.
  public func count(under open: StateidOther) -> Int { locksByOpen[open]?.count ?? 0 }

  /// Whether an open has more lock states than can be removed in one step.
  public func hasManyLocks(under open: StateidOther) -> Bool { locksByOpen[open]?.count ?? 0 > 256 }

  // MARK: Locking and unlocking

  /// Returns the lock state of a lock-owner under an open, creating it if needed.
  /// - Returns: the state, the open file and its access mode, and whether the state is new.
  /// - Throws: NFS4ERR_BAD_STATEID, NFS4ERR_OLD_STATEID; NFS4ERR_DELAY at the limit.
  public mutating func lockState(
    for locker: Locker4, clientid: Clientid4, file: NfsFh4, isReclaim: Bool = false,
    opens: OpenTable<OpenFile>, delegations: DelegationTable<OpenFile>,
    in index: inout StateIndex<OpenFile>
  ) throws(Nfsstat4) -> (lock: LockState, openFile: OpenFile, access: UInt32, isNew: Bool) {
    switch locker {
    case .lockOwner(let existing):
      let lock = try find(existing.lockStateid, clientid: clientid, file: file)
      guard let open = opens[lock.open] else { throw .NFS4ERR_BAD_STATEID }
      return (lock, open.openFile, open.access, false)
    case .openOwner(let new):
      let open = try opens.find(new.openStateid, clientid: clientid, file: file)
      let key = OpenKey(clientid: clientid, owner: new.lockOwner.owner, file: file)
      let known = (lockByKey[key] ?? []).compactMap { locks[$0] }
      if let lock = known.first(where: { $0.open == open.stateid.other }) {
        return (lock, open.openFile, open.access, false)
      }
      guard index.clients[clientid]?.locks.count ?? 0 < index.limits.locksPerClient,
        admitsLock(
          on: file, by: clientid, isReclaim: isReclaim, delegations: delegations, in: &index)
      else { throw .NFS4ERR_DELAY }
      let stateid = index.newStateid(.lock)
      let lock = LockState(
        stateid: stateid, holder: known.first?.holder ?? stateid.other, clientid: clientid,
        owner: new.lockOwner.owner, file: file, open: open.stateid.other)
      locks[lock.stateid.other] = lock
      lockByKey[key, default: []].append(lock.stateid.other)
      locksByOpen[lock.open, default: []].insert(lock.stateid.other)
      index.clients[clientid]?.locks.count += 1
      index.clients.chargeRequired(of: clientid)
      return (lock, open.openFile, open.access, true)
    }
  }

  /// Whether the state limits allow a client to lock another range of the file.
  /// - Parameter opensFile: whether the lock takes a descriptor even if it is not the file's first.
  public func hasCapacityForLock(
    on file: NfsFh4, clientid: Clientid4, isReclaim: Bool = false, opensFile: Bool = false,
    delegations: DelegationTable<OpenFile>, in index: inout StateIndex<OpenFile>
  ) -> Bool {
    fileLocks[file]?.heldCount ?? 0 < FileLocks.heldLimit
      && admitsLock(
        on: file, by: clientid, isReclaim: isReclaim, opensFile: opensFile,
        delegations: delegations, in: &index)
  }

  /// A file's first lock takes a descriptor. A client already holds the locks that it reclaims
  /// or has cached under a delegation, and Linux returns no delegations while it retries one.
  private func admitsLock(
    on file: NfsFh4, by clientid: Clientid4, isReclaim: Bool, opensFile: Bool = false,
    delegations: DelegationTable<OpenFile>, in index: inout StateIndex<OpenFile>
  ) -> Bool {
    let isHeld = isReclaim || delegations.hasDelegation(file, clientid: clientid)
    let isFirst = fileLocks[file]?.heldCount ?? 0 == 0
    return index.clients.hasCapacity(
      for: clientid, times: isHeld ? 2 : 1, needsDescriptor: (isFirst || opensFile) && !isHeld)
  }

  /// Records a granted lock.
  /// - Returns: its stateid; nil if the lock state has been removed in the meantime.
  public mutating func recordLock(
    _ request: LockRequest, _ other: StateidOther, in index: inout StateIndex<OpenFile>
  ) -> Stateid4? {
    guard var lock = locks[other] else { return nil }
    // The first stateid that the client sees has seqid 1 (RFC 8881 §8.2.2).
    if lock.isKnown { lock.stateid.seqid = nextSeqid(lock.stateid.seqid) }
    lock.isKnown = true
    locks[other] = lock
    changeLocks(of: lock.file, by: lock.clientid, in: &index) {
      $0.lock(request.span, isExclusive: request.isExclusive, owner: lock.holder, by: other)
      $0.stopWaiting(
        clientid: lock.clientid, owner: lock.owner, for: request.span,
        isExclusive: request.isExclusive)
    }
    return lock.stateid
  }

  /// Records a LOCKU (RFC 8881 §18.12).
  /// - Returns: the stateid; nil if the lock state has been removed in the meantime.
  public mutating func recordUnlock(
    _ request: LockRequest, _ other: StateidOther, in index: inout StateIndex<OpenFile>
  ) -> Stateid4? {
    guard var lock = locks[other] else { return nil }
    lock.stateid.seqid = nextSeqid(lock.stateid.seqid)
    locks[other] = lock
    changeLocks(of: lock.file, by: lock.clientid, in: &index) {
      $0.unlock(request.span, owner: lock.holder)
    }
    return lock.stateid
  }

  /// Modifies a file's locks or waiters in place, because a copy would cost O(n) in the number of
  /// locks. Queues notifications for waiters that are no longer blocked.
  private mutating func changeLocks(
    of file: NfsFh4, by clientid: Clientid4, in index: inout StateIndex<OpenFile>,
    _ change: (inout FileLocks) -> Void
  ) {
    let previous = fileLocks[file]?.heldCount ?? 0
    change(&fileLocks[file, default: FileLocks()])
    for waiter in fileLocks[file]?.takeReady() ?? [] {
      index.events.notices.append(
        LockNotice(clientid: waiter.clientid, file: file, owner: waiter.owner))
    }
    let addedRanges = (fileLocks[file]?.heldCount ?? 0) - previous
    index.clients.chargeRequired(addedRanges, of: clientid)
    index.clients[clientid]?.exclusionCount += addedRanges
    for waiter in fileLocks[file]?.takeGone() ?? [] {
      stoppedWaiting(waiter, for: file, in: &index)
    }
    if fileLocks[file]?.waiters.isEmpty != false { filesWithWaiters.remove(file) }
    if fileLocks[file]?.isEmpty == true { fileLocks[file] = nil }
  }

  // MARK: Waiters

  /// Records a waiter for a denied blocking lock. A client that has too many waiters gets no
  /// further ones and has to poll.
  public mutating func recordDenial(
    _ request: LockRequest, owner: [UInt8], clientid: Clientid4, file: NfsFh4, now: Instant,
    in index: inout StateIndex<OpenFile>
  ) {
    guard request.isBlocking, index.clients.hasCapacity(for: clientid, needsDescriptor: false),
      index.clients[clientid]?.locks.waitCount ?? 0 < index.limits.lockWaitsPerClient
    else { return }
    let waiter = FileLocks.Waiter(
      clientid: clientid, owner: owner,
      held: holder(clientid: clientid, owner: owner, file: file), span: request.span,
      isExclusive: request.isExclusive, since: now)
    filesWithWaiters.insert(file)
    index.clients[creating: clientid].locks.waits[file, default: 0] += 1
    index.clients[clientid]?.locks.waitCount += 1
    index.clients.chargeRequired(of: clientid)
    changeLocks(of: file, by: clientid, in: &index) { $0.wait(waiter) }
  }

  private func stoppedWaiting(
    _ clientid: Clientid4, for file: NfsFh4, in index: inout StateIndex<OpenFile>
  ) {
    guard let count = index.clients[clientid]?.locks.waits[file] else { return }
    index.clients[clientid]?.locks.waits[file] = count > 1 ? count - 1 : nil
    index.clients[clientid]?.locks.waitCount -= 1
    index.clients.releaseRequired(of: clientid)
  }

  /// Removes a waiter and notifies its client that the lock may be available.
  public mutating func notify(
    _ waiter: FileLocks.Waiter, _ file: NfsFh4, in index: inout StateIndex<OpenFile>
  ) {
    guard let count = fileLocks[file]?.waiters.count else { return }
    changeLocks(of: file, by: waiter.clientid, in: &index) {
      $0.stopWaiting(
        clientid: waiter.clientid, owner: waiter.owner, for: waiter.span,
        isExclusive: waiter.isExclusive)
    }
    guard fileLocks[file]?.waiters.count ?? 0 < count else { return }
    index.events.notices.append(
      LockNotice(clientid: waiter.clientid, file: file, owner: waiter.owner))
  }

  /// Removes lock waiters that have not retried. Call it about once a second.
  mutating func expireWaiters(now: Instant, in index: inout StateIndex<OpenFile>) {
    let limit = now - Self.lockWaitMemory
    for file in filesWithWaiters {
      changeLocks(of: file, by: 0, in: &index) { $0.forgetWaiters(since: limit) }
    }
  }

  mutating func removeWaiters(of clientid: Clientid4, in index: inout StateIndex<OpenFile>) {
    for file in Array((index.clients[clientid]?.locks.waits ?? [:]).keys) {
      changeLocks(of: file, by: clientid, in: &index) { $0.forgetWaiters(of: clientid) }
    }
  }

  // MARK: Removal

  /// Removes a lock state and its locks.
  public mutating func remove(_ other: StateidOther, in index: inout StateIndex<OpenFile>) {
    guard let lock = locks.removeValue(forKey: other) else { return }
    let key = OpenKey(clientid: lock.clientid, owner: lock.owner, file: lock.file)
    lockByKey[key]?.removeAll { $0 == other }
    if lockByKey[key]?.isEmpty == true { lockByKey[key] = nil }
    locksByOpen[lock.open]?.remove(other)
    if locksByOpen[lock.open]?.isEmpty == true { locksByOpen[lock.open] = nil }
    index.clients[lock.clientid]?.locks.count -= 1
    index.clients.releaseRequired(of: lock.clientid)
    // A state that never held a lock has nothing to release in the kernel.
    if lock.isKnown {
      let spans = fileLocks[lock.file]?.extents(of: lock.holder, in: .all) ?? []
      index.events.releasedLocks.append(
        ReleasedLocks(file: lock.file, owner: lock.holder, spans: spans))
    }
    guard fileLocks[lock.file]?.holds(lock.holder) == true else { return }
    changeLocks(of: lock.file, by: lock.clientid, in: &index) {
      $0.removeAll(of: lock.holder, by: other)
    }
  }

  /// Removes the lock states under an open that has ended.
  mutating func removeAll(under open: StateidOther, in index: inout StateIndex<OpenFile>) {
    for lock in locksByOpen[open] ?? [] { remove(lock, in: &index) }
  }

  /// Removes one batch of lock states under an open that is ending. Removing a large number in one
  /// step would hold the state lock for too long.
  /// - Returns: false once few enough remain to be removed together with the open.
  public mutating func removeSome(
    under open: StateidOther, in index: inout StateIndex<OpenFile>
  ) -> Bool {
    guard hasManyLocks(under: open) else { return false }
    for lock in Array((locksByOpen[open] ?? []).prefix(256)) { remove(lock, in: &index) }
    return true
  }

  /// Handles FREE_STATEID for a lock stateid.
  /// - Returns: false if the stateid is not a lock stateid of this client.
  mutating func free(
    _ stateid: Stateid4, clientid: Clientid4, in index: inout StateIndex<OpenFile>
  ) throws(Nfsstat4) -> Bool {
    guard let lock = locks[stateid.other], lock.clientid == clientid else { return false }
    try checkSeqid(stateid.seqid, current: lock.stateid.seqid)
    guard fileLocks[lock.file]?.holds(lock.holder, by: stateid.other) != true else {
      throw .NFS4ERR_LOCKS_HELD
    }
    remove(stateid.other, in: &index)
    return true
  }
}
