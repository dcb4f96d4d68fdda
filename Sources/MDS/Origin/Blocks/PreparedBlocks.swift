import BlockCache
import Dispatch
import Support

/// The blocks that the MDS has recently read, compressed and signed, and those that a thread is
/// preparing now. Concurrent requests for a block share one preparation.
final class PreparedBlocks: Sendable {
  private struct State {
    var ready = RecentBlocks(
      limitBytes: OriginBudget.machine.cacheBytes, limitCount: RecentBlocks.daemonLimitCount)
    var pending: [BlockKey: DispatchGroup] = [:]
    /// Uploads that wait for a block. Each holds an upload slot but no thread.
    var deferred: [BlockKey: [@Sendable () -> Void]] = [:]
  }

  private enum Step {
    case use(StoredBlock)
    case wait(DispatchGroup)
    case prepare([BlockKey], DispatchGroup)
  }

  private let state = TableLock(State())

  /// Returns a block. Waits while another thread prepares it.
  /// - Parameters:
  ///   - last: the index of the last block that may be prepared together with this one.
  ///   - prepare: receives `key` and the following blocks that nobody has prepared yet. It returns
  ///     the blocks for a prefix of them, at least one.
  func block(
    _ key: BlockKey, through last: UInt32,
    prepare: ([BlockKey]) throws(OriginFailure) -> [StoredBlock]
  ) throws(OriginFailure) -> StoredBlock {
    while true {
      switch step(for: key, through: last) {
      case .use(let block): return block
      case .wait(let group): group.wait()
      case .prepare(let keys, let group):
        defer {
          let deferred = state.withLock { state in
            for key in keys { state.pending[key] = nil }
            return keys.flatMap { state.deferred.removeValue(forKey: $0) ?? [] }
          }
          group.leave()
          for resume in deferred { resume() }
        }
        let blocks = try prepare(keys)
        state.withLock { state in
          for (key, block) in zip(keys, blocks) { state.ready.insert(block, for: key) }
        }
        return blocks[0]
      }
    }
  }

  /// Returns whether a block is being prepared. If so, `resume` is called when that has succeeded
  /// or failed, and must not block.
  func defers(_ key: BlockKey, resume: @escaping @Sendable () -> Void) -> Bool {
    state.withLock { state in
      guard state.pending[key] != nil else { return false }
      state.deferred[key, default: []].append(resume)
      return true
    }
  }

  private func step(for key: BlockKey, through last: UInt32) -> Step {
    state.withLock { state -> Step in
      if let block = state.ready[key] { return .use(block) }
      if let group = state.pending[key] { return .wait(group) }
      let group = DispatchGroup()
      group.enter()
      var keys: [BlockKey] = []
      for index in key.index...last {
        let next = BlockKey(version: key.version, index: index)
        guard state.ready[next] == nil, state.pending[next] == nil else { break }
        state.pending[next] = group
        keys.append(next)
      }
      return .prepare(keys, group)
    }
  }

  func isReady(_ key: BlockKey) -> Bool { state.withLock { $0.ready[key] != nil } }

  /// Marks a block for early eviction, because other peers will fetch it from its recipient.
  func recordSent(_ key: BlockKey) { state.withLock { $0.ready.recordSent(key) } }

  /// Releases the finished blocks.
  func removeAll() { state.withLock { $0.ready = State().ready } }

  var tableSizes: [TableSize] {
    state.withLock { state -> [TableSize] in
      [
        TableSize("recent_blocks", state.ready.count),
        TableSize("block_preparations", state.pending.count),
      ]
    }
  }
}
