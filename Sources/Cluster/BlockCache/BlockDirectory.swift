import Support

/// Assigns each cached block a small integer, its slot, and looks blocks up by key, version or
/// file. The owner stores its per-block data in an array indexed by slot.
///
/// A version takes 44 to 48 bytes, and a block 16. All blocks of a version but one take 12 more in
/// a dictionary (16 to 32 with spare capacity). The blocks of a version and the versions of a file
/// are in linked lists, so removing either needs no search. Every operation takes constant time,
/// apart from walking a file's versions (at most ``BlockLimits/versionsPerFile``).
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
    /// The previous version in the same bucket, or the next free row.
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
  /// By a hash of the file, the most recently added version. The count is a power of two.
  private var buckets: ContiguousArray<UInt32> = [none]
  /// The slot of each block other than its version's `first`. A small file thus needs no entry.
  private var slots: [Key: UInt32] = [:]
  private var freeRow = none
  private var freeVersion = none
  /// Caches the version of the last added block, because blocks of one version usually arrive
  /// together.
  private var latest: (version: FileVersion, row: UInt32)?

  /// The number of blocks.
  private(set) var count = 0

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
    return slot(of: key.index, in: version)
  }

  private func slot(of index: UInt32, in version: UInt32) -> UInt32? {
    let first = versions[Int(version)].first
    guard first != Self.none else { return nil }
    return rows[Int(first)].index == index ? first : slots[Key(version: version, index: index)]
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
    guard self.slot(of: key.index, in: version) == nil else { return nil }
    let slot = freeRow == Self.none ? UInt32(rows.count) : freeRow
    let first = versions[Int(version)].first
    let row = Row(version: version, index: key.index, next: first, previous: Self.none)
    if freeRow != Self.none {
      freeRow = rows[Int(slot)].next
      rows[Int(slot)] = row
    } else {
      rows.append(row)
    }
    if first != Self.none {
      rows[Int(first)].previous = slot
      slots[Key(version: version, index: rows[Int(first)].index)] = first
    }
    count += 1
    versions[Int(version)].first = slot
    versions[Int(version)].blockCount += 1
    return slot
  }

  /// Removes the block in `slot`, and its version if this was the version's last block.
  mutating func remove(_ slot: UInt32) {
    let row = rows[Int(slot)]
    guard row.version != Self.none else { return }
    // If this is the version's first block, the next one takes its place and leaves `slots`.
    let listed = row.previous == Self.none ? row.next : slot
    if listed != Self.none {
      slots[Key(version: row.version, index: rows[Int(listed)].index)] = nil
    }
    count -= 1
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
    var row = buckets[bucket(of: file)]
    while row != Self.none {
      if versions[Int(row)].version.file == file { found.append(versions[Int(row)].version) }
      row = versions[Int(row)].older
    }
    return found
  }

  /// The files that have more than one version. Iterates over all files.
  var crowdedFiles: [FileID] {
    versions.compactMap { row in
      guard row.blockCount > 0, row.older != Self.none else { return nil }
      let held = versions(of: row.version.file)
      return held.count > 1 && held.first == row.version ? row.version.file : nil
    }
  }

  /// Returns the version to evict before a block of `version` can be added, or nil if the file is
  /// below its version limit.
  func versionToEvict(of version: FileVersion) -> FileVersion? {
    let held = versions(of: version.file)
    guard held.count >= BlockLimits.versionsPerFile, !held.contains(version) else { return nil }
    return held.last
  }

  private func versionRow(of version: FileVersion) -> UInt32? {
    var row = buckets[bucket(of: version.file)]
    while row != Self.none {
      if versions[Int(row)].version == version { return row }
      row = versions[Int(row)].older
    }
    return nil
  }

  private func bucket(of file: FileID) -> Int { file.quickHash(seed: 0) & (buckets.count - 1) }

  /// Doubles the number of buckets. The versions of each file keep their order.
  private mutating func growBuckets() {
    let old = buckets
    buckets = ContiguousArray(repeating: Self.none, count: 2 * old.count)
    var chain: [UInt32] = []
    for var next in old {
      while next != Self.none {
        chain.append(next)
        next = versions[Int(next)].older
      }
      while let row = chain.popLast() {
        let bucket = bucket(of: versions[Int(row)].version.file)
        versions[Int(row)].older = buckets[bucket]
        buckets[bucket] = row
      }
    }
  }

  private mutating func addVersion(_ version: FileVersion) -> UInt32 {
    if versions.count > buckets.count { growBuckets() }
    let row = VersionRow(
      version: version, first: Self.none, blockCount: 0,
      older: buckets[bucket(of: version.file)])
    let slot: UInt32
    if freeVersion != Self.none {
      slot = freeVersion
      freeVersion = versions[Int(slot)].older
      versions[Int(slot)] = row
    } else {
      slot = UInt32(versions.count)
      versions.append(row)
    }
    buckets[bucket(of: version.file)] = slot
    return slot
  }

  private mutating func removeVersion(_ row: UInt32) {
    if latest?.row == row { latest = nil }
    let file = versions[Int(row)].version.file
    let older = versions[Int(row)].older
    if buckets[bucket(of: file)] == row {
      buckets[bucket(of: file)] = older
    } else {
      var newer = buckets[bucket(of: file)]
      while newer != Self.none, versions[Int(newer)].older != row {
        newer = versions[Int(newer)].older
      }
      if newer != Self.none { versions[Int(newer)].older = older }
    }
    versions[Int(row)].older = freeVersion
    freeVersion = row
  }
}
