import Exports
import NFSv4
import ONCRPC
import Support
import Synchronization
import Telemetry
import VFS

/// The locks of one export, and the client IDs that the next run of the MDS resumes.
///
/// Locks have a client ID of their own, which has no other state than that in its document. Opens
/// are not stored, so each run has a new client ID for them. Its successor keeps that alive until
/// the clients have reclaimed their opens, which preserves the files that have been removed. It
/// also holds the locks on files whose modes allow no further open, and then lasts as long as they.
final class NFSv4LockTable: Sendable {
  private struct Key: Hashable {
    var id: UInt64
    var file: NfsFh4
  }

  /// Keeps the client IDs of earlier runs, and so their opens.
  final class Pin: Sendable {
    private let locks: NFSv4LockTable

    init(_ locks: NFSv4LockTable) {
      self.locks = locks
      locks.pinCount.add(1, ordering: .sequentiallyConsistent)
    }

    deinit {
      let count = locks.pinCount.subtract(1, ordering: .sequentiallyConsistent).newValue
      if count == 0 { locks.retireUnused() }
    }
  }

  /// The maximum number of pairs of an owner and a file. Further ones are refused.
  static let limit = NFSv4StateTable.openLimit

  private typealias Client = (table: NFSv4StateTable, stored: NFSv4StoredClient)

  /// The opens of the locks' client ID.
  let table: NFSv4StateTable
  private let main: NFSv4StateTable
  private let clients: Mutex<[Client]>
  /// A lock without holders is one of the previous run.
  private let locks = Mutex<[Key: (lock: NFSv4Lock, holderCount: Int)]>([:])
  /// The locks that stay in their documents until the filer has released them.
  private let releasing = Mutex<[ObjectIdentifier: NFSv4Lock]>([:])
  /// The keys for which `locks(of:through:)` is running.
  private let busy = Mutex<Set<Key>>([])
  private let isInGrace = Atomic(true)
  private let pinCount = Atomic(0)

  /// Resumes the stored client IDs in the background.
  init(beside main: NFSv4StateTable, _ runs: NFSv4StoredClient.Runs, lease: UInt32?) {
    let options = main.session.options
    func resume(_ stored: NFSv4StoredClient) -> Client {
      let isRun = stored !== runs.locks
      let old = isRun || stored.previous?.locks.isEmpty == false ? stored.previous?.identity : nil
      let owner = ClientOwner4(
        verifier: old?.verifier ?? .random(in: 0...(.max)), ownerid: Array(stored.name.utf8))
      let session = NFSv4Session(
        options, owner: owner, minorversion: main.session.minorversion, clientid: old?.clientid ?? 0
      )
      session.setLease(seconds: lease)
      return (NFSv4StateTable(session, isInherited: isRun), stored)
    }
    let resumed = ([runs.locks] + runs.earlier).map(resume)
    self.main = main
    table = resumed[0].table
    clients = Mutex(resumed + [(main, runs.current)])
    main.setLocks(self)
    for (table, stored) in resumed {
      table.setLocks(self)
      if stored.isCorrupt {
        options.reportLostLock(on: nil, because: "the document \(stored.journal.name) is corrupt")
      }
      // Nothing may connect before all locks are known, or it would end the reclaim too early.
      table.session.whileSuspended { adopt(stored.previous?.locks ?? [], in: table) }
      if table.isInherited { table.session.keepAlive() }
    }
    try? save(main)
  }

  private func adopt(_ records: [NFSv4StoredClient.Record], in table: NFSv4StateTable) {
    for (owner, records) in Dictionary(grouping: records, by: \.openOwner) {
      let first = records[0]
      let open = NFSv4Open(
        NFSv4OpenState(first.file, first.access, as: first.user, owner: owner, in: table))
      open.state.adopt(NFSv4Stateid(value: first.open.latest, epoch: 0))
      for record in records {
        let lock = NFSv4Lock(record.id, under: open, in: self, resuming: record)
        let key = Key(id: record.id, file: open.file)
        // Of two records of one owner, the one without ranges was being released.
        guard record.ranges.isEmpty == false || locks.withLock({ $0[key] == nil }) else {
          release(lock)
          continue
        }
        if let other = locks.withLock({ $0.updateValue((lock, 0), forKey: key) }) {
          release(other.lock)
        }
      }
    }
  }

  var count: Int { locks.withLock { $0.count } }
  var tables: [NFSv4StateTable] { clients.withLock { $0.map(\.table) } }

  static func owner(_ id: UInt64) -> [UInt8] { withUnsafeBytes(of: id.bigEndian, Array.init) }

  func all(in table: NFSv4StateTable) -> [NFSv4Lock] {
    locks.withLock { $0.values.map(\.lock) }.filter { $0.table === table }
  }

  /// Waits for the locks whose holders have been released, so that they cause no conflict.
  func settle() throws(Nfsstat4) {
    try table.settle()
    for other in tables where other !== table {
      if releasing.withLock({ $0.values.contains { $0.table === other } }) { try other.settle() }
    }
  }

  /// - Parameter open: an `AnonymousOpen` if the file's mode allows no open any more.
  func locks(of id: UInt64, through open: any FilerOpen) throws(Nfsstat4) -> NFSv4Locks {
    let plain = open is AnonymousOpen ? nil : try NFSv4Contents.plain(open)
    let key = Key(id: id, file: open.file)
    guard busy.withLock({ $0.insert(key).inserted }) else { throw .NFS4ERR_DELAY }
    defer { _ = busy.withLock { $0.remove(key) } }
    if let lock = locks.withLock({ $0[key]?.lock }) {
      // A lock of the previous run counts as inherited only if the filer confirms it.
      do { try lock.repair() } catch { if !lock.isLost { throw error } }
      if !lock.isLost, !lock.open.access.isSuperset(of: open.access.subtracting(.later)) {
        // An open of this run is shared with the file's readers.
        do {
          if lock.table !== main { try lock.open.open(adding: open) }
        } catch .NFS4ERR_ACCESS where plain == nil {
          // The locks that are held need no further access.
        }
        try storeOpen(of: lock)
      }
      let isListed = locks.withLock { locks in
        guard locks[key]?.lock === lock else { return false }
        locks[key]?.holderCount += 1
        return true
      }
      if isListed, let through = plain ?? lock.ownOpen { return NFSv4Locks(lock, through: through) }
    }
    guard count < Self.limit else { throw table.refuse("\(Self.limit) owners hold locks") }
    try settle()
    var own = NFSv4Open(
      NFSv4OpenState(open.file, open.access, as: open.user, owner: try table.makeOwner(), in: table)
    )
    do {
      try own.state.open()
    } catch .NFS4ERR_ACCESS, .NFS4ERR_PERM, .NFS4ERR_STALE, .NFS4ERR_NOENT, .NFS4ERR_SHARE_DENIED {
      // The mode no longer allows the open, or never did.
      guard let plain else { throw .NFS4ERR_ACCESS }
      own = plain
    }
    let lock = NFSv4Lock(id, under: own, in: self)
    locks.withLock { $0[key] = (lock, 1) }
    let holder = NFSv4Locks(lock, through: plain ?? own)
    // The next run must find the open, even if this one ends just after its first LOCK.
    try storeOpen(of: lock)
    return holder
  }

  /// Removes a lock from the table and releases it in the background, if `isDue` says so.
  /// - Parameter isDue: receives the number of holders, which it may change.
  func remove(_ lock: NFSv4Lock, if isDue: (inout Int) -> Bool) {
    let key = Key(id: lock.id, file: lock.file)
    locks.withLock { locks in
      guard var entry = locks[key], entry.lock === lock else { return }
      guard isDue(&entry.holderCount) else { return locks[key] = entry }
      locks[key] = nil
      release(lock)
    }
  }

  private func release(_ lock: NFSv4Lock) {
    releasing.withLock { $0[ObjectIdentifier(lock)] = lock }
    lock.table.queue.async { [self] in
      lock.release()
      releasing.withLock { $0[ObjectIdentifier(lock)] = nil }
      // A stale record is harmless, because the filer does not confirm it.
      try? store(.released, of: lock, durably: false)
      retireIfUnused(lock.table)
    }
  }

  func isInherited(_ file: NfsFh4, by user: AuthsysParms) -> Bool {
    locks.withLock { $0.filter { $0.key.file == file }.map(\.value.lock) }
      .contains { $0.open.user.uid == user.uid && $0.record?.ranges.isEmpty == false }
  }

  func releaseInherited() -> [NfsFh4] {
    isInGrace.store(false, ordering: .sequentiallyConsistent)
    for table in tables { table.delegations.resumeReturns() }
    let unheld = locks.withLock { $0.values.filter { $0.holderCount == 0 }.map(\.lock) }
    let files = unheld.filter { $0.record?.ranges.isEmpty == false }.map(\.file)
    for lock in unheld { remove(lock) { $0 == 0 } }
    retireUnused()
    return files
  }

  private func retireUnused() {
    for table in tables { table.queue.async { self.retireIfUnused(table) } }
  }

  /// Makes the filer drop the client ID of an earlier run, once nothing depends on it. It blocks.
  private func retireIfUnused(_ table: NFSv4StateTable) {
    guard table.isInherited, !isInGrace.load(ordering: .sequentiallyConsistent),
      pinCount.load(ordering: .sequentiallyConsistent) == 0, kept(in: table).isEmpty,
      table.session.call(.state, { _ in NFSv4Job([], as: NFSv4Session.machine) }).status == .NFS4_OK
    else { return }
    table.session.shutDown(keepsState: false)
    clients.withLock { clients in
      clients.firstIndex { $0.table === table }.map { clients.remove(at: $0) }
    }?.stored.remove()
  }

  func reclaim(in table: NFSv4StateTable) throws(Nfsstat4) {
    if table === main, self.table.session.wasRecentlyUsed {
      // A filer ends its grace period early only when all of its clients are back.
      self.table.queue.async { [session = self.table.session] in
        _ = session.call(.query) { _ in NFSv4Job([], as: NFSv4Session.machine) }
      }
    }
    let locks = all(in: table)
    for lock in locks { try lock.reclaim() }
    // After a failure, the next run finds stale stateids, and so reports the locks as lost.
    // Clients can have locks under the delegations of `main`.
    if !locks.isEmpty || table === main { table.queue.async { try? self.save(table) } }
  }

  // MARK: Documents

  /// Returns the locks that the filer may have under a client ID.
  private func kept(in table: NFSv4StateTable) -> [NFSv4Lock] {
    let current = all(in: table)
    return releasing.withLock { Array($0.values) }.filter { $0.table === table } + current
  }

  private func storeOpen(of lock: NFSv4Lock) throws(Nfsstat4) {
    if let record = lock.record { try store(.opened(record), of: lock, durably: true) }
  }

  func store(_ change: NFSv4StoredClient.Change, of lock: NFSv4Lock, durably: Bool) throws(Nfsstat4)
  {
    try save(lock.table, (change, lock), durably: durably)
  }

  private func save(
    _ table: NFSv4StateTable, _ change: (NFSv4StoredClient.Change, of: NFSv4Lock)? = nil,
    durably: Bool = true
  ) throws(Nfsstat4) {
    let session = table.session
    guard !session.isShutDown,
      let stored = clients.withLock({ $0.first { $0.table === table } })?.stored
    else { throw .NFS4ERR_DELAY }
    let identity = NFSv4StoredClient.Identity(
      verifier: session.verifier, clientid: session.view.clientid)
    do {
      try stored.write(change, durably: durably, as: identity) {
        kept(in: table).compactMap(\.record)
      }
    } catch {
      throw table.refuse("\(error)")
    }
  }

  /// - Parameter waits: false to call neither the filer nor the store, and to keep everything.
  func shutDown(keepsLocks: Bool, waits: Bool) {
    for (table, stored) in clients.withLock({ $0 }) {
      let isKept =
        keepsLocks && (table.isInherited || table.openCount > 0 || table.delegations.hasHolds)
      guard waits, !table.session.isShutDown else {
        table.session.shutDown(keepsState: true)
        continue
      }
      if isKept {
        // Nobody would answer their recalls.
        table.delegations.returnAllNow()
        try? save(table)
      }
      table.session.shutDown(keepsState: isKept)
      if !isKept { stored.remove() }
    }
    clients.withLock { $0 = [] }
    // The locks refer to this table.
    _ = locks.withLock { exchange(&$0, with: [:]) }
  }
}
