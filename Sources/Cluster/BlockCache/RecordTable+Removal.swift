import Support

/// A change of a record's state that the writer must make on disk.
public struct RecordMark: Hashable, Sendable {
  public var location: BlockLocation
  public var state: RecordHeader.State
}

/// Shared data, and the removal of blocks.
///
/// Each block has a record of its own. If its data is in the cache already, that record is a link.
/// Removing a block never affects another: its record stays, without a name, while links to it
/// remain. Only if data is evicted or corrupt do all blocks that share it go.
///
/// A block can also be stored as parts, each of which can be a link. It leaves together with them.
extension RecordTable {
  /// Returns the location of the data with this fingerprint, or nil.
  public func location(ofData fingerprint: UInt64) -> BlockLocation? {
    contents.holder(of: fingerprint).flatMap(location(of:))
  }

  /// Removes a block.
  public mutating func remove(_ key: BlockKey) {
    if let slot = directory.slot(of: key) { removeName(slot) }
  }

  /// Removes every block of a version.
  public mutating func remove(version: FileVersion) {
    for slot in directory.slots(of: version) { removeName(slot) }
  }

  /// Removes every version of a file.
  public mutating func remove(file: FileID) {
    for version in directory.versions(of: file) { remove(version: version) }
  }

  /// Removes a block with its data, and so every block that shares the data.
  /// - Parameter location: if given, nothing happens unless the block or its data is still there.
  /// - Returns: whether it was removed.
  @discardableResult
  public mutating func drop(_ key: BlockKey, at location: BlockLocation? = nil) -> Bool {
    guard let slot = directory.slot(of: key) else { return false }
    let dropped = group(of: slot).filter { location == nil || self.location(of: $0) == location }
    for slot in dropped.reversed() { erase(slot) }
    return !dropped.isEmpty
  }

  /// Returns the records that were removed or lost their name since the last call, in that order.
  public mutating func takeMarks() -> [RecordMark] {
    defer { marks = [] }
    return marks
  }

  /// Returns a slot with those of its parts, and the holders of their data.
  func group(of slot: UInt32) -> [UInt32] {
    guard entries[Int(slot)][.link] else { return [slot] }
    if let holder = holder(for: slot) { return [slot, holder] }
    return [slot] + parts(of: directory.key(of: slot)).flatMap { group(of: $0) }
  }

  /// Returns the slot that has the data of a link; nil for any other slot.
  func holder(for slot: UInt32) -> UInt32? {
    guard entries[Int(slot)][.link] else { return nil }
    return contents.holder(of: contents.fingerprint(of: slot)).flatMap {
      entries[Int($0)][.link] ? nil : $0
    }
  }

  private func parts(of key: BlockKey?) -> [UInt32] {
    guard let key, !key.isPart else { return [] }
    return directory.slots(of: key.version).filter {
      directory.key(of: $0).map { $0.isPart && $0.whole == key } == true
    }
  }

  /// The amount by which a slot changes `savedBytes`.
  func saving(by slot: UInt32) -> Int {
    if let holder = holder(for: slot) { return entries[Int(holder)].recordBytes }
    return directory.key(of: slot)?.isNameless == true ? -entries[Int(slot)].recordBytes : 0
  }

  mutating func mark(_ location: BlockLocation?, _ state: RecordHeader.State) {
    if let location { marks.append(RecordMark(location: location, state: state)) }
  }

  private mutating func removeName(_ slot: UInt32) {
    guard let key = directory.key(of: slot), !key.isNameless else { return }
    guard !entries[Int(slot)][.link], contents.isShared(slot) else { return erase(slot) }
    mark(location(of: slot), .nameless)
    segments[Int(entries[Int(slot)].segment)]?.isOutdated = true
    directory.remove(slot)
    let renamed = directory.add(BlockKey(version: BlockKey.namelessVersion, index: slot))
    assert(renamed == slot, "the directory reuses the slot that was freed last")
    savedBytes += saving(by: slot)
    left(key, hasParts: false)
  }

  mutating func erase(_ slot: UInt32) {
    mark(location(of: slot), .removed)
    forget(slot)
  }

  /// Takes a record out of the index, with whatever cannot exist without it.
  mutating func forget(_ slot: UInt32) {
    guard let key = directory.key(of: slot) else { return }
    let entry = entries[Int(slot)]
    let holder = holder(for: slot)
    let links = entry[.link] ? [] : Array(contents.others(than: slot))
    let hasParts = entry[.link] && contents.fingerprint(of: slot) == 0
    savedBytes -= saving(by: slot) + links.count * entry.recordBytes
    leave(slot)
    segments[Int(entry.segment)]?.isOutdated = true
    entries[Int(slot)].segment = BlockDirectory.none
    contents.remove(slot)
    directory.remove(slot)
    for link in links { erase(link) }
    if let holder, !contents.isShared(holder), directory.key(of: holder)?.isNameless == true {
      erase(holder)
    }
    if !key.isNameless { left(key, hasParts: hasParts) }
  }

  private mutating func left(_ key: BlockKey, hasParts: Bool) {
    guard !key.isPart else { return remove(key.whole) }
    if forgotten.count < 65_536 { forgotten.append(key) } else { hasLostForgotten = true }
    if hasParts { for part in parts(of: key) { removeName(part) } }
  }
}
