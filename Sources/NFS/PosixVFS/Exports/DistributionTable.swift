import NFSv4
import Support
import XDR

/// A file, bundle or directory object whose blocks the MDS has given to peers.
struct Distributed: Hashable, Sendable {
  /// An exported file or directory whose contents the blocks reveal, as the MDS last saw it.
  struct Source: Hashable, Sendable {
    var handle: [UInt8]
    var path: [UInt8]
    var inode: UInt64
    /// The ctime in nanoseconds.
    var changed: Int64
  }

  /// The upper half of the entry's `FileID`.
  var id: UInt64
  var export: UInt32
  var sources: [Source]
  /// The version that `holders` may have; nil if the entry is public.
  var privateChange: Changeid4?
  var holders: Set<MemberID> = []

  /// The amount that this entry counts toward `DistributionTable.limit`.
  var weight: Int { sources.count + holders.count / 16 }
}

extension Distributed: XDRCodable {
  init(from decoder: inout XDRDecoder) throws(XDRError) {
    id = try decoder.uint64()
    export = try decoder.uint32()
    sources = try decoder.array(limit: 1 << 16) { d throws(XDRError) in
      Source(
        handle: try d.bytes(limit: 128), path: try d.bytes(limit: 4096), inode: try d.uint64(),
        changed: try d.int64())
    }
    if try decoder.bool() { privateChange = try decoder.uint64() }
    let members: [MemberID] = try decoder.array(limit: 1 << 20) { d throws(XDRError) in
      MemberID(try d.uint64())
    }
    holders = Set(members)
  }

  func encode(to encoder: inout XDREncoder) {
    encoder.uint64(id)
    encoder.uint32(export)
    encoder.count(sources.count)
    for source in sources {
      encoder.opaque(source.handle)
      encoder.opaque(source.path)
      encoder.uint64(source.inode)
      encoder.int64(source.changed)
    }
    encoder.bool(privateChange != nil)
    if let privateChange { encoder.uint64(privateChange) }
    encoder.count(holders.count)
    for holder in holders { encoder.uint64(holder.rawValue) }
  }
}

/// The state of ``DistributedFiles``, without I/O.
struct DistributionTable: Sendable {
  /// The maximum length of the log of withdrawals, which must fit in one reply.
  static let logLimit = 8192
  /// The usual time between the starts of two passes through all entries.
  static let passInterval = Duration.seconds(30)
  /// The number of sources that a pass checks per second. A higher value notices changes on the
  /// server sooner, and puts more load on the exported file systems.
  static let checksPerRound = 1000

  /// The maximum number of sources, of about 400 bytes each.
  let limit: Int
  private(set) var entries = BoundedCache<UInt64, Distributed>(capacity: .max)
  private(set) var weight = 0
  /// The exports of which peers have ever held private files.
  private(set) var privateExports: Set<UInt32> = []
  /// The position after the last withdrawal in `log`.
  private(set) var position: UInt64
  private var log: [UInt64] = []
  private var byExport: [UInt32: Set<UInt64>] = [:]
  private var byInode: [UInt64: [UInt64]] = [:]
  /// By export, the entries that clients have changed.
  private var suspects: [UInt32: Set<UInt64>] = [:]
  /// By export, the entries that the current pass has yet to check.
  private var passes: [UInt32: [UInt64]] = [:]
  private var lastPass = Instant.seconds(-60)
  private var nextPass = Instant.zero

  /// - Parameter position: a random number, so that positions of an earlier run are not valid.
  init(limit: Int, position: UInt64) { (self.limit, self.position) = (limit, position) }

  /// Adds or replaces an entry, or removes it if the record has no sources. The holders of one
  /// version accumulate.
  /// - Returns: the number of entries that were withdrawn to make room.
  @discardableResult
  mutating func apply(_ record: Distributed) -> Int {
    var entry = record
    let isPrivate = record.privateChange != nil
    if isPrivate { privateExports.insert(record.export) }
    if let previous = remove(record.id) {
      if previous.privateChange == record.privateChange {
        entry.holders.formUnion(previous.holders)
      }
      if record.sources.isEmpty || isPrivate && previous.privateChange != record.privateChange {
        logWithdrawal(of: record.id)
      }
    }
    guard !entry.sources.isEmpty else { return 0 }
    entries[entry.id] = entry
    weight += entry.weight
    byExport[entry.export, default: []].insert(entry.id)
    for source in entry.sources { byInode[source.inode, default: []].append(entry.id) }
    var evicted = 0
    while weight > limit, let oldest = entries.oldest?.key {
      _ = remove(oldest)
      logWithdrawal(of: oldest)
      evicted += 1
    }
    return evicted
  }

  private mutating func remove(_ id: UInt64) -> Distributed? {
    guard let entry = entries.removeValue(forKey: id) else { return nil }
    weight -= entry.weight
    byExport[entry.export]?.remove(id)
    if byExport[entry.export]?.isEmpty == true { byExport[entry.export] = nil }
    for source in entry.sources {
      let others = (byInode[source.inode] ?? []).filter { $0 != id }
      byInode[source.inode] = others.isEmpty ? nil : others
    }
    return entry
  }

  private mutating func logWithdrawal(of id: UInt64) {
    if log.count == Self.logLimit { log.removeFirst(Self.logLimit / 4) }
    log.append(id)
    position &+= 1
  }

  /// Returns the withdrawals after a position; nil if they are not all known.
  func withdrawn(since: UInt64) -> [UInt64]? {
    let count = position &- since
    return count <= UInt64(log.count) ? Array(log.suffix(Int(count))) : nil
  }

  /// Schedules the entries with this inode number for the next round of checks.
  mutating func suspect(inode: UInt64) {
    for id in byInode[inode] ?? [] {
      if let export = entries[id]?.export { suspects[export, default: []].insert(id) }
    }
  }

  /// Starts the next pass early.
  mutating func suspectAll() { nextPass = min(nextPass, lastPass + .seconds(5)) }

  /// Returns the entries to check in this round, by export.
  mutating func takeDue(except busy: Set<UInt32>, now: Instant) -> [UInt32: [Distributed]] {
    if now >= nextPass {
      (lastPass, nextPass) = (now, now + Self.passInterval)
      for (export, ids) in byExport where passes[export] == nil { passes[export] = Array(ids) }
    }
    var due: [UInt32: [Distributed]] = [:]
    for export in Set(passes.keys).union(suspects.keys).subtracting(busy) {
      var ids = suspects.removeValue(forKey: export) ?? []
      var budget = Self.checksPerRound
      while budget > 0, let id = passes[export]?.popLast() {
        ids.insert(id)
        budget -= entries[id]?.sources.count ?? 0
      }
      if passes[export]?.isEmpty == true { passes[export] = nil }
      let listed = ids.compactMap { entries[$0] }
      due[export] = listed
    }
    return due
  }

  /// The records from which `apply` rebuilds this table.
  var records: [Distributed] {
    privateExports.map { Distributed(id: 0, export: $0, sources: [], privateChange: 0) }
      + entries.map(\.value)
  }
}
