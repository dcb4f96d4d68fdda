import BlockCache
import Dispatch

/// Detects that the cache directory was removed, emptied, replaced or remounted, and recovers.
///
///     attached ── a check finds the lock file or a segment missing ─▶ detached: holds nothing
///        ▲                                                                │
///        └──────────── a later check repeats the whole set-up ◀───────────┘
///
/// The set-up waits for the next check so that it does not interfere with a running `rm -r`.
extension BlockStore {
  /// The result of one check of the directory.
  public enum DirectoryStatus: Hashable, Sendable {
    case intact
    /// The directory was found to be lost. The store holds no blocks on disk any more.
    case lost
    /// The set-up failed. The next check tries again.
    case unusable(BlockStoreError)
    /// The directory is set up again. The store holds the blocks that were found in it.
    case restored
  }

  /// Checks the directory, or sets it up if the store is new or has found it lost. Blocks the
  /// caller. Costs two system calls for each segment, of which there are about 256 at most.
  public func checkDirectory() -> DirectoryStatus {
    writer.dispatchQueue.sync { () -> DirectoryStatus in
      let (isClosed, isDetached, segments) = state.withLock {
        ($0.isClosed, $0.isDetached, Array($0.files.values))
      }
      if isClosed { return .intact }
      if isDetached {
        do throws(BlockStoreError) {
          try reopen()
          return .restored
        } catch {
          return .unusable(error)
        }
      }
      let directory = directory
      guard directory.isLost || segments.contains(where: directory.hasLost) else { return .intact }
      // Closing a deleted segment can take long, so it happens after the lock is released.
      withExtendedLifetime(segments) {
        state.withLock { state in
          let empty = BlockIndex(limits: state.index.limits)
          state.replace(index: empty, files: [:])
          state.isDetached = true
        }
      }
      return .lost
    }
  }
}

extension BlockStore.State {
  /// Replaces the segment files. Pinned files stay pinned; all references to the old segments are
  /// dropped.
  mutating func replace(index newIndex: BlockIndex, files newFiles: [UInt64: SegmentFile]) {
    let pinned = index.table.pinnedFiles
    index = newIndex
    files = newFiles
    for file in pinned { index.table.setPinned(true, file) }
    retryAt = nil
    fullAt = nil
  }
}
