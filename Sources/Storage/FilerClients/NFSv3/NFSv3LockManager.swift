import Dispatch
import Exports
import NFSv4
import NIOCore
import ONCRPC
import Support
import Synchronization
import Telemetry
import VFS
import XDR

extension Problem.Kind {
  static let filerLockFailed = Problem.Kind(
    "filer_lock_failed", summary: "the MDS cannot take or release a lock at an NFSv3 filer",
    remedy: "check rpc.statd on the MDS's host and on the filer, and see the detail")
}

/// Takes locks at an NFSv3 filer with NLM, and keeps them across restarts of either side.
///
/// NLM never reports that a lock is gone, and a filer can drop its locks without a notification. So
/// every hint of a restart begins a new *epoch*, in which each owner asks the filer about its locks
/// before they are used again. A lock is reclaimed only in a grace period that the filer has shown.
final class NFSv3LockManager: Sendable {
  /// One owner on one file.
  final class Owner: Sendable {
    struct State {
      var record: NFSv3LockRecord
      /// The epoch in which the filer has last confirmed the locks.
      var epoch: Int
      /// Whether the record comes from the previous run and has not been confirmed yet.
      var isOld = false
      var isInherited = false
      var isLost = false
      /// Whether a recovery was interrupted, so that a lock at the filer may be a new one.
      var wasDropped = false
      /// Whether the filer may have locks that are not in the record.
      var isUncertain = false
      var isStored = false
      /// Whether everything must be unlocked before the owner is used again.
      var needsRelease = false
    }

    /// Held for a series of calls, so that the filer and the record see changes in the same order.
    let turn = DispatchSemaphore(value: 1)
    let state: Mutex<State>

    init(_ state: State) { self.state = Mutex(state) }

    var now: State { state.withLock { $0 } }
  }

  private struct Entry {
    let owner: Owner
    /// The number of `NFSv3Locks` for the owner.
    var users = 0
    /// Whether the owner is kept for a client that may reclaim its locks.
    var isReserved = false
  }

  private struct State {
    var entries: [NFSv3LockRecord.Key: Entry] = [:]
    var epoch = 1
    /// The latest epoch in which a restart was certain.
    var restartEpoch = 0
    /// The filer's NSM state number, and the epoch in which it was last asked for.
    var filerState: UInt32?
    var filerStateEpoch = 0
    /// The last reply to SM_STAT. Linux repeats it after `sm-notify -f` has sent a newer number.
    var statedNumber: UInt32?
    /// Set with the first shared lock.
    var showsSharedLocks: Bool?
    /// The owners that the background queue has to attend to.
    var due: Set<NFSv3LockRecord.Key> = []
    /// The owners whose locks are being released in the background.
    var leaving: Set<NFSv3LockRecord.Key> = []
    var isWorking = false
    var hasEnded = false
  }

  /// The outcome of a call, from `nlm4_stats`.
  private enum Reply {
    case granted
    /// Only TEST names the holder.
    case denied(svid: UInt32, LockedRange?)
    case grace
    case failed(Nfsstat4)
  }

  /// The attempt must be repeated, because the filer has not replied or is in its grace period.
  private struct Retry: Error {}

  /// The owners with locks or with an `NFSv3Locks`. Further ones are refused.
  private static let ownerLimit = 1 << 18
  /// The kernel's client counts its process IDs up from 0, and others use real ones, up to 2^22.
  private static let strangerSvid: UInt32 = 1 << 30

  private let nfs: NFSv3Link
  private let link: NFSv3Link
  private let monitor: NFSv3Monitor
  private let journal: NFSv3LockJournal?
  private let client: UInt64
  private let state = Mutex(State())
  private let queue = DispatchQueue(label: "filer-locks")

  init(beside nfs: NFSv3Link) throws(StorageError) {
    let (options, environment) = (nfs.options, nfs.environment)
    self.nfs = nfs
    link = NFSv3Link(.nlm, at: .sameAs(nfs), options, environment) {
      try NFSv3Host(filer: $0, options, environment).port(of: .nlm)
    }
    monitor = NFSv3Monitor(options, environment)
    journal = options.store.map { NFSv3LockJournal($0, suffix: options.documentSuffix) }
    client = stableHash(options.clientName)
    do {
      for record in try journal?.load() ?? [] {
        let old = Owner.State(
          record: record, epoch: 0, isOld: true, isUncertain: true, isStored: true)
        state.withLock { $0.entries[record.key] = Entry(owner: Owner(old), isReserved: true) }
      }
    } catch {
      throw StorageError("cannot read the locks that are held at \(options.address): \(error)")
    }
    for link in [nfs, link] { link.whenDisconnected { [weak self] in self?.suspect() } }
    suspect()
  }

  func shutDown(keepsLocks: Bool) {
    let owners = state.withLock { state -> [Owner]? in
      defer { state.hasEnded = true }
      return state.hasEnded ? nil : state.entries.values.map(\.owner)
    }
    guard let owners else { return }
    var remains = keepsLocks
    let deadline = NFSv3Link.deadline(in: link.environment.setupLimit)
    for owner in owners where !keepsLocks {
      do {
        try withTurn(of: owner, until: deadline) { try release(owner, deadline) }
      } catch {
        remains = true
        report("a lock stays at the filer until the export is served again")
      }
    }
    link.close()
    do { try journal?.compact() } catch { report("\(error)") }
    monitor.shutDown(keepsLocks: remains)
  }

  // MARK: Owners

  func locks(of id: UInt64, through open: any FilerOpen) throws(Nfsstat4) -> NFSv3Locks {
    guard journal != nil else { throw .NFS4ERR_NOTSUPP }
    askForFilerState()
    var record = stranger(on: open.file, as: open.user)
    record.key.id = id
    record.svid += 1 + UInt32(mix64(client ^ id) % UInt64(Self.strangerSvid - 1))
    let owner = state.withLock { state -> Owner? in
      if state.entries[record.key] == nil, state.entries.count < Self.ownerLimit {
        state.entries[record.key] = Entry(owner: Owner(.init(record: record, epoch: 0)))
      }
      state.entries[record.key]?.users += 1
      state.entries[record.key]?.isReserved = false
      return state.entries[record.key]?.owner
    }
    guard let owner else {
      report("the limit of \(Self.ownerLimit) lock-owners for one export is reached")
      throw .NFS4ERR_NOSPC
    }
    let locks = NFSv3Locks(of: owner, through: open, self)
    try perform(for: owner, .forever) { _ in }
    return locks
  }

  /// Returns an owner that has no locks.
  func stranger(on file: NfsFh4, as user: AuthsysParms) -> NFSv3LockRecord {
    NFSv3LockRecord(
      key: .init(id: 0, file: file), user: user, svid: Self.strangerSvid, caller: caller)
  }

  private var caller: String { nfs.latest?.localAddress?.ipAddress ?? "" }
  private var filer: String { nfs.latest?.remoteAddress?.ipAddress ?? "" }

  /// Releases an owner's locks in the background if it has no other user.
  func leave(_ owner: Owner) {
    let key = owner.now.record.key
    schedule { state in
      state.entries[key]?.users -= 1
      guard state.entries[key]?.users == 0 else { return }
      owner.state.withLock { $0.needsRelease = true }
      state.due.insert(key)
      state.leaving.insert(key)
    }
  }

  /// Waits until the filer has released a file's locks that the MDS's clients no longer hold.
  private func finishReleases(on file: NfsFh4, _ effort: NFSv3Link.Effort) throws(Nfsstat4) {
    let owners = state.withLock { state in
      state.leaving.filter { $0.file == file }.compactMap { state.entries[$0]?.owner }
    }
    for owner in owners { try perform(for: owner, effort) { _ in } }
  }

  /// The locks of the previous run that no owner has taken over.
  var inherited: [NFSv3LockRecord] {
    state.withLock { $0.entries.values.filter(\.isReserved).map(\.owner) }.map(\.now.record)
      .filter { !$0.locks.isEmpty }
  }

  func releaseInherited() -> [NfsFh4] {
    let files = inherited.map(\.key.file)
    schedule { state in
      for (key, entry) in state.entries where entry.isReserved {
        state.entries[key]?.isReserved = false
        entry.owner.state.withLock { $0.needsRelease = true }
        state.due.insert(key)
      }
    }
    return files
  }

  // MARK: Locking

  func change(_ lock: LockedRange, isUnlock: Bool, for owner: Owner, as user: AuthsysParms)
    throws(Nfsstat4) -> RangeConflict?
  {
    if !isUnlock { try finishReleases(on: owner.now.record.key.file, .forever) }
    return try perform(for: owner, .forever) { deadline in
      let old = owner.now
      if isUnlock, old.record.locks.isEmpty, !old.isUncertain { return nil }
      guard !old.isLost else { throw Nfsstat4.NFS4ERR_IO }
      var record = old.record
      record.locks.apply(lock, isUnlock: isUnlock)
      if !isUnlock {
        record.user = user
        record.hostState = try watch()
        record.filerState = state.withLock { $0.statedNumber } ?? 0
        if !old.isStored {
          record.caller = caller
          var empty = record
          empty.locks = []
          try journal?.save(empty, durably: true)
          owner.state.withLock {
            $0.record = empty
            $0.isStored = true
          }
        }
      }
      let request =
        isUnlock ? record.unlock(lock, client: client) : record.lock(lock, client: client)
      // If the reply is lost, the next attempt must not miss the range that was unlocked.
      owner.state.withLock {
        $0.isUncertain = true
        if isUnlock { $0.record = record }
      }
      let reply = try call(request, deadline)
      switch reply {
      case .granted:
        if !isUnlock, !lock.isExclusive { record.showsSharedLocks = shows(lock, of: record) }
        owner.state.withLock {
          $0.record = record
          $0.isUncertain = old.isUncertain
        }
        do { try journal?.save(record, change: (lock, isUnlock)) } catch { report("\(error)") }
        return nil
      case .grace: throw Retry()
      case .failed(let status): throw status
      case .denied:
        guard !isUnlock else { throw Nfsstat4.NFS4ERR_IO }
        owner.state.withLock { $0.isUncertain = old.isUncertain }
        // The reply does not describe the other lock, and NFSv4 allows this approximation.
        return RangeConflict(range: lock.range, isExclusive: true, processID: nil)
      }
    }
  }

  /// Whether TEST reports a shared lock that was just granted. The filer is asked only once.
  private func shows(_ lock: LockedRange, of record: NFSv3LockRecord) -> Bool {
    if let known = state.withLock({ $0.showsSharedLocks }) { return known }
    let probe = LockedRange(bytes: lock.bytes, isExclusive: true)
    let request = stranger(on: record.key.file, as: record.user).test(probe, client: client)
    let isShown =
      if case .denied = try? call(request, link.reading.deadline) { true } else { false }
    state.withLock { $0.showsSharedLocks = isShown }
    return isShown
  }

  func conflict(with lock: LockedRange, for record: NFSv3LockRecord) throws(Nfsstat4)
    -> RangeConflict?
  {
    try finishReleases(on: record.key.file, link.reading)
    return try repeating(link.reading) { deadline in
      switch try call(record.test(lock, client: client), deadline) {
      case .granted: return nil
      case .grace: throw Retry()
      case .failed(let status): throw status
      case .denied(_, let other):
        let other = other ?? lock
        return RangeConflict(range: other.range, isExclusive: other.isExclusive, processID: nil)
      }
    }
  }

  /// Waits until the locks are confirmed in the current epoch, and fails if they are lost.
  func confirm(_ owner: Owner, _ effort: NFSv3Link.Effort) throws(Nfsstat4) {
    let now = owner.now
    if !now.record.locks.isEmpty, now.epoch != state.withLock({ $0.epoch }) {
      try perform(for: owner, effort) { _ in }
    }
    if owner.now.isLost { throw .NFS4ERR_IO }
  }

  private func watch() throws -> UInt32 {
    // A later change of the filer's state number shows only if the present one is known.
    if state.withLock({ $0.filerStateEpoch == 0 }) { askForFilerState() }
    do {
      return try monitor.watch(filer, as: caller) { [weak self] in
        self?.note(filerState: $0, isNotification: true)
      }
    } catch {
      report("this host's rpcbind or rpc.statd has failed: \(error)")
      throw Nfsstat4.NFS4ERR_IO
    }
  }

  // MARK: Calls

  /// Makes one attempt. A retransmission could cross a restart, which must be examined first.
  private func call(_ request: NFSv3Request, _ deadline: DispatchTime) throws -> Reply {
    do {
      return try link.call(request, .once(deadline)) { reply in
        _ = try reply.opaque3(limit: 1024)
        switch try reply.uint32() {
        case 0: return .granted
        case 1 where request.procedure == 1:
          let (isExclusive, svid) = try (reply.bool(), reply.uint32())
          _ = try reply.opaque3(limit: 1024)
          return .denied(svid: svid, try LockedRange(isExclusive: isExclusive, from: &reply))
        case 1, 5: return .denied(svid: 0, nil)
        case 2:
          report("the filer has no lock left, or its statd cannot monitor the MDS")
          return .failed(.NFS4ERR_IO)
        case 4: return .grace
        case 6: return .failed(.NFS4ERR_ROFS)
        case 7: return .failed(.NFS4ERR_STALE)
        case 8: return .failed(.NFS4ERR_BAD_RANGE)
        // Linux replies with NLM4_FAILED if the user may not open the file.
        case 9: return .failed(.NFS4ERR_ACCESS)
        case let other: throw XDRError.badEnumeration(type: "nlm4_stats", value: other)
        }
      }
    } catch NFSv3Link.Failure.unreachable, NFSv3Link.Failure.refused(.progUnavail) {
      // Only the link for NFS follows the filer to another address, and only if it has calls.
      _ = nfs.send([NFSv3Request(.nfs, 0)], .once(deadline))
      throw Retry()
    } catch {
      return .failed(link.status(for: error, of: request))
    }
  }

  private func repeating<Value>(_ effort: NFSv3Link.Effort, _ body: (DispatchTime) throws -> Value)
    throws(Nfsstat4) -> Value
  {
    for round in 0... {
      do {
        return try body(effort.deadline)
      } catch is Retry {
        guard link.pause(round, until: effort.deadline) else { break }
      } catch let status as Nfsstat4 {
        throw status
      } catch {
        report("\(error)")
        throw .NFS4ERR_IO
      }
    }
    throw .NFS4ERR_DELAY
  }

  private func withTurn<Value>(
    of owner: Owner, until deadline: DispatchTime, _ body: () throws -> Value
  ) throws -> Value {
    guard owner.turn.wait(timeout: deadline) == .success else { throw Retry() }
    defer { owner.turn.signal() }
    return try body()
  }

  /// Runs `body` in the owner's turn, after any release or examination that is due.
  private func perform<Value>(
    for owner: Owner, _ effort: NFSv3Link.Effort, _ body: (DispatchTime) throws -> Value
  ) throws(Nfsstat4) -> Value {
    try repeating(effort) { deadline in
      try withTurn(of: owner, until: deadline) {
        try settle(owner, deadline)
        return try body(deadline)
      }
    }
  }

  private func report(_ detail: String) {
    link.options.problems.report(
      Problem(.filerLockFailed, subject: "\(link.options.address)", detail: detail))
  }

  // MARK: Restarts

  /// Begins a new epoch. It does not block.
  /// - Parameter hasNewVerifier: counts as a restart only if the filer shows no state number,
  ///   because Linux also changes its write verifier after any failed write.
  func suspect(hasRestarted: Bool = false, hasNewVerifier: Bool = false) {
    schedule { state in
      state.epoch += 1
      if hasRestarted || hasNewVerifier && state.filerState == nil {
        state.restartEpoch = state.epoch
      }
      state.due.formUnion(state.entries.keys)
    }
  }

  private func note(filerState number: UInt32, isNotification: Bool) {
    let previous = state.withLock { exchange(&$0.filerState, with: number) }
    let isNew = previous.map { $0 != number } ?? isNotification
    if isNew || isNotification { suspect(hasRestarted: isNew) }
  }

  /// Calls SM_STAT, which not every filer has, once in an epoch.
  private func askForFilerState() {
    let epoch = state.withLock { $0.epoch == $0.filerStateEpoch ? nil : $0.epoch }
    guard let epoch else { return }
    let request = NFSv3Request(.nsm, 1) { $0.opaque(caller.utf8) }
    let host = NFSv3Host(filer: filer, link.options, link.environment)
    if case (0, let number)? = try? host.call(request, { try $0.uint32s() }),
      state.withLock({ exchange(&$0.statedNumber, with: number) }) != number
    {
      note(filerState: number, isNotification: false)
    }
    state.withLock { $0.filerStateEpoch = epoch }
  }

  private func schedule(_ update: (inout State) -> Void) {
    let starts = state.withLock { state in
      update(&state)
      guard !state.isWorking, !state.due.isEmpty, !state.hasEnded else { return false }
      state.isWorking = true
      return true
    }
    if starts { queue.async { self.work() } }
  }

  private func work() {
    for round in 0... {
      let due = state.withLock { state in
        defer { state.due = [] }
        let due = state.due.compactMap { key in state.entries[key].map { (key, $0.owner) } }
        state.isWorking = !due.isEmpty
        return due
      }
      if due.isEmpty { return }
      for (key, owner) in due {
        do {
          let deadline = link.reading.deadline
          try withTurn(of: owner, until: deadline) {
            try settle(owner, deadline)
            forgetIfUnused(key, owner)
          }
        } catch {
          state.withLock { _ = $0.due.insert(key) }
        }
      }
      // A filer that closes every connection must not keep this loop busy.
      guard state.withLock({ $0.due.isEmpty }) || link.pause(round, until: .distantFuture) else {
        return
      }
    }
  }

  private func forgetIfUnused(_ key: NFSv3LockRecord.Key, _ owner: Owner) {
    state.withLock { state in
      guard let entry = state.entries[key], entry.users == 0, !owner.now.isStored else { return }
      state.entries[key] = nil
    }
  }

  /// Brings an owner up to date. The caller has its turn.
  private func settle(_ owner: Owner, _ deadline: DispatchTime) throws {
    let (epoch, hasEnded, number) = state.withLock { ($0.epoch, $0.hasEnded, $0.statedNumber) }
    guard !hasEnded else { throw Nfsstat4.NFS4ERR_DELAY }
    if owner.now.needsRelease { try release(owner, deadline) }
    let old = owner.now
    guard old.epoch != epoch else { return }
    if old.isOld {
      // After a reboot, this host's statd makes the filer drop the locks, perhaps only later.
      let isKept =
        try old.record.caller == caller && old.record.hostState == (try? watch())
        && hasOutlasted(old.record, deadline)
      if !isKept { try release(owner, deadline) }
      owner.state.withLock {
        $0.isOld = false
        $0.isInherited = isKept
      }
    } else if !old.record.locks.isEmpty, try !recover(owner, deadline) {
      owner.state.withLock {
        $0.isLost = true
        $0.isInherited = false
        $0.isUncertain = true
        $0.record.locks = []
      }
      link.options.reportLostLock(
        on: old.record.key.file, because: "the filer has restarted, and it could not be reclaimed")
      do { try journal?.save(owner.now.record, durably: true) } catch { report("\(error)") }
      // If this fails, releasing the owner repeats it.
      _ = try? call(old.record.unlock(.wholeFile, client: client), deadline)
    } else if !old.record.locks.isEmpty, let number, number != old.record.filerState {
      // The next run would otherwise conclude that the filer has dropped the locks.
      owner.state.withLock { $0.record.filerState = number }
      do { try journal?.save(owner.now.record) } catch { report("\(error)") }
    }
    owner.state.withLock {
      $0.epoch = epoch
      $0.wasDropped = false
    }
  }

  /// Whether the filer has kept an owner's locks since the previous run.
  private func hasOutlasted(_ record: NFSv3LockRecord, _ deadline: DispatchTime) throws -> Bool {
    let finding = try examine(record, deadline)
    // A statd that has replied to the previous run may only be slow.
    for _ in 0..<4 where finding == .unknown && record.filerState != 0 {
      state.withLock { if $0.statedNumber == nil { $0.filerStateEpoch = 0 } }
      askForFilerState()
    }
    guard finding == .unknown, state.withLock({ $0.statedNumber }) == record.filerState else {
      return finding == .held
    }
    // The filer cannot show the lock, but nothing points to a restart.
    let reply = try call(record.lock(record.locks[0], client: client), deadline)
    return if case .granted = reply { true } else { false }
  }

  private enum Finding { case held, dropped, grace, unknown }

  /// Asks the filer whether it still has one of an owner's locks. It drops all of them together.
  private func examine(_ record: NFSv3LockRecord, _ deadline: DispatchTime) throws -> Finding {
    guard let held = record.locks.first(where: \.isExclusive) ?? record.locks.first else {
      return .dropped
    }
    let probe = LockedRange(bytes: held.bytes, isExclusive: true)
    let stranger = stranger(on: record.key.file, as: record.user)
    switch try call(stranger.test(probe, client: client), deadline) {
    case .granted: return held.isExclusive || record.showsSharedLocks ? .dropped : .unknown
    case .grace: return .grace
    case .failed: return .unknown
    case .denied(let svid, _):
      if svid == record.svid { return .held }
      // Another of the previous run's owners shares the lock, so the filer has kept those.
      let entries = state.withLock { $0.restartEpoch == 0 ? $0.entries : [:] }
      let isShared = entries.values.lazy.map(\.owner.now).contains {
        $0.record.svid == svid && ($0.isOld || $0.isInherited)
      }
      if isShared, !held.isExclusive { return .held }
    }
    // A filer need not name the holder. A lock that conflicts with all other owners' is ours.
    switch try call(record.test(probe, client: client), deadline) {
    case .granted: return .held
    case .grace: return .grace
    case .failed: return .unknown
    case .denied(_, let other):
      return held.isExclusive || other?.isExclusive == true ? .dropped : .unknown
    }
  }

  /// Confirms or reclaims an owner's locks.
  /// - Returns: false if they are lost.
  private func recover(_ owner: Owner, _ deadline: DispatchTime) throws -> Bool {
    let old = owner.now
    var record = old.record
    record.hostState = (try? watch()) ?? record.hostState
    let finding = old.wasDropped ? .dropped : try examine(record, deadline)
    if finding == .held { return true }
    // A new number that showed only after the grace period would look like another restart.
    askForFilerState()
    let isDropped = state.withLock { state in
      if finding != .unknown { state.restartEpoch = state.epoch }
      return state.restartEpoch > old.epoch
    }
    owner.state.withLock { $0.wasDropped = isDropped }
    if finding != .grace {
      // Some filers grant a reclaim at any time, but all refuse an ordinary lock in a grace period.
      switch try call(record.lock(record.locks[0], client: client), deadline) {
      case .grace: owner.state.withLock { $0.wasDropped = true }
      // Another reader's lock can hide ours. It counts as held if nothing points to a restart.
      case .granted: return !isDropped
      case .denied, .failed: return false
      }
    }
    return try record.locks.allSatisfy {
      let reply = try call(record.lock($0, isReclaim: true, client: client), deadline)
      return if case .granted = reply { true } else { false }
    }
  }

  /// Unlocks everything, and makes the owner a new one. The caller has its turn.
  private func release(_ owner: Owner, _ deadline: DispatchTime) throws {
    let old = owner.now
    if old.isUncertain || !old.record.locks.isEmpty {
      switch try call(old.record.unlock(.wholeFile, client: client), deadline) {
      // Nothing of the previous run has been reclaimed, so the filer has nothing to unlock.
      case .grace where old.isOld: break
      case .grace: throw Retry()
      case .granted, .failed(.NFS4ERR_STALE): break
      case .denied, .failed: report("the filer has refused to release a lock")
      }
    }
    if old.record.caller != caller, let lock = old.record.locks.first {
      let probe = LockedRange(bytes: lock.bytes, isExclusive: true)
      let request = stranger(on: old.record.key.file, as: old.record.user).test(
        probe, client: client)
      if case .denied(old.record.svid, _) = try call(request, deadline) {
        report(
          "the filer keeps locks of \(old.record.caller); reboot that host or clear them there")
      }
    }
    var record = old.record
    record.locks = []
    // If this fails, the next run finds out from the filer that the ranges are gone.
    if !old.record.locks.isEmpty { try? journal?.save(record) }
    journal?.remove(record.key)
    state.withLock { _ = $0.leaving.remove(record.key) }
    owner.state.withLock { $0 = Owner.State(record: record, epoch: 0) }
  }
}

/// One owner's locks on one file at an NFSv3 filer.
final class NFSv3Locks: FilerLocks {
  private let owner: NFSv3LockManager.Owner
  private let manager: NFSv3LockManager
  let file: NfsFh4
  let access: FileAccess
  let user: AuthsysParms

  init(of owner: NFSv3LockManager.Owner, through open: any FilerOpen, _ manager: NFSv3LockManager) {
    self.owner = owner
    self.manager = manager
    file = open.file
    access = open.access
    user = open.user
  }

  deinit { manager.leave(owner) }

  var descriptionID: ObjectIdentifier { ObjectIdentifier(owner) }
  var isLost: Bool { owner.now.isLost }
  var isInherited: Bool { owner.now.isInherited }
  var ranges: [LockedRange] { owner.now.record.locks }

  func confirm(_ effort: NFSv3Link.Effort) throws(Nfsstat4) { try manager.confirm(owner, effort) }

  func lock(_ range: LockRange, isExclusive: Bool) throws(Nfsstat4) -> RangeConflict? {
    let lock = try LockedRange(range, isExclusive: isExclusive)
    return try manager.change(lock, isUnlock: false, for: owner, as: user)
  }

  func unlock(_ range: LockRange) throws(Nfsstat4) {
    let lock = try LockedRange(range, isExclusive: false)
    _ = try manager.change(lock, isUnlock: true, for: owner, as: user)
  }

  func conflict(with range: LockRange, isExclusive: Bool) throws(Nfsstat4) -> RangeConflict? {
    var record = owner.now.record
    record.user = user
    return try manager.conflict(with: LockedRange(range, isExclusive: isExclusive), for: record)
  }
}
