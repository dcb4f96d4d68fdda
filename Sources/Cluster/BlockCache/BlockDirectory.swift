import Support

/// Assigns each cached block a small integer, its slot, and looks blocks up by key, version or
/// file. The owner stores its per-block data in an array indexed by slot.
///
/// A block takes 16 bytes here and 12 in a dictionary (16 to 32 with spare capacity). A version
/// takes 40 bytes, and its file 20 in another dictionary (27 to 54). The blocks of a version and
/// the versions of a file form linked lists, so removing either needs no search. Every operation
/// takes constant time, apart from walking a file's versions (at most
/// ``BlockLimits/versionsPerFile``).
struct BlockDirectory: Sendable {
  /// Marks the end of a list or a free row.
  static let none = UInt32.max
  /// The maximum number of rows in either table.
  static let rowLimit = Int(UInt32.max) - 1

  private struct Row {
    /// The row of the block's version; `none` while the row is free.
    var version: UInt32
    var index: UInt32
    /// The next block of the version, or the next free row.
    var next: UInt32
    var previous: UInt32
  }

  private struct VersionRow {
    var version: FileVersion
    /// The most recently added block of this version.
    var first: UInt32
    var blockCount: UInt32
    /// The previous version of the same file, or the next free row.
    var older: UInt32
  }

  /// The lookup key of a block: the row of its file version and its index in the file.
  private struct Key: FastHashable {
    var version: UInt32
    var index: UInt32
    var hashedWords: (UInt64, UInt64) { (UInt64(version), UInt64(index)) }
  }

  private var rows = ContiguousArray<Row>()
  private var versions = ContiguousArray<VersionRow>()
  /// The newest version of each file.
  private var files: [FileID: UInt32] = [:]
  /// The slot of each block, by version row and index.
  private var slots: [Key: UInt32] = [:]
  private var freeRow = none
  private var freeVersion = none
  /// Caches the version of the last added block, because blocks of one version usually arrive
  /// together.
  private var latest: (version: FileVersion, row: UInt32)?

  /// The number of blocks.
  var count: Int { slots.count }

  /// One past the highest slot ever assigned. The owner's array must be this long.
  var slotLimit: Int { rows.count }

  /// Reserves capacity for `blockCount` blocks. Growing incrementally would double the cost of
  /// adding them.
  mutating func reserveCapacity(_ blockCount: Int) {
    rows.reserveCapacity(blockCount)
    slots.reserveCapacity(blockCount)
  }

  /// The slot of `key`, or nil.
  func slot(of key: BlockKey) -> UInt32? {
    guard let version = versionRow(of: key.version) else { return nil }
    return slots[Key(version: version, index: key.index)]
  }

  /// The key of the block in `slot`, or nil for a free slot.
  func key(of slot: UInt32) -> BlockKey? {
    guard slot < rows.count else { return nil }
    let row = rows[Int(slot)]
    guard row.version != Self.none else { return nil }
    return BlockKey(version: versions[Int(row.version)].version, index: row.index)
  }

  /// Adds `key` and returns its slot, or nil if the key is already present or the tables are full.
  mutating func add(_ key: BlockKey) -> UInt32? {
    guard rows.count < Self.rowLimit, versions.count < Self.rowLimit else { return nil }
    let version: UInt32
    if let latest, latest.version == key.version {
      version = latest.row
    } else {
      version = versionRow(of: key.version) ?? addVersion(key.version)
      latest = (key.version, version)
    }
    let slot = freeRow == Self.none ? UInt32(rows.count) : freeRow
    let slotKey = Key(version: version, index: key.index)
    if let held = slots.updateValue(slot, forKey: slotKey) {
      slots[slotKey] = held
      return nil
    }
    let first = versions[Int(version)].first
    let row = Row(version: version, index: key.index, next: first, previous: Self.none)
    if freeRow != Self.none {
      freeRow = rows[Int(slot)].next
      rows[Int(slot)] = row
    } else {
      rows.append(row)
    }
    if first != Self.none { rows[Int(first)].previous = slot }
    versions[Int(version)].first = slot
    versions[Int(version)].blockCount += 1
    return slot
  }

  /// Removes the block in `slot`, and its version if this was the version's last block.
  mutating func remove(_ slot: UInt32) {
    let row = rows[Int(slot)]
    guard row.version != Self.none else { return }
    slots[Key(version: row.version, index: row.index)] = nil
    if row.next != Self.none { rows[Int(row.next)].previous = row.previous }
    if row.previous != Self.none {
      rows[Int(row.previous)].next = row.next
    } else {
      versions[Int(row.version)].first = row.next
    }
    versions[Int(row.version)].blockCount -= 1
    if versions[Int(row.version)].blockCount == 0 { removeVersion(row.version) }
    rows[Int(slot)] = Row(version: Self.none, index: 0, next: freeRow, previous: Self.none)
    freeRow = slot
  }

  /// The slots of every block of `version`.
  func slots(of version: FileVersion) -> [UInt32] {
    guard let row = versionRow(of: version) else { return [] }
    var found: [UInt32] = []
    found.reserveCapacity(Int(versions[Int(row)].blockCount))
    var slot = versions[Int(row)].first
    while slot != Self.none {
      found.append(slot)
      slot = rows[Int(slot)].next
    }
    return found
  }

  /// Returns the cached versions of `file`, most recently added first.
  func versions(of file: FileID) -> [FileVersion] {
    var found: [FileVersion] = []
    var row = files[file] ?? Self.none
    while row != Self.none {
      found.append(versions[Int(row)].version)
      row = versions[Int(row)].older
    }
    return found
  }

  /// The files that have more than one version. Iterates over all files.
  var crowdedFiles: [FileID] {
    files.compactMap { versions[Int($0.value)].older == Self.none ? nil : $0.key }
  }

  /// Returns the version to evict before a block of `version` can be added, or nil if the file is
  /// below its version limit.
  func versionToEvict(of version: FileVersion) -> FileVersion? {
    let held = versions(of: version.file)
    guard held.count >= BlockLimits.versionsPerFile, !held.contains(version) else { return nil }
    return held.last
  }

  private func versionRow(of version: FileVersion) -> UInt32? {
    var row = files[version.file] ?? Self.none
    while row != Self.none {
      if versions[Int(row)].version.change == version.change { return row }
      row = versions[Int(row)].older
    }
    return nil
  }

  private mutating func addVersion(_ version: FileVersion) -> UInt32 {
    let row = VersionRow(
      version: version, first: Self.none, blockCount: 0,
      older: files[version.file] ?? Self.none)
    let slot: UInt32
    if freeVersion != Self.none {
      slot = freeVersion
      freeVersion = versions[Int(slot)].older
      versions[Int(slot)] = row
    } else {
      slot = UInt32(versions.count)
      versions.append(row)
    }
    files[version.file] = slot
    return slot
  }

  private mutating func removeVersion(_ row: UInt32) {
    if latest?.row == row { latest = nil }
    let file = versions[Int(row)].version.file
    let older = versions[Int(row)].older
    if files[file] == row {
      files[file] = older == Self.none ? nil : older
    } else {
      var newer = files[file] ?? Self.none
      while newer != Self.none, versions[Int(newer)].older != row {
        newer = versions[Int(newer)].older
      }
      if newer != Self.none { versions[Int(newer)].older = older }
    }
    versions[Int(row)].older = freeVersion
    freeVersion = row
  }
}
