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

  typealias Change = (range: LockedRange, isUnlock: Bool)

  /// In place of the number of ranges, it marks a stored record that holds one `Change`.
  private static let changeMark = UInt32.max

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
  /// - Parameter earlier: the records before this one, from which it takes the one that it changes.
  init(from decoder: inout XDRDecoder, after earlier: inout [Key: Self]) throws {
    key = Key(id: try decoder.uint64(), file: try decoder.nfsFh3())
    user = try AuthsysParms(from: &decoder)
    (svid, hostState) = try decoder.uint32s()
    (filerState, showsSharedLocks) = try (decoder.uint32(), decoder.bool())
    caller = String(buffer: try decoder.opaque(limit: 255))
    let count = try decoder.uint32()
    for _ in 0..<(count == Self.changeMark ? 1 : count) {
      locks.append(try LockedRange(isExclusive: decoder.bool(), from: &decoder))
    }
    guard count == Self.changeMark else { return }
    let (range, isUnlock) = (locks[0], try decoder.bool())
    locks = earlier.removeValue(forKey: key)?.locks ?? []
    locks.apply(range, isUnlock: isUnlock)
  }

  /// - Parameter change: what to store instead of all ranges.
  func encoded(_ change: Change? = nil) -> [UInt8] {
    var encoder = XDREncoder()
    encoder.uint64(key.id)
    key.file.encode(to: &encoder)
    user.encode(to: &encoder)
    encoder.uint32s(svid, hostState)
    encoder.uint32(filerState)
    encoder.bool(showsSharedLocks)
    encoder.opaque(caller.utf8)
    encoder.uint32(change == nil ? UInt32(locks.count) : Self.changeMark)
    for lock in change.map({ [$0.range] }) ?? locks {
      encoder.bool(lock.isExclusive)
      encoder.uint64(lock.bytes.lowerBound)
      encoder.uint64(lock.length)
    }
    if let change { encoder.bool(change.isUnlock) }
    return Array(encoder.finishContiguous().readableBytesView)
  }
}

/// The stored records. A later one replaces an earlier one with the same key.
///
/// NLM has no lease, so a lock whose owner is forgotten stays for ever. An owner is therefore
/// stored durably before its first LOCK. Changes of its ranges are only appended: the next run asks
/// the filer about them anyway, and releases an owner's locks for the whole file.
final class NFSv3LockJournal: Sendable {
  private let journal: LockJournal
  private let records = Mutex<[NFSv3LockRecord.Key: NFSv3LockRecord]>([:])

  init(_ store: any StateStore, suffix: String) {
    journal = LockJournal("nlm-locks-" + suffix, in: store)
  }

  /// Returns the records of the previous run, without one that a crash has cut short.
  func load() throws(StateStoreError) -> [NFSv3LockRecord] {
    var decoder = XDRDecoder(ByteBuffer(bytes: try journal.read() ?? []))
    return records.withLock { all in
      while let record = try? NFSv3LockRecord(from: &decoder, after: &all) {
        all[record.key] = record
      }
      return Array(all.values)
    }
  }

  /// - Parameter change: how the ranges differ from those that were last saved, if that is known.
  func save(_ record: NFSv3LockRecord, change: NFSv3LockRecord.Change? = nil, durably: Bool = false)
    throws(StateStoreError)
  {
    records.withLock { $0[record.key] = record }
    try journal.write(record.encoded(change), durably: durably, whole: whole)
  }

  /// Forgets an owner without locks at the next rewrite. Until then it can only cost an UNLOCK.
  func remove(_ key: NFSv3LockRecord.Key) { records.withLock { $0[key] = nil } }

  /// Drops the removed records and the single changes from the document.
  func compact() throws(StateStoreError) { try journal.write(nil, whole: whole) }

  private func whole() -> [UInt8] { records.withLock { $0 }.values.flatMap { $0.encoded() } }
}
