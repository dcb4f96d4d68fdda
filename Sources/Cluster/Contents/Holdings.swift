import Support

/// The blocks that this node holds, and which of them it has announced.
///
/// The block store reports every block that it stores, evicts or drops. The **announced** set lags
/// behind the held set by the pending changes:
///
///     announced = (held − added) ∪ removed          added ⊆ held, removed ∩ held = ∅
///
///     insert: removed → nothing   else → added      a change and its opposite cancel out,
///     remove: added → nothing     else → removed    whatever happened in between
///     takeDelta: some of added and removed → the next delta
///
/// All digests cover the announced set. A member that received every delta therefore has exactly
/// the root in the last one, however many changes are pending, and a different root always means
/// that something was lost.
///
/// Changes that exceed ``HoldingsLimits`` are marked as announced without a delta. Other members
/// see the root change and learn the details by anti-entropy.
public struct Holdings: Sendable {
  struct Held: Sendable {
    var blocks = BlockBitmap()
    /// The ``DigestTree/term(of:_:)`` of the announced blocks; 0 if there are none.
    var announced: UInt64 = 0
  }

  struct Pending: Sendable {
    var added = BlockBitmap()
    var removed = BlockBitmap()

    var isEmpty: Bool { added.isEmpty && removed.isEmpty }
    var words: Int { max(added.storedWords, removed.storedWords) }
  }

  /// See ``ContentsSummary/generation``.
  public let generation: UInt64
  /// The memory limits.
  public let limits: HoldingsLimits
  /// The number of deltas produced.
  public internal(set) var sequence: UInt64 = 0
  /// The number of blocks held.
  public private(set) var blockCount = 0
  /// The number of listed versions: those with blocks, and those whose removal is not yet
  /// announced.
  public private(set) var versionCount = 0
  /// The number of blocks that were not listed because of ``HoldingsLimits/versions`` or
  /// ``BlockBitmap/wordLimit``.
  public private(set) var unlistedBlocks: UInt64 = 0
  /// The number of times changes were left to anti-entropy.
  public internal(set) var summarised: UInt64 = 0

  /// The listed versions, indexed by ``DigestTree/bucket(of:)``.
  var buckets = ContiguousArray<[FileVersion: Held]>(repeating: [:], count: DigestTree.bucketCount)
  /// The digests of the announced set.
  var tree = DigestTree()
  /// The root in the last delta.
  var lastSentRoot = DigestTree.emptyRoot
  var pending: [FileVersion: Pending] = [:]
  /// The keys of `pending`, oldest first.
  var order: ContiguousArray<FileVersion> = []
  /// Versions for which only a digest will be sent.
  var digests: ContiguousArray<FileVersion> = []
  /// The number of version digests computed, a measure of the cost of maintaining the tree.
  var computedTerms = 0

  /// Creates empty holdings.
  /// - Parameter generation: a random number chosen at process start, such as `MemberRecord.boot`.
  public init(generation: UInt64, limits: HoldingsLimits = HoldingsLimits()) {
    self.generation = generation
    self.limits = limits
  }

  /// Returns whether this member has cached the block.
  public func contains(_ key: BlockKey) -> Bool {
    buckets[DigestTree.bucket(of: key.version)][key.version]?.blocks.contains(key.index) ?? false
  }

  /// Returns the cached blocks of `version`.
  public func blocks(of version: FileVersion) -> BlockBitmap {
    buckets[DigestTree.bucket(of: version)][version]?.blocks ?? BlockBitmap()
  }

  /// The versions with at least one held block, in a deterministic order.
  public var versions: [FileVersion] {
    buckets.flatMap { bucket in
      bucket.filter { !$0.value.blocks.isEmpty }.keys.sorted { $0.precedes($1) }
    }
  }

  /// The summary that other members compare with their view.
  public var summary: ContentsSummary {
    ContentsSummary(generation: generation, sequence: sequence, root: tree.root)
  }

  /// The summary as a gossip payload for ``ContentsView/apply(_:from:now:)``. Broadcast it every
  /// few seconds while no deltas are sent; it is the only way to detect the loss of the last delta.
  public var announcement: [UInt8] { ContentsAnnouncement.encoded(summary) }

  /// The `announcement`, or nil if repeating it is pointless because changes are pending or nothing
  /// is held.
  public var reminder: [UInt8]? { hasNews || blockCount == 0 ? nil : announcement }

  /// Whether ``takeDelta(limitBytes:)`` has changes to send.
  public var hasNews: Bool { !pending.isEmpty || !digests.isEmpty || tree.root != lastSentRoot }

  /// Records that the block store holds a block. Returns whether it was newly listed.
  @discardableResult
  public mutating func insert(_ key: BlockKey) -> Bool {
    let bucket = DigestTree.bucket(of: key.version)
    guard list(key, in: bucket) else { return false }
    note(key.version) { pending in
      if !pending.removed.remove(key.index) { pending.added.insert(key.index) }
    }
    return true
  }

  /// Records that the block store no longer holds a block. Returns whether it was listed.
  @discardableResult
  public mutating func remove(_ key: BlockKey) -> Bool {
    let bucket = DigestTree.bucket(of: key.version)
    guard buckets[bucket][key.version]?.blocks.remove(key.index) == true else { return false }
    blockCount -= 1
    note(key.version) { pending in
      if !pending.added.remove(key.index) { pending.removed.insert(key.index) }
    }
    return true
  }

  /// Records that the block store dropped every block of `version`.
  public mutating func removeVersion(_ version: FileVersion) {
    let bucket = DigestTree.bucket(of: version)
    guard var blocks = buckets[bucket][version]?.blocks, !blocks.isEmpty else { return }
    blockCount -= blocks.count
    buckets[bucket][version]?.blocks = BlockBitmap()
    note(version) { pending in
      blocks.subtract(pending.added)
      pending.added = BlockBitmap()
      pending.removed.formUnion(blocks)
    }
  }

  /// Loads the block store's contents at startup. Any order works, but grouping by version is
  /// fastest. No deltas are produced, because other members pull from a new member anyway.
  public mutating func load(_ keys: some Sequence<BlockKey>) {
    var touched: Set<FileVersion> = []
    var gathered = BlockBitmap()
    var current: FileVersion?
    for key in keys {
      if key.version != current {
        if let current { list(gathered, of: current) }
        gathered = BlockBitmap()
        current = key.version
        touched.insert(key.version)
      }
      if !gathered.insert(key.index), !gathered.contains(key.index) { unlistedBlocks += 1 }
    }
    if let current { list(gathered, of: current) }
    for version in touched {
      pending[version] = nil
      refresh(version)
    }
    order.removeAll { pending[$0] == nil }
  }

  /// Lists a block as held. Returns false if it was already listed or a limit prevents it.
  private mutating func list(_ key: BlockKey, in bucket: Int) -> Bool {
    guard hasCapacity(for: key.version, in: bucket) else {
      unlistedBlocks += 1
      return false
    }
    let inserted = buckets[bucket][key.version, default: Held()].blocks.insert(key.index)
    if inserted {
      blockCount += 1
    } else if buckets[bucket][key.version]?.blocks.contains(key.index) == false {
      unlistedBlocks += 1
    }
    return inserted
  }

  /// Lists blocks of one version: individually if there are few, otherwise by set union.
  private mutating func list(_ blocks: BlockBitmap, of version: FileVersion) {
    let bucket = DigestTree.bucket(of: version)
    let count = blocks.count
    guard count > 64 else {
      for run in blocks.runs {
        for index in run.first...run.last {
          _ = list(BlockKey(version: version, index: index), in: bucket)
        }
      }
      return
    }
    guard hasCapacity(for: version, in: bucket) else { return unlistedBlocks += UInt64(count) }
    let before = self.blocks(of: version).count
    let isWhole = buckets[bucket][version, default: Held()].blocks.formUnion(blocks)
    if !isWhole { unlistedBlocks += UInt64(count) }
    blockCount += self.blocks(of: version).count - before
  }

  /// Returns whether a version is listed or can be added. A new version is counted.
  private mutating func hasCapacity(for version: FileVersion, in bucket: Int) -> Bool {
    guard buckets[bucket][version] == nil else { return true }
    guard versionCount < limits.versions else { return false }
    versionCount += 1
    return true
  }

  /// Updates the pending changes of `version` and enforces the limits on them.
  private mutating func note(_ version: FileVersion, _ change: (inout Pending) -> Void) {
    let before = pending.count
    change(&pending[version, default: Pending()])
    if pending.count > before { order.append(version) }
    if pending[version]?.words ?? 0 > limits.pendingWordsPerVersion,
      !blocks(of: version).isEmpty
    {
      // A version with no blocks left is exempt, because one short entry announces that.
      leaveToAntiEntropy(version)
    } else if pending.count > limits.pendingVersions {
      summarised += 1
      let all = order
      order = []
      pending = [:]
      digests = []
      for version in all { refresh(version) }
    }
  }

  /// Discards the pending changes of `version` and queues only its digest.
  private mutating func leaveToAntiEntropy(_ version: FileVersion) {
    summarised += 1
    pending[version] = nil
    order.removeAll { $0 == version }
    refresh(version)
    guard !digests.contains(version), digests.count < limits.digests else { return }
    digests.append(version)
  }

  /// Returns the announced blocks of `version`.
  func announced(of version: FileVersion) -> BlockBitmap {
    var blocks = blocks(of: version)
    if let pending = pending[version] {
      blocks.subtract(pending.added)
      blocks.formUnion(pending.removed)
    }
    return blocks
  }

  /// Updates the digests from the announced blocks of `version`, and removes the version if nothing
  /// is held, announced or pending.
  mutating func refresh(_ version: FileVersion) {
    let bucket = DigestTree.bucket(of: version)
    guard let held = buckets[bucket][version] else { return }
    let term = DigestTree.term(of: version, announced(of: version))
    computedTerms += 1
    tree.replace(held.announced, by: term, in: bucket)
    if term == 0, held.blocks.isEmpty, pending[version] == nil {
      buckets[bucket][version] = nil
      versionCount -= 1
    } else {
      buckets[bucket][version]?.announced = term
    }
  }

  /// An estimate of the memory use in bytes: the bitmaps plus a dictionary entry at the lowest load
  /// factor, for each listed and each pending version.
  public var approximateBytes: Int {
    let rowBytes = MemoryLayout<(FileVersion, Held)>.stride * 8 / 3
    let pendingBytes = MemoryLayout<(FileVersion, Pending)>.stride * 8 / 3
    var total = MemoryLayout<Holdings>.size + DigestTree.bucketCount * 48
    for bucket in buckets {
      total += bucket.count * rowBytes
      for held in bucket.values { total += held.blocks.heapBytes }
    }
    for pending in pending.values {
      total += pendingBytes + pending.added.heapBytes + pending.removed.heapBytes
    }
    return total + 2 * (order.count + digests.count) * MemoryLayout<FileVersion>.stride
  }
}

extension Holdings {
  /// The table sizes (docs/design/state.md).
  public var tableSizes: [TableSize] {
    [
      TableSize("held_versions", versionCount),
      TableSize("unannounced_versions", pending.count + digests.count),
    ]
  }
}
