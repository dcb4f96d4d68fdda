import NFSv4
import ONCRPC
import Synchronization
import VFS
import XDR

/// One lock-owner's locks on one file.
final class NFSv4Lock: NFSv4State {
  private struct State {
    var held: NFSv4Stateid?
    /// They are sorted and do not overlap.
    var ranges: [LockedRange] = []
    var isLost = false
    var isInherited = false
    /// Keeps the file open until the locks have been released.
    var open: NFSv4Open?
  }

  let id: UInt64
  let open: NFSv4OpenState
  let locks: NFSv4LockTable
  private let isResumed: Bool
  private let state: Mutex<State>
  /// It is locked during LOCK and LOCKU.
  private let turn = Mutex(())

  init(
    _ id: UInt64, under open: NFSv4Open, in locks: NFSv4LockTable,
    resuming record: NFSv4StoredClient.Record? = nil
  ) {
    self.id = id
    self.open = open.state
    self.locks = locks
    isResumed = record != nil
    let ranges = record?.ranges ?? []
    let held = record?.lock.map { NFSv4Stateid(value: $0.latest, epoch: 0) }
    state = Mutex(State(held: held, ranges: ranges, isInherited: !ranges.isEmpty, open: open))
  }

  var file: NfsFh4 { open.file }
  var table: NFSv4StateTable { open.table }
  var isLost: Bool { state.withLock { $0.isLost } }
  var isInherited: Bool { state.withLock { $0.isInherited && !$0.isLost } }
  var ranges: [LockedRange] { state.withLock { $0.ranges } }
  /// The open under which the locks are held; nil once they have been released.
  var ownOpen: NFSv4Open? { state.withLock { $0.open } }

  var record: NFSv4StoredClient.Record? {
    let state = state.withLock { $0 }
    return open.held.map {
      .init(
        id: id, file: file, access: open.access, user: open.user, openOwner: open.owner,
        open: $0.value, lock: state.held?.value, ranges: state.isLost ? [] : state.ranges)
    }
  }

  func stateid(in view: NFSv4Session.View) throws(Nfsstat4) -> Stateid4 {
    let (held, isLost) = state.withLock { ($0.ranges.isEmpty ? nil : $0.held, $0.isLost) }
    guard !isLost else { throw .NFS4ERR_IO }
    guard let held else { return try open.stateid(in: view) }
    return try held.stateid(in: view).latest
  }

  func repair() throws(Nfsstat4) {
    if !isLost, let held = state.withLock({ $0.held }) {
      if try table.confirm(held) { return }
      drop(held, because: "the filer has revoked a lock")
    }
    guard !isLost else { throw .NFS4ERR_IO }
    try open.repair()
  }

  /// Forgets a stateid unless it has been replaced. Any ranges are lost with it.
  private func drop(_ held: NFSv4Stateid, because reason: String) {
    let isNewlyLost = state.withLock { state in
      guard state.held?.epoch == held.epoch, state.held?.value.other == held.value.other,
        !state.isLost
      else { return false }
      state.isLost = !state.ranges.isEmpty
      if !state.isLost { state.held = nil }
      return state.isLost
    }
    guard isNewlyLost else { return }
    table.session.options.reportLostLock(on: file, because: reason)
    locks.remove(self) { _ in true }
  }

  private func lockJob(
    _ range: LockedRange, after held: NFSv4Stateid?, reclaims: Bool, in view: NFSv4Session.View
  ) throws(Nfsstat4) -> NFSv4Job {
    let owner = StateOwner4(clientid: view.clientid, owner: NFSv4LockTable.owner(id))
    let locker: Locker4 =
      if let held {
        .lockOwner(.init(lockStateid: try held.stateid(in: view).latest, lockSeqid: 0))
      } else {
        .openOwner(
          .init(
            openSeqid: 0, openStateid: try open.stateid(in: view), lockSeqid: 0, lockOwner: owner))
      }
    let arguments = LOCK4args(
      locktype: range.type, reclaim: reclaims, offset: range.range.offset,
      length: range.range.count,
      locker: locker)
    return NFSv4Job([.put(file), .init(LOCK.self, arguments)], as: open.user)
  }

  private func unlockJob(_ range: LockedRange, of held: NFSv4Stateid, in view: NFSv4Session.View)
    throws(Nfsstat4) -> NFSv4Job
  {
    let arguments = LOCKU4args(
      locktype: .WRITE_LT, seqid: 0, lockStateid: try held.stateid(in: view).latest,
      offset: range.range.offset, length: range.range.count)
    return NFSv4Job([.put(file), .init(LOCKU.self, arguments)], as: open.user)
  }

  /// Locks or unlocks a range, and stores the result.
  func set(_ range: LockedRange, isLocked: Bool) throws(Nfsstat4) -> RangeConflict? {
    try turn.withLock { _ throws(Nfsstat4) in
      let (isFirst, old) = state.withLock { state in
        let near = state.ranges[state.ranges.indices(touching: range.bytes)]
        return (state.ranges.isEmpty, near.filter { $0.bytes.overlaps(range.bytes) })
      }
      do throws(Nfsstat4) {
        if let conflict = try send(range, isLocked: isLocked) { return conflict }
      } catch {
        // Linux 6.1 checks the file's present mode at each LOCK (nfsd4_lock), even if the owner
        // has the range already, as it does when a client reclaims it from the MDS.
        let isHeld = old.contains {
          $0.isExclusive == range.isExclusive && range.bytes.clamped(to: $0.bytes) == range.bytes
        }
        guard error == .NFS4ERR_ACCESS, isLocked, isHeld else { throw error }
        return nil
      }
      guard isLocked || !old.isEmpty, let held = state.withLock({ $0.held }) else { return nil }
      do throws(Nfsstat4) {
        // A client reclaims all its ranges, so one is enough to prove that the filer has kept them.
        try locks.store(.range(range, isLocked: isLocked, held.value), of: self, durably: isFirst)
      } catch {
        // Others may already have what an unlock or a downgrade has freed.
        let frees = !range.isExclusive && old.contains(where: \.isExclusive)
        guard isLocked, !frees else { return nil }
        if old.isEmpty { _ = try? send(range, isLocked: false) }
        throw error
      }
      return nil
    }
  }

  private func send(_ range: LockedRange, isLocked: Bool) throws(Nfsstat4) -> RangeConflict? {
    while true {
      let reply = try table.call(.state, using: [self]) { view throws(Nfsstat4) in
        let (held, isLost) = state.withLock { ($0.held, $0.isLost) }
        guard !isLost else { throw .NFS4ERR_IO }
        if isLocked { return try lockJob(range, after: held, reclaims: false, in: view) }
        guard let held else { throw .NFS4_OK }
        return try unlockJob(range, of: held, in: view)
      }
      if reply.status == .NFS4_OK, reply.values.isEmpty { return nil }
      if let conflict = try table.session.conflict(in: reply) { return conflict }
      let stateid = try reply.result(LOCK.self, at: 1).lockStateid
      let isRecorded = state.withLock { state in
        // A reclaim that has begun does not know this change, so it must be made again.
        guard table.session.view.epoch == reply.epoch, !state.isLost else { return false }
        state.held = NFSv4Stateid(value: stateid, epoch: reply.epoch)
        state.ranges.apply(range, isUnlock: !isLocked)
        return true
      }
      if isRecorded { return nil }
    }
  }

  /// Takes the locks again in the filer's grace period, after their open has been reclaimed.
  /// - Throws: NFS4ERR_DELAY if it was interrupted.
  func reclaim() throws(Nfsstat4) {
    let (old, ranges) = state.withLock { ($0.held, $0.ranges) }
    guard let old, old.epoch != table.session.view.epoch else { return }
    var new: NFSv4Stateid?
    for range in ranges {
      let reply = table.session.call(.recovery) { view throws(Nfsstat4) in
        try lockJob(range, after: new, reclaims: true, in: view)
      }
      if reply.status == .NFS4ERR_DELAY { throw reply.status }
      guard let stateid = try? reply.result(LOCK.self, at: 1).lockStateid else {
        // The ranges that have been reclaimed must be released.
        state.withLock { $0.held = new ?? old }
        let reason = reply.rejectsStateid ? "its open is lost" : "\(reply.status)"
        return drop(new ?? old, because: "a lock could not be reclaimed: \(reason)")
      }
      new = NFSv4Stateid(value: stateid, epoch: reply.epoch)
    }
    state.withLock { $0.held = new }
  }

  /// Unlocks everything and gives up the open. Closing that frees the locks' stateid.
  func release() {
    var (held, isLocked) = state.withLock { ($0.held, !$0.ranges.isEmpty) }
    if held == nil, isResumed {
      // The previous run may have ended before it stored its first lock. Another one reveals the
      // stateid.
      let range = LockedRange(
        first: 1 << 62, last: 1 << 62, isExclusive: !open.access.contains(.read))
      let reply = table.session.call(.state) { view throws(Nfsstat4) in
        try lockJob(range, after: nil, reclaims: false, in: view)
      }
      held = (try? reply.result(LOCK.self, at: 1)).map {
        NFSv4Stateid(value: $0.lockStateid, epoch: reply.epoch)
      }
    }
    if let held, isLocked || isResumed {
      _ = table.session.call(.state) { view throws(Nfsstat4) in
        try unlockJob(.wholeFile, of: state.withLock { $0.held } ?? held, in: view)
      }
    }
    if let held, table !== locks.table {
      // This open is shared and may stay, and the owner's next first lock must find no stateid.
      _ = table.session.call(.state) { view throws(Nfsstat4) in
        let free = FREE_STATEID4args(stateid: try held.stateid(in: view).latest)
        return NFSv4Job([.init(FREE_STATEID.self, free)], as: open.user)
      }
    }
    _ = state.withLock { $0.open.take() }
  }
}

extension LockedRange {
  fileprivate var type: NfsLockType4 { isExclusive ? .WRITE_LT : .READ_LT }
}

/// A holder of an owner's locks.
final class NFSv4Locks: FilerLocks {
  let state: NFSv4Lock
  let open: NFSv4Open

  init(_ state: NFSv4Lock, through open: NFSv4Open) {
    self.state = state
    self.open = open
  }

  deinit {
    state.locks.remove(state) { holderCount in
      holderCount -= 1
      return holderCount == 0
    }
  }

  var file: NfsFh4 { open.file }
  var access: FileAccess { open.access }
  var user: AuthsysParms { open.user }
  var isLost: Bool { state.isLost }
  var isInherited: Bool { state.isInherited }
  var ranges: [LockedRange] { state.ranges }
  var descriptionID: ObjectIdentifier { ObjectIdentifier(state) }

  func lock(_ range: LockRange, isExclusive: Bool) throws(Nfsstat4) -> RangeConflict? {
    guard !isLost else { throw .NFS4ERR_IO }
    try state.locks.settle()
    return try state.set(.init(range, isExclusive: isExclusive), isLocked: true)
  }

  func unlock(_ range: LockRange) throws(Nfsstat4) {
    do { _ = try state.set(.init(range, isExclusive: false), isLocked: false) } catch {
      if !isLost { throw error }
    }
  }

  func conflict(with range: LockRange, isExclusive: Bool) throws(Nfsstat4) -> RangeConflict? {
    try state.locks.settle()
    return try state.table.session.conflict(
      with: .init(range, isExclusive: isExclusive), on: file,
      owner: NFSv4LockTable.owner(state.id), as: user)
  }
}

extension NFSv4Session {
  /// Returns a lock of another owner that conflicts with a range.
  func conflict(with range: LockedRange, on file: NfsFh4, owner: [UInt8], as user: AuthsysParms)
    throws(Nfsstat4) -> RangeConflict?
  {
    let reply = call(.query) { view in
      let arguments = LOCKT4args(
        locktype: range.type, offset: range.range.offset, length: range.range.count,
        owner: StateOwner4(clientid: view.clientid, owner: owner))
      return NFSv4Job([.put(file), .init(LOCKT.self, arguments)], as: user)
    }
    if let conflict = try conflict(in: reply) { return conflict }
    try reply.result(LOCKT.self, at: 1)
    return nil
  }

  fileprivate func conflict(in reply: NFSv4Reply) throws(Nfsstat4) -> RangeConflict? {
    guard reply.status == .NFS4ERR_DENIED else { return nil }
    guard let denied = try? LOCK4denied(xdr: reply.refusal) else { throw invalid("LOCK4denied") }
    // Linux 6.1 and 7.2 report a lock without an end as one that ends at 2^63.
    let isBounded = denied.length > 0 && denied.length < (1 << 63) - min(denied.offset, 1 << 63)
    return RangeConflict(
      range: LockRange(offset: denied.offset, count: isBounded ? denied.length : .max),
      isExclusive: [.WRITE_LT, .WRITEW_LT].contains(denied.locktype), processID: nil)
  }
}
