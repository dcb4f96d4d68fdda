import Support

/// Pinned files, which are protected from eviction.
///
/// When a segment is reclaimed, its pinned blocks are moved to another segment, like blocks that
/// were read. A segment that consists mostly of pinned blocks is skipped and becomes the newest in
/// its log. The quota still takes precedence: if pinned blocks fill the cache, the oldest are
/// evicted.
extension RecordTable {
  /// Pins or unpins the blocks of every version of a file, including blocks cached later.
  public mutating func setPinned(_ isPinned: Bool, _ file: FileID) {
    if isPinned { pinned.insert(file) } else { pinned.remove(file) }
  }

  /// The pinned files, whether or not any of their blocks are cached.
  public var pinnedFiles: Set<FileID> { pinned }

  /// The total size of the records that pinned blocks need. Iterates over all of them.
  public var pinnedBytes: Int {
    let slots = pinned.flatMap(directory.versions(of:)).flatMap(directory.slots(of:))
    return Set(slots + slots.compactMap(holder(for:))).reduce(0) {
      $0 + entries[Int($1)].recordBytes
    }
  }

  /// Whether a record belongs to a pinned block, or has the data of one.
  func isPinned(_ slot: UInt32) -> Bool {
    func isOfPinnedFile(_ slot: UInt32) -> Bool {
      directory.key(of: slot).map { pinned.contains($0.version.file) } == true
    }
    guard !pinned.isEmpty else { return false }
    return isOfPinnedFile(slot)
      || !entries[Int(slot)][.link] && contents.others(than: slot).contains(where: isOfPinnedFile)
  }

  /// Whether pinned blocks make up more than three quarters of the segment.
  func isMostlyPinned(_ row: UInt32) -> Bool {
    guard !pinned.isEmpty, let segment = segments[Int(row)] else { return false }
    let bytes = liveSlots(of: row).filter(isPinned)
      .reduce(0) { $0 + entries[Int($1)].recordBytes }
    return bytes > segment.bytes / 4 * 3
  }
}
