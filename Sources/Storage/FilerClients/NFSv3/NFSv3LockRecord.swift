import Exports
import NFSv4
import NIOCore
import ONCRPC
import Synchronization
import VFS
import XDR

/// An owner of locks on one file, with all that the next run needs to resume or release them.
struct NFSv3LockRecord: Sendable {
  struct Key: Hashable {
    var id: UInt64
    var file: NfsFh4
  }

  static let lockLimit = 1024

  var key: Key
  var user: AuthsysParms
  /// The process ID, which together with the address is all that Linux knows about an owner.
  var svid: UInt32
  /// The MDS's address. A filer may resolve this name to report its restart. The kernel's client
  /// uses the host's name instead.
  var caller: String
  /// The NSM state number of the MDS's host.
  var hostState: UInt32 = 0
  /// The filer's reply to SM_STAT, or 0. The next run cannot ask for a notification's number.
  var filerState: UInt32 = 0
  /// Whether the filer's TEST reports shared locks. That of Linux 6.1.176 does not.
  var showsSharedLocks = false
  /// In the order of their offsets.
  var locks: [LockedRange] = []

  // MARK: Calls of NLM version 4 (RFC 1813 §6, X/Open XNFS chapter 10)

  /// - Parameter client: the name of the export, which makes the owner's handle unique.
  func test(_ lock: LockedRange, client: UInt64) -> NFSv3Request {
    request(1, flags: [lock.isExclusive], lock, client, trailer: [])
  }

  func lock(_ lock: LockedRange, isReclaim: Bool = false, client: UInt64) -> NFSv3Request {
    let trailer = [isReclaim ? 1 : 0, hostState]
    return request(2, flags: [false, lock.isExclusive], lock, client, trailer: trailer)
  }

  func unlock(_ lock: LockedRange, client: UInt64) -> NFSv3Request {
    request(4, flags: [], lock, client, trailer: [])
  }

  private func request(
    _ procedure: UInt32, flags: [Bool], _ lock: LockedRange, _ client: UInt64, trailer: [UInt32]
  ) -> NFSv3Request {
    NFSv3Request(.nlm, procedure, as: user) { encoder in
      // The cookie, which a filer may use to recognize a retransmission.
      encoder.count(8)
      encoder.uint64(.random(in: 0...(.max)))
      for flag in flags { encoder.bool(flag) }
      encoder.opaque(caller.utf8)
      key.file.encode(to: &encoder)
      encoder.opaque("\(svid)@p2pnfs-\(String(client, radix: 16))".utf8)
      encoder.uint32(svid)
      encoder.uint64(lock.bytes.lowerBound)
      encoder.uint64(lock.length)
      for word in trailer { encoder.uint32(word) }
    }
  }
}

extension NFSv3LockRecord {
  init(from decoder: inout XDRDecoder) throws {
    key = Key(id: try decoder.uint64(), file: try decoder.nfsFh3())
    user = try AuthsysParms(from: &decoder)
    (svid, hostState) = try decoder.uint32s()
    (filerState, showsSharedLocks) = try (decoder.uint32(), decoder.bool())
    caller = String(buffer: try decoder.opaque(limit: 255))
    for _ in 0..<(try decoder.count(limit: Self.lockLimit)) {
      locks.append(try LockedRange(isExclusive: decoder.bool(), from: &decoder))
    }
  }

  var encoded: [UInt8] {
    var encoder = XDREncoder()
    encoder.uint64(key.id)
    key.file.encode(to: &encoder)
    user.encode(to: &encoder)
    encoder.uint32s(svid, hostState)
    encoder.uint32(filerState)
    encoder.bool(showsSharedLocks)
    encoder.opaque(caller.utf8)
    encoder.array(locks) {
      $1.bool($0.isExclusive)
      $1.uint64($0.bytes.lowerBound)
      $1.uint64($0.length)
    }
    return Array(encoder.finishContiguous().readableBytesView)
  }
}

/// The stored records. A later one replaces an earlier one with the same key.
///
/// NLM has no lease, so a lock whose owner is forgotten stays for ever. An owner is therefore
/// stored durably before its first LOCK. Changes of its ranges are only appended: the next run asks
/// the filer about them anyway, and releases an owner's locks for the whole file.
final class NFSv3LockJournal: Sendable {
  private struct State {
    var records: [NFSv3LockRecord.Key: [UInt8]] = [:]
    var appendedCount = 0
    /// Whether the document has records that have been removed since.
    var isOutdated = false
  }

  /// The number of appended records after which the document is written anew.
  private static let appendLimit = 1024

  private let store: any StateStore
  private let name: String
  /// Held during a write, because the writes to a document must not overlap.
  private let state = Mutex(State())

  init(_ store: any StateStore, suffix: String) {
    self.store = store
    name = "nlm-locks-" + suffix
  }

  /// Returns the records of the previous run, without one that a crash has cut short.
  func load() throws(StateStoreError) -> [NFSv3LockRecord] {
    var decoder = XDRDecoder(ByteBuffer(bytes: try store.read(name) ?? []))
    var records: [NFSv3LockRecord.Key: NFSv3LockRecord] = [:]
    while let record = try? NFSv3LockRecord(from: &decoder) { records[record.key] = record }
    state.withLock { $0 = State(records: records.mapValues(\.encoded), appendedCount: .max) }
    return Array(records.values)
  }

  func save(_ record: NFSv3LockRecord, durably: Bool) throws(StateStoreError) {
    try state.withLock { state throws(StateStoreError) in
      let bytes = record.encoded
      state.records[record.key] = bytes
      let count = state.appendedCount
      // After a failure, the document may end within a record.
      state.appendedCount = .max
      if durably || count >= Self.appendLimit { return try rewrite(&state) }
      try store.append(bytes, to: name)
      state.appendedCount = count + 1
    }
  }

  /// Forgets an owner without locks at the next rewrite. Until then it can only cost an UNLOCK.
  func remove(_ key: NFSv3LockRecord.Key) {
    state.withLock { if $0.records.removeValue(forKey: key) != nil { $0.isOutdated = true } }
  }

  /// Drops the removed records from the document.
  func compact() throws(StateStoreError) {
    try state.withLock { state throws(StateStoreError) in
      if state.isOutdated { try rewrite(&state) }
    }
  }

  private func rewrite(_ state: inout State) throws(StateStoreError) {
    state.appendedCount = .max
    state.isOutdated = false
    if state.records.isEmpty { return try store.remove(name) }
    try store.replace(name, with: Array(state.records.values.joined()))
    state.appendedCount = 0
  }
}
