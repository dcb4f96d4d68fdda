import Exports
import NFSv4
import Support
import XDR

/// A record of something that peers may cache: a file, a pack of small files or a directory object.
/// A record can instead list the peers that have been admitted to a permission class.
struct Distributed: Hashable, Sendable {
  /// An exported file or directory whose contents the blocks reveal, as the MDS last saw it.
  struct Source: Hashable, Sendable {
    var handle: [UInt8]
    var path: [UInt8]
    var inode: UInt64
    /// The ctime in nanoseconds.
    var changed: Int64
    /// A digest of the guards of `path`, if the entry has a permission class.
    var guards: UInt64 = 0
    /// For a remote object, the `HostClock.day` of its last check. It is checked only when it is
    /// used.
    var checkedDay: UInt32?
  }

  /// The upper half of the entry's `FileID`, or the ID of the class.
  var id: UInt64
  var export: UInt32
  /// Nil for a class. A record without a source and without holders removes the entry.
  var source: Source?
  /// The version that `holders` may have; nil if the entry is public.
  var privateChange: Changeid4?
  /// The IDs are those of `ServePolicy.holder`.
  var holders: Set<MemberID> = []
  /// The class whose holders may have that version too.
  var permissionClass: UInt64?
  /// See `ServeRules.recordDistributed`.
  var pack: [UInt8] = []

  /// The amount that this entry counts toward `DistributionTable.limit`.
  var weight: Int { 1 + holders.count / 16 }
  /// The inode whose changes by clients cause an early check.
  var checkedInode: UInt64? { pack.isEmpty ? source?.inode : nil }
}

extension Distributed: XDRCodable {
  init(from decoder: inout XDRDecoder) throws(XDRError) {
    id = try decoder.uint64()
    export = try decoder.uint32()
    let kind = try decoder.uint32()
    guard kind <= 2 else { throw .badValue("kind of source") }
    if kind > 0 {
      source = Source(
        handle: try decoder.bytes(limit: 128), path: try decoder.bytes(limit: 4096),
        inode: try decoder.uint64(), changed: try decoder.int64(), guards: try decoder.uint64(),
        checkedDay: kind == 2 ? try decoder.uint32() : nil)
    }
    if try decoder.bool() { privateChange = try decoder.uint64() }
    let members: [MemberID] = try decoder.array(limit: 1 << 20) { d throws(XDRError) in
      MemberID(try d.uint64())
    }
    holders = Set(members)
    if try decoder.bool() { permissionClass = try decoder.uint64() }
    pack = try decoder.bytes(limit: 4096)
  }

  func encode(to encoder: inout XDREncoder) {
    encoder.uint64(id)
    encoder.uint32(export)
    // The kinds of source are none, local and remote.
    encoder.uint32(source.map { $0.checkedDay == nil ? 1 : 2 } ?? 0)
    if let source {
      encoder.opaque(source.handle)
      encoder.opaque(source.path)
      encoder.uint64(source.inode)
      encoder.int64(source.changed)
      encoder.uint64(source.guards)
      if let day = source.checkedDay { encoder.uint32(day) }
    }
    encoder.optional(privateChange) { $1.uint64($0) }
    encoder.count(holders.count)
    for holder in holders { encoder.uint64(holder.rawValue) }
    encoder.optional(permissionClass) { $1.uint64($0) }
    encoder.opaque(pack)
  }
}

/// The state of ``DistributedFiles``, without I/O.
struct DistributionTable: Sendable {
  /// The maximum length of the log of withdrawals, which must fit in one reply.
  static let logLimit = 8192
  /// The usual time between the starts of two passes through all entries.
  static let passInterval = Duration.seconds(30)
  /// The number of files that a pass checks per second. A higher value notices changes on the
  /// server sooner, and puts more load on the exported file systems.
  static let checksPerRound = 1000
  /// The number of files that the check of a pack typically reads.
  private static let filesPerPack = 50

  /// The maximum number of entries.
  let limit: Int
  private(set) var entries = DistributedEntries()
  private(set) var weight = 0
  /// The exports of which peers have ever held private files.
  private(set) var privateExports: Set<UInt32> = []
  /// The position after the last withdrawal in `log`.
  private(set) var position: UInt64
  private var log: [UInt64] = []
  /// The number of entries of each export that has any.
  private var counts: [UInt32: Int] = [:]
  /// By export, the entries that clients have changed.
  private var suspects: [UInt32: Set<UInt64>] = [:]
  /// By export, the entries that the current pass has yet to check.
  private var passes: [UInt32: [UInt64]] = [:]
  /// By export, the directories whose remote entries the current pass and the next one must check.
  private var passPaths: [UInt32: Set<[UInt8]>] = [:]
  private var nextPaths: [UInt32: Set<[UInt8]>] = [:]
  private var lastPass = Instant.seconds(-60)
  private var nextPass = Instant.zero

  /// - Parameter position: a random number, so that positions of an earlier run are not valid.
  init(limit: Int, position: UInt64) {
    self.limit = limit
    self.position = position
  }

  /// Adds, replaces or removes an entry. The holders of one version accumulate.
  /// - Returns: the number of entries that were withdrawn to make room.
  @discardableResult
  mutating func apply(_ record: Distributed) -> Int {
    var entry = record
    let isPrivate = record.privateChange != nil
    let isRemoval = record.source == nil && record.holders.isEmpty
    if isPrivate { privateExports.insert(record.export) }
    if let previous = remove(record.id) {
      let isSameVersion = previous.privateChange == record.privateChange
      if isSameVersion {
        entry.holders.formUnion(previous.holders)
        if record.permissionClass == nil, previous.permissionClass != nil {
          entry.permissionClass = previous.permissionClass
          entry.source = previous.source
        }
      }
      let isReclassified = previous.permissionClass.map { $0 != entry.permissionClass } ?? false
      if isRemoval || isPrivate && !isSameVersion || isReclassified { logWithdrawal(of: record.id) }
    }
    guard !isRemoval else { return 0 }
    entries.insert(entry)
    weight += entry.weight
    counts[entry.export, default: 0] += 1
    var evicted = 0
    while weight > limit, let oldest = entries.oldestID {
      _ = remove(oldest)
      logWithdrawal(of: oldest)
      evicted += 1
    }
    return evicted
  }

  private mutating func remove(_ id: UInt64) -> Distributed? {
    guard let entry = entries.remove(id) else { return nil }
    weight -= entry.weight
    counts[entry.export]? -= 1
    if counts[entry.export] == 0 { counts[entry.export] = nil }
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
  mutating func suspect(inode: UInt64) { suspect(entries.ids(inode: inode)) }

  mutating func suspect(_ ids: [UInt64]) {
    for id in ids {
      if let export = entries[id]?.export { suspects[export, default: []].insert(id) }
    }
  }

  /// Makes an entry the last one to be withdrawn for lack of room.
  mutating func use(_ id: UInt64) -> Distributed? { entries.use(id) }

  /// Schedules a check of those remote entries that have not had one today.
  mutating func recordUse(of ids: [UInt64], inodes: [UInt64], today: UInt32) {
    let used = ids + inodes.flatMap { entries.ids(inode: $0) }
    suspect(used.filter { entries[$0]?.source?.checkedDay ?? today != today })
  }

  /// Starts the next pass early.
  /// - Parameter path: the directory below which it also checks remote entries, in any export.
  mutating func suspectAll(below path: [UInt8]?) {
    nextPass = min(nextPass, lastPass + .seconds(5))
    guard let path else { return }
    for export in counts.keys {
      let isFull = nextPaths[export]?.count ?? 0 >= 256
      nextPaths[export, default: []].insert(isFull ? [] : path)
    }
  }

  /// An entry to check, and whether there is a reason to think that its source has changed.
  typealias Due = (entry: Distributed, isSuspect: Bool)

  /// Returns the entries to check in this round, by export.
  mutating func takeDue(except busy: Set<UInt32>, now: Instant) -> [UInt32: [Due]] {
    if now >= nextPass {
      lastPass = now
      nextPass = now + Self.passInterval
      startPasses()
    }
    var due: [UInt32: [Due]] = [:]
    for export in Set(passes.keys).union(suspects.keys).subtracting(busy) {
      let suspected = suspects.removeValue(forKey: export) ?? []
      var found = suspected.compactMap { entries[$0] }
      var budget = Self.checksPerRound
      while budget > 0, let id = passes[export]?.popLast() {
        guard let entry = entries[id] else { continue }
        if !suspected.contains(id) { found.append(entry) }
        budget -= entry.pack.isEmpty ? 1 : Self.filesPerPack
      }
      if passes[export]?.isEmpty == true { passes[export] = nil }
      let paths = passPaths[export] ?? []
      due[export] = found.map { entry in
        (
          entry,
          suspected.contains(entry.id)
            || paths.contains { entry.source?.path.starts(with: $0) == true }
        )
      }
    }
    return due
  }

  /// Starts a pass for each export that has finished its last one.
  private mutating func startPasses() {
    var started: [UInt32: [UInt64]] = [:]
    for (export, count) in counts where passes[export] == nil {
      started[export, default: []].reserveCapacity(count)
      passPaths[export] = nextPaths.removeValue(forKey: export)
    }
    guard !started.isEmpty else { return }
    entries.forEachID { id, export in started[export]?.append(id) }
    passes.merge(started) { $1 }
  }

  /// Calls `body` with the records from which `apply` rebuilds this table.
  func forEachRecord(_ body: (Distributed) -> Void) {
    for export in privateExports { body(Distributed(id: 0, export: export, privateChange: 0)) }
    for entry in entries.all { body(entry) }
  }
}
