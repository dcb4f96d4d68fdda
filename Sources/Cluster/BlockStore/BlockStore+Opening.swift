import BlockCache
import Logging
import Synchronization

/// Opening a cache at startup, and again after its directory was lost.
extension BlockStore {
  convenience init(
    directory path: String, quotaBytes: Int, freeSpaceFloorBytes: Int, logger: Logger,
    options: Options
  ) throws(BlockStoreError) {
    let least = BlockIndexLimits.minimumQuotaBytes
    guard quotaBytes >= least else { throw .quotaTooSmall(bytes: quotaBytes, least: least) }
    var limits = BlockIndexLimits(
      quotaBytes: quotaBytes, freeSpaceFloorBytes: freeSpaceFloorBytes)
    if let segmentBytes = options.segmentBytes {
      limits = BlockIndexLimits(
        quotaBytes: quotaBytes, freeSpaceFloorBytes: freeSpaceFloorBytes,
        segmentBytes: segmentBytes)
    }
    let state = State(
      index: BlockIndex(limits: limits),
      queue: WriteQueue(limitBytes: options.queueBytes))
    self.init(
      directory: BlockStoreDirectory(unopened: path), state: state, options: options, logger: logger
    )
  }

  /// Sets the directory up and reads what it contains. Runs on the writer's queue.
  func reopen() throws(BlockStoreError) {
    let previous = directory
    // The lock file may still be the same one.
    previous.unlock()
    previous.recreateParents()
    let limits = state.withLock { $0.index.limits }
    let recovery = try CacheRecovery(
      path: previous.path, limits: limits, options: options, logger: logger)
    writer.directory = recovery.directory
    state.withLock { state in
      state.replace(index: recovery.index, files: recovery.files)
      state.isDetached = false
    }
    corruption.add(recovery.corruptCount)
    restorePins()
    writer.settle()
    warnOfSmallDisk(limits)
    savePins()
    reopenCount.wrappingAdd(1, ordering: .releasing)
  }

  /// Warns if the free-space floor will keep the cache from reaching its quota.
  private func warnOfSmallDisk(_ limits: BlockIndexLimits) {
    guard let freeBytes = try? options.io.freeBytes(of: directory.descriptor) else { return }
    let availableBytes = statistics.bytes + max(0, freeBytes - limits.freeSpaceFloorBytes)
    guard availableBytes < limits.quotaBytes else { return }
    logger.warning(
      "the disk has less free space than cache.bytes; the cache will not reach that size",
      metadata: [
        "path": "\(directory.path)", "roomBytes": "\(availableBytes)",
        "cacheBytes": "\(limits.quotaBytes)",
      ])
  }
}
