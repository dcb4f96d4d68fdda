import Exports
import Logging
import NFSSessions
import NFSState
import NFSv4
import Support
import Synchronization

/// Stores the client recovery records in etcd, as a journal of changes in one document.
///
/// A commit is one append, which is atomic for any number of changes; with a key for each client,
/// etcd would allow only 128. The journal is rewritten when it has doubled. A missing journal means
/// that the records are lost, because every cluster starts with one.
package final class EtcdRecoveryStore: RecoveryStore {
  static let journalName = "recovery"
  private static let leaseName = "recovery-lease"
  private static let seenName = "recovery-seen"
  /// The number of changes that even the smallest journal may grow by before it is rewritten.
  private static let minimumGrowth = 1024

  package let history: ReclaimHistory
  private let store: EtcdStateStore
  private let writes: RecoveryWriteLog
  /// The number of changes that can be appended before the next rewrite. Held during a commit.
  private let allowance: Mutex<Int>

  /// Loads the previous leader's records. It blocks.
  /// - Parameter leaseSeconds: the NFS lease period of the new leader.
  init(store: EtcdStateStore, leaseSeconds: UInt32, logger: Logger) throws {
    let journal = try Self.readJournal(store)
    let records = Self.records(after: journal ?? [])
    let lease = try Self.readNumber(Self.leaseName, store).map { UInt32(clamping: $0) }
    let seen = try Self.readNumber(Self.seenName, store) ?? 0
    // A longer lease of the previous leader applies until all of its state has expired.
    if leaseSeconds > lease ?? 0 {
      try store.replace(Self.leaseName, with: Self.text(leaseSeconds))
    }
    if journal == nil {
      logger.warning(
        """
        etcd has no client recovery records: clients cannot reclaim their state, so they reopen \
        their files and lose their locks, and writes are blocked for one lease period
        """)
    }
    let remaining = journal.map { 2 * records.count + Self.minimumGrowth - $0.count } ?? 0
    self.store = store
    writes = RecoveryWriteLog(
      location: "etcd", remedy: "check etcd's health and alarms", logger: logger)
    history = ReclaimHistory(
      records: records, leaseSeconds: lease, seenChanges: seen, isLost: journal == nil)
    allowance = Mutex(remaining)
  }

  /// Returns the documents from which a leader loads `history`.
  static func documents(for history: ReclaimHistory) -> [String: [UInt8]] {
    var documents = [seenName: text(history.seenChanges)]
    if let lease = history.leaseSeconds { documents[leaseName] = text(lease) }
    if !history.isLost { documents[journalName] = encode(history.records.map { .put($0) }) }
    return documents
  }

  package func commit(_ changes: [ReclaimChange]) -> Bool {
    if changes.isEmpty { return true }
    return writes.perform {
      try allowance.withLock { allowance in
        allowance -= changes.count
        if allowance >= 0 { return try store.append(Self.encode(changes), to: Self.journalName) }
        let journal = try Self.readJournal(store) ?? []
        let records = Self.records(after: journal + changes)
        try store.replace(Self.journalName, with: Self.encode(records.map { .put($0) }))
        allowance = records.count + Self.minimumGrowth
      }
    }
  }

  /// If this fails, the longer lease that was stored at the start remains, which is safe.
  package func setLease(_ seconds: UInt32) {
    writes.perform { try store.replace(Self.leaseName, with: Self.text(seconds)) }
  }

  package func setSeenChanges(_ change: Changeid4) {
    writes.perform { try store.replace(Self.seenName, with: Self.text(change)) }
  }

  // MARK: Format

  /// The first byte of a journal entry. The UID and the length-prefixed `co_ownerid` follow.
  private struct Flags: OptionSet {
    let rawValue: UInt8

    static let removed = Flags(rawValue: 1)
    static let hasUID = Flags(rawValue: 2)
    static let excludesReaders = Flags(rawValue: 4)
    static let revoked = Flags(rawValue: 8)
    static let privileged = Flags(rawValue: 16)
    static let admitsOpens = Flags(rawValue: 32)
    static let hasIdleOpens = Flags(rawValue: 64)
    static let isPeer = Flags(rawValue: 128)
  }

  private static func encode(_ changes: [ReclaimChange]) -> [UInt8] {
    var writer = ByteWriter()
    for change in changes {
      var flags: Flags = []
      let key: ReclaimKey
      switch change {
      case .remove(let removed):
        key = removed
        flags.insert(.removed)
      case .put(let record):
        key = record.key
        if record.excludesReaders { flags.insert(.excludesReaders) }
        if record.isRevoked { flags.insert(.revoked) }
        if record.isPrivileged { flags.insert(.privileged) }
        if record.excludes == .caching { flags.insert(.admitsOpens) }
        if record.excludes == .firstWrite { flags.insert(.hasIdleOpens) }
        if record.isPeer { flags.insert(.isPeer) }
      }
      if key.uid != nil { flags.insert(.hasUID) }
      writer.uint8(flags.rawValue)
      writer.uint32(key.uid ?? 0)
      writer.uint32(UInt32(key.ownerid.count))
      writer.bytes(key.ownerid)
    }
    return writer.bytes
  }

  private static func decode(_ bytes: [UInt8]) throws -> [ReclaimChange] {
    var reader = ByteReader<CorruptDocument>(bytes)
    var changes: [ReclaimChange] = []
    while !reader.isAtEnd {
      let flags = Flags(rawValue: try reader.uint8())
      let uid = try reader.uint32()
      let length = Int(try reader.uint32())
      let key = ReclaimKey(
        ownerid: try reader.bytes(length), uid: flags.contains(.hasUID) ? uid : nil)
      let exclusion: ReclaimRecord.Exclusion =
        flags.contains(.admitsOpens)
        ? .caching : flags.contains(.hasIdleOpens) ? .firstWrite : .opens
      var record = ReclaimRecord(
        key: key, excludes: flags.contains(.excludesReaders) ? exclusion : .nothing,
        isRevoked: flags.contains(.revoked), isPrivileged: flags.contains(.privileged))
      record.isPeer = flags.contains(.isPeer)
      changes.append(flags.contains(.removed) ? .remove(key) : .put(record))
    }
    return changes
  }

  private static func readJournal(_ store: EtcdStateStore) throws -> [ReclaimChange]? {
    guard let bytes = try store.read(journalName) else { return nil }
    guard let changes = try? decode(bytes) else {
      throw StateStoreError(
        "\(store.key(journalName)) in etcd is corrupt; delete that key to start without recovery "
          + "records, in which case clients lose their locks")
    }
    return changes
  }

  private static func records(after changes: [ReclaimChange]) -> [ReclaimRecord] {
    var records: [ReclaimKey: ReclaimRecord] = [:]
    for change in changes {
      switch change {
      case .put(let record): records[record.key] = record
      case .remove(let key): records[key] = nil
      }
    }
    return Array(records.values)
  }

  private static func text(_ number: some BinaryInteger) -> [UInt8] { Array(String(number).utf8) }

  private static func readNumber(_ name: String, _ store: EtcdStateStore) throws -> UInt64? {
    guard let bytes = try store.read(name) else { return nil }
    guard let number = UInt64(String(decoding: bytes, as: UTF8.self)) else {
      throw StateStoreError("\(store.key(name)): \(CorruptDocument())")
    }
    return number
  }
}
