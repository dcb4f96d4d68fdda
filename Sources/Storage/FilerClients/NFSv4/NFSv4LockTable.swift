import Exports
import NFSv4
import NIOCore
import ONCRPC
import Support
import Synchronization
import Telemetry
import VFS
import XDR

/// The locks of one export, and the document from which the next run of the MDS resumes them.
///
/// Locks have a client ID of their own, which outlasts the process and has no other state than
/// that in the document. The main client ID changes with each run, so the filer drops its opens.
final class NFSv4LockTable: Sendable {
  private struct Key: Hashable {
    var id: UInt64
    var file: NfsFh4
  }

  /// The maximum number of pairs of an owner and a file. Further ones are refused.
  static let limit = 16384
  private static let format: UInt32 = 1

  /// The opens of the locks' client ID.
  let table: NFSv4StateTable
  private let main: NFSv4StateTable
  private let store: any StateStore
  private let document: String
  /// A lock without holders is one of the previous run.
  private let locks = Mutex<[Key: (lock: NFSv4Lock, holderCount: Int)]>([:])
  /// The locks that stay in the document until the filer has released them.
  private let releasing = Mutex<[ObjectIdentifier: NFSv4Lock]>([:])
  /// The keys for which `locks(of:through:)` is running.
  private let busy = Mutex<Set<Key>>([])
  private let changeCount = Atomic(0)
  /// The number of changes that the document contains. It is locked during a write.
  private let savedCount = Mutex(0)

  /// Reads the document, and resumes its locks in the background.
  init(beside main: NFSv4StateTable, store: any StateStore) throws(StateStoreError) {
    let options = main.session.options
    self.main = main
    self.store = store
    document = "filer-locks-v4" + options.documentSuffix
    let bytes = try store.read(document)
    let stored = bytes.flatMap { try? Document(xdr: ByteBuffer(bytes: $0)) }
    let old = stored?.locks.isEmpty == false ? stored : nil
    let owner = ClientOwner4(
      verifier: old?.verifier ?? .random(in: 0...(.max)),
      ownerid: Array((options.clientName + " locks").utf8))
    table = NFSv4StateTable(
      NFSv4Session(
        options, owner: owner, minorversion: main.session.minorversion,
        clientid: old?.clientid ?? 0))
    table.setLocks(self)
    main.setLocks(self)
    if bytes != nil, stored == nil { reportLoss("the document \(document) is corrupt") }
    // Nothing may connect before all locks are known, or it would end the reclaim too early.
    table.session.whileSuspended {
      for record in old?.locks ?? [] {
        let open = NFSv4OpenState(
          record.file, record.access, as: record.user, owner: record.openOwner, in: table)
        open.adopt(NFSv4Stateid(value: record.open.latest, epoch: 0))
        let lock = NFSv4Lock(record.id, under: NFSv4Open(open), in: self, resuming: record)
        locks.withLock { $0[Key(id: record.id, file: open.file)] = (lock, 0) }
      }
    }
  }

  var count: Int { locks.withLock { $0.count } }

  static func owner(_ id: UInt64) -> [UInt8] { withUnsafeBytes(of: id.bigEndian, Array.init) }

  func all(in table: NFSv4StateTable) -> [NFSv4Lock] {
    locks.withLock { $0.values.map(\.lock) }.filter { $0.table === table }
  }

  /// Waits for the locks whose holders have been released, so that they cause no conflict.
  func settle() throws(Nfsstat4) {
    try table.settle()
    if releasing.withLock({ $0.values.contains { $0.table === main } }) { try main.settle() }
  }

  func locks(of id: UInt64, through open: NFSv4Open) throws(Nfsstat4) -> NFSv4Locks {
    let key = Key(id: id, file: open.file)
    guard busy.withLock({ $0.insert(key).inserted }) else { throw .NFS4ERR_DELAY }
    defer { _ = busy.withLock { $0.remove(key) } }
    if let lock = locks.withLock({ $0[key]?.lock }) {
      // A lock of the previous run counts as inherited only if the filer confirms it.
      do { try lock.repair() } catch { if !lock.isLost { throw error } }
      if !lock.isLost, !lock.open.access.isSuperset(of: open.access.subtracting(.later)) {
        if lock.table === table { try lock.open.open(adding: open) }
        try save()
      }
      let isListed = locks.withLock { locks in
        guard locks[key]?.lock === lock else { return false }
        locks[key]?.holderCount += 1
        return true
      }
      if isListed { return NFSv4Locks(lock, through: open) }
    }
    guard count < Self.limit else { throw table.refuse("\(Self.limit) owners hold locks") }
    try settle()
    var own = NFSv4Open(
      NFSv4OpenState(open.file, open.access, as: open.user, owner: try table.makeOwner(), in: table)
    )
    do {
      try own.state.open()
    } catch .NFS4ERR_ACCESS, .NFS4ERR_PERM, .NFS4ERR_STALE, .NFS4ERR_NOENT, .NFS4ERR_SHARE_DENIED {
      // The mode no longer allows the open, or never did. Such locks end with this process.
      own = open
    }
    let lock = NFSv4Lock(id, under: own, in: self)
    locks.withLock { $0[key] = (lock, 1) }
    let holder = NFSv4Locks(lock, through: open)
    // The next run must find the open, even if this one ends just after its first LOCK.
    try save()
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
      releasing.withLock { $0[ObjectIdentifier(lock)] = lock }
      lock.table.queue.async { [self] in
        lock.release()
        releasing.withLock { $0[ObjectIdentifier(lock)] = nil }
        // A stale record is harmless, because the filer does not confirm it.
        try? save()
      }
    }
  }

  func releaseInherited() { for lock in all(in: table) { remove(lock) { $0 == 0 } } }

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
    if !locks.isEmpty { table.queue.async { try? self.save() } }
  }

  func reportLoss(_ detail: String) {
    let options = table.session.options
    options.problems.report(Problem(.filerLockLost, subject: "\(options.address)", detail: detail))
  }

  /// Writes the document. Callers that wait for one write share the next one.
  func save() throws(Nfsstat4) {
    let needed = changeCount.add(1, ordering: .sequentiallyConsistent).newValue
    try savedCount.withLock { saved throws(Nfsstat4) in
      guard !table.session.isShutDown else { throw .NFS4ERR_DELAY }
      guard saved < needed else { return }
      let count = changeCount.load(ordering: .sequentiallyConsistent)
      let current = all(in: table)
      let leaving = releasing.withLock { Array($0.values) }.filter { $0.table === table }
      let contents = Document(
        verifier: table.session.verifier, clientid: table.session.view.clientid,
        locks: (leaving + current).compactMap(\.record))
      do { try store.replace(document, with: Array(contents.xdr.readableBytesView)) } catch {
        throw table.refuse("cannot write \(document) to \(store.location): \(error)")
      }
      saved = count
    }
  }

  func shutDown(keepsLocks: Bool, waits: Bool) {
    guard !table.session.isShutDown else { return }
    table.session.shutDown(keepsState: !waits || keepsLocks && count > 0)
    savedCount.withLock { _ in if !keepsLocks { try? store.remove(document) } }
    // The locks refer to this table.
    _ = locks.withLock { exchange(&$0, with: [:]) }
  }

  /// One owner's locks on one file, as they are stored.
  struct Record {
    var id: UInt64
    var file: NfsFh4
    var access: FileAccess
    var user: AuthsysParms
    var openOwner: [UInt8]
    var open: Stateid4
    var lock: Stateid4?
    var ranges: [NFSv4Lock.Range]
  }

  private struct Document: XDRCodable {
    var verifier: Verifier4
    var clientid: Clientid4
    var locks: [Record]

    init(verifier: Verifier4, clientid: Clientid4, locks: [Record]) {
      self.verifier = verifier
      self.clientid = clientid
      self.locks = locks
    }

    init(from decoder: inout XDRDecoder) throws(XDRError) {
      guard try decoder.uint32() == format else { throw .badValue("format") }
      verifier = try decoder.uint64()
      clientid = try decoder.uint64()
      locks = try decoder.array(limit: 2 * limit) { d throws(XDRError) in
        try Record(
          id: d.uint64(), file: NfsFh4(from: &d), access: FileAccess(rawValue: d.uint32()),
          user: AuthsysParms(from: &d), openOwner: d.bytes(limit: NFS4.OPAQUE_LIMIT),
          open: Stateid4(from: &d), lock: d.optional(Stateid4.init(from:)),
          ranges: d.array(limit: 2 * NFSv4Lock.rangeLimit) { d throws(XDRError) in
            try NFSv4Lock.Range(first: d.uint64(), last: d.uint64(), isExclusive: d.bool())
          })
      }
    }

    func encode(to encoder: inout XDREncoder) {
      encoder.uint32(format)
      encoder.uint64(verifier)
      encoder.uint64(clientid)
      encoder.count(locks.count)
      for record in locks {
        encoder.uint64(record.id)
        record.file.encode(to: &encoder)
        encoder.uint32(record.access.rawValue)
        record.user.encode(to: &encoder)
        encoder.opaque(record.openOwner)
        record.open.encode(to: &encoder)
        encoder.bool(record.lock != nil)
        record.lock?.encode(to: &encoder)
        encoder.count(record.ranges.count)
        for range in record.ranges {
          encoder.uint64(range.first)
          encoder.uint64(range.last)
          encoder.bool(range.isExclusive)
        }
      }
    }
  }
}
