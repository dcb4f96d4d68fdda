import ClusterNode
import Support
import Synchronization

/// The block and file operations that jobs use.
extension BlockExchange {
  /// The result of verifying a cached block.
  enum Finding: Equatable {
    /// The block is not in the disk cache.
    case absent
    /// The block matches the MDS's manifest, and has this uncompressed size.
    case good(bytes: Int)
    /// The block failed verification and was evicted.
    case corrupt
    /// The peer has not registered since its start, so it lacks the MDS's key.
    case unverifiable
  }

  /// Reads a block from the disk cache and verifies it against the MDS's manifest. Blocks on disk
  /// I/O.
  func verify(_ key: BlockKey) -> Finding {
    guard store.contains(key) else { return .absent }
    guard let verifier else { return .unverifiable }
    let corruptCount = store.corruptCount
    guard let block = store.read(key) else {
      // The block may also have been evicted just now.
      return store.corruptCount > corruptCount ? .corrupt : .absent
    }
    if let wire = block.wire(index: key.index), verifier.open(wire, as: key) != nil {
      return .good(bytes: block.uncompressedBytes)
    }
    store.drop(key)
    return .corrupt
  }

  /// Ensures that a block that is missing from the disk cache is written no later than its next
  /// read. It may still be in RAM if its record was corrupt or the disk was too slow when it
  /// arrived.
  func storeAgain(_ key: BlockKey) {
    if let block = recentBlock(key) {
      let now = MonotonicClock.now()
      if offer(block, for: key, requestedAt: now) { store.scheduleWriter() }
      gate.recordCached(key.version.file, requestedAt: now)
    } else {
      // The copy in RAM has no manifest and cannot be stored, so force a new fetch.
      memory.remove(key)
    }
  }

  /// Evicts a file from RAM and disk. Other peers learn of it in the next announcement.
  func forget(_ version: FileVersion) {
    state.withLock { $0.exchange.forgetHolders(of: version) }
    recent.withLock { $0.removeAll { $0.version == version } }
    memory.remove(version)
    store.remove(file: version.file)
    state.withLock { $0.holdings.removeVersion(version) }
  }
}
