import Support

/// The blocks that this node holds, and which of them it has announced.
///
/// The block store reports every block that it stores, evicts or drops. The announced set lags
/// behind the held set until ``takeDelta(limitBytes:)`` sends the difference, so a change and its
/// opposite cancel out. The summary and SYNC cover only the announced set. A member that received
/// every delta therefore has exactly the digest in the last one, however many changes are pending.
///
/// When too many changes are pending, they are marked as announced without a delta. Other members
/// see the digest change and learn the details by SYNC.
public struct Holdings: Sendable {
  private struct Entry: Sendable {
    var held = BlockBitmap()
    var announced = BlockBitmap()
    /// Whether the version is in `pending`.
    var isPending = false
  }

  /// The summary that other members compare with their view.
  public private(set) var summary: AvailabilitySummary
  /// The number of blocks held.
  public private(set) var blockCount = 0

  private let versionLimit: Int
  private let pendingLimit: Int
  private var entries = VersionTable<Entry>()
  /// The versions that changed since they were last announced in full, oldest first.
  private var pending: [FileVersion] = []
  /// The sequence number of the last delta.
  private var sentSequence: UInt64 = 0

  /// Creates empty holdings.
  /// - Parameters:
  ///   - generation: a random number chosen at process start, such as `MemberRecord.boot`.
  ///   - versionLimit: the maximum number of versions, at up to 190 bytes each plus 8 for each
  ///     further run. Blocks of further versions are not listed.
  ///   - pendingLimit: the maximum number of versions with pending changes, and of runs in one
  ///     change. A higher limit causes fewer SYNCs, but lets the announced set lag further behind.
  public init(generation: UInt64, versionLimit: Int = 1 << 20, pendingLimit: Int = 4096) {
    summary = AvailabilitySummary(generation: generation, sequence: 0, digest: 0)
    self.versionLimit = versionLimit
    self.pendingLimit = pendingLimit
  }

  /// Returns whether this member has cached the block.
  public func contains(_ key: BlockKey) -> Bool { blocks(of: key.version).contains(key.index) }

  /// Returns the cached blocks of `version`.
  public func blocks(of version: FileVersion) -> BlockBitmap {
    entries[version]?.held ?? BlockBitmap()
  }

  /// The versions with at least one held block, in a deterministic order.
  public var versions: [FileVersion] {
    entries.shards().flatMap { shard in
      shard.filter { !$0.value.held.isEmpty }.keys.sorted { $0.precedes($1) }
    }
  }

  /// The table sizes (docs/internals/code.md).
  public var tableSizes: [TableSize] {
    [TableSize("held_versions", entries.count), TableSize("unannounced_versions", pending.count)]
  }

  // MARK: Changes

  /// Records that the block store holds a block. Returns whether it was newly listed.
  @discardableResult
  public mutating func insert(_ key: BlockKey) -> Bool {
    guard list(key) else { return false }
    markPending(key.version)
    return true
  }

  /// Records that the block store no longer holds a block. Returns whether it was listed.
  @discardableResult
  public mutating func remove(_ key: BlockKey) -> Bool {
    guard contains(key) else { return false }
    entries.update(key.version) { $0?.held.remove(key.index) }
    blockCount -= 1
    markPending(key.version)
    return true
  }

  /// Records that the block store dropped every block of `version`.
  public mutating func removeVersion(_ version: FileVersion) {
    blockCount -= blocks(of: version).count
    entries.update(version) { $0?.held = BlockBitmap() }
    markPending(version)
  }

  /// Loads the block store's blocks at startup, in any order. The next delta carries only the new
  /// summary, because other members pull from a new member anyway.
  public mutating func load(_ keys: some Sequence<BlockKey>) {
    var changed: Set<FileVersion> = []
    for key in keys where list(key) { changed.insert(key.version) }
    for version in changed { announce(blocks(of: version), of: version) }
    if !changed.isEmpty { summary.sequence += 1 }
  }

  /// Lists a block as held. Returns false if it was already listed or there are too many versions.
  private mutating func list(_ key: BlockKey) -> Bool {
    guard !contains(key), entries.count < versionLimit || entries[key.version] != nil else {
      return false
    }
    entries.update(key.version) { entry in
      if entry == nil { entry = Entry() }
      entry?.held.insert(key.index)
    }
    blockCount += 1
    return true
  }

  private mutating func markPending(_ version: FileVersion) {
    guard entries[version]?.isPending == false else { return }
    entries.update(version) { $0?.isPending = true }
    pending.append(version)
    guard pending.count > pendingLimit else { return }
    for version in pending { announce(blocks(of: version), of: version) }
    summary.sequence += 1
    releaseAnnounced()
  }

  /// Replaces the announced blocks of a version and updates the digest.
  private mutating func announce(_ blocks: BlockBitmap, of version: FileVersion) {
    summary.digest &-= VersionBlocks(version: version, blocks: announced(of: version)).digest
    summary.digest &+= VersionBlocks(version: version, blocks: blocks).digest
    entries.update(version) { $0?.announced = blocks }
  }

  private func announced(of version: FileVersion) -> BlockBitmap {
    entries[version]?.announced ?? BlockBitmap()
  }

  /// Removes the fully announced versions from `pending`, and forgets those without blocks.
  private mutating func releaseAnnounced() {
    var unfinished: [FileVersion] = []
    for version in pending {
      let held = blocks(of: version)
      if held == announced(of: version) {
        entries.update(version) { $0 = held.isEmpty ? nil : Entry(held: held, announced: held) }
      } else {
        unfinished.append(version)
      }
    }
    pending = unfinished
  }

  // MARK: Gossip

  /// A gossip payload that only repeats the summary, or nil if changes are pending.
  /// Send it with every probe; it is the only way to detect the loss of the last delta.
  public var reminder: [UInt8]? {
    guard pending.isEmpty, summary.sequence == sentSequence else { return nil }
    return AvailabilityDelta(summary: summary).encoded
  }

  /// Returns the next gossip payload, or nil if nothing changed.
  ///
  /// Removals come first, because a stale claim causes a failed request, whereas an unannounced
  /// block is merely unused. Within each kind, the oldest change comes first. What does not fit is
  /// left for the next call, so the caller controls the gossip bandwidth.
  /// - Parameter limitBytes: the maximum size, at least 64. A delta of 900 bytes carries 32 small
  ///   files, or about 250 isolated blocks of a large one.
  public mutating func takeDelta(limitBytes: Int) -> [UInt8]? {
    let previousDigest = summary.digest
    var remainingBytes =
      min(limitBytes, AvailabilityDelta.limitBytes) - AvailabilityDelta.headerBytes
    let removed = takeChanges(isAddition: false, fitting: &remainingBytes)
    let added = takeChanges(isAddition: true, fitting: &remainingBytes)
    releaseAnnounced()
    if summary.digest != previousDigest { summary.sequence += 1 }
    guard summary.sequence != sentSequence else { return nil }
    sentSequence = summary.sequence
    return AvailabilityDelta(summary: summary, removed: removed, added: added).encoded
  }

  /// Marks the pending additions or removals that fit as announced, and returns them.
  private mutating func takeChanges(
    isAddition: Bool, fitting remainingBytes: inout Int
  ) -> [VersionBlocks] {
    var taken: [VersionBlocks] = []
    for version in pending {
      let held = blocks(of: version)
      var known = announced(of: version)
      // One run announces that a version is gone, however scattered its blocks were.
      let gone = held.isEmpty && !known.isEmpty ? BlockBitmap(.everything) : known
      let change = isAddition ? held.subtracting(known) : gone.subtracting(held)
      if change.isEmpty { continue }
      if change.runs.count > pendingLimit {
        announce(held, of: version)
        continue
      }
      let entry = VersionBlocks(version: version, blocks: change)
      guard let part = entry.prefix(fitting: &remainingBytes) else { break }
      if isAddition { known.formUnion(part.blocks) } else { known.subtract(part.blocks) }
      announce(known, of: version)
      taken.append(part)
    }
    return taken
  }

  // MARK: SYNC

  /// Returns the response to another member's request. The cost is proportional to the page plus
  /// 1/256 of the versions. No state is kept about the requester.
  public func response(to request: SyncRequest) -> SyncResponse {
    let isCurrent = request.digest == summary.digest
    return SyncResponse(summary: summary, page: isCurrent ? nil : page(from: request.start))
  }

  private func page(from start: BlockKey) -> SyncResponse.Page {
    var page = SyncResponse.Page()
    var remainingBytes = SyncResponse.limitBytes - SyncResponse.headerBytes
    for shard in entries.shards(from: start.version) {
      let versions = shard.keys.filter { !$0.precedes(start.version) }
      for version in versions.sorted(by: { $0.precedes($1) }) {
        var blocks = announced(of: version)
        if version == start.version {
          blocks = blocks.intersection(BlockRun(first: start.index, last: .max))
        }
        let part = VersionBlocks(version: version, blocks: blocks).prefix(fitting: &remainingBytes)
        if let part { page.entries.append(part) }
        if (part?.blocks.runs.count ?? 0) < blocks.runs.count {
          let index = part?.blocks.runs.last.map { $0.last + 1 } ?? 0
          page.next = BlockKey(version: version, index: index)
          return page
        }
      }
    }
    return page
  }
}
