import Glibc
import Support

/// Measures what reads wait for. A read of blocks that are in memory never gets here.
package final class ReadWaits: Sendable {
  /// The time that some waits cover, in which those that overlap count once.
  package struct Span: Equatable, Sendable {
    package private(set) var total = Duration.zero
    private var end = Instant.zero

    /// Adds a wait that has just ended.
    mutating func add(from start: Instant, to now: Instant) {
      total += max(.zero, now - max(start, end))
      end = max(end, now)
    }
  }

  /// The times since the peer started.
  package struct Totals: Equatable, Sendable {
    /// Waits for blocks from the MDS or from other peers.
    package var network = Span()
    /// Waits for blocks in the disk cache.
    package var diskReads = Span()
    /// Waits during which fetches were delayed so that the disk could catch up.
    package var diskWrites = Span()
    /// The time that threads have spent loading from the disk cache, and the CPU time in it.
    package var loading = Duration.zero
    package var loadingCPU = Duration.zero
    fileprivate var delayedAt = Instant.zero
  }

  private let state = TableLock(Totals())

  package var totals: Totals { state.withLock { $0 } }

  /// Records that a reader's fetch is waiting for the disk to catch up.
  func recordDelay(now: Instant) { state.withLock { $0.delayedAt = now } }

  /// Records a wait that has just ended.
  func record(since start: Instant, for source: BlockSource) {
    let now = MonotonicClock.now()
    state.withLock { totals in
      switch source {
      case .memory: break
      case .disk: totals.diskReads.add(from: start, to: now)
      case _ where totals.delayedAt > start: totals.diskWrites.add(from: start, to: now)
      case .peer, .mds: totals.network.add(from: start, to: now)
      }
    }
  }

  /// Times a load from the disk cache, to tell waiting for the disk from decompressing.
  func loading<Value>(_ body: () -> Value) -> Value {
    let start = MonotonicClock.now()
    let usedBefore = Self.threadTime
    let value = body()
    let used = Self.threadTime - usedBefore
    let elapsed = MonotonicClock.now() - start
    state.withLock { totals in
      totals.loading += elapsed
      totals.loadingCPU += used
    }
    return value
  }

  private static var threadTime: Duration {
    var time = timespec()
    clock_gettime(CLOCK_THREAD_CPUTIME_ID, &time)
    return Duration(time)
  }
}
