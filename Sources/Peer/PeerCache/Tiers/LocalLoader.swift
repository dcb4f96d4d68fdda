import ClusterWire
import NIOCore
import NIOPosix
import Support
import Synchronization

/// Runs the loads of the tiers on this node in the thread pool, and accounts for their hits.
final class LocalLoader: Sendable {
  private let exchange: BlockExchange
  private let loadedBytes = Atomic(0)

  init(exchange: BlockExchange) { self.exchange = exchange }

  /// Returns the number of bytes that have been loaded since the previous call.
  func takeLoadedBytes() -> Int { loadedBytes.exchange(0, ordering: .relaxed) }

  /// Loads one block of a request into the memory cache, and finishes its load.
  /// - Parameters:
  ///   - next: takes over the block if it cannot be read.
  ///   - read: returns the decompressed block. It runs on a thread that may block.
  func load(
    _ key: BlockKey, for request: TierRequest, from source: BlockSource,
    else next: @escaping BlockTier.Fallback, read: @escaping @Sendable () -> ByteBuffer?
  ) {
    let since = exchange.reads.isOn ? MonotonicClock.now() : nil
    exchange.threads.submit { [self] work in
      guard work == .active, let plain = read() else {
        return next(
          TierRequest(keys: [key], file: request.file, isDemand: request.isDemand, isRetry: true))
      }
      exchange.held.keepInMemory(plain, for: key)
      loadedBytes.wrappingAdd(plain.readableBytes, ordering: .relaxed)
      if let since { record(key, of: request.file, since: since) }
      exchange.loads.finish(key, .success(LoadedBlock(bytes: plain, source: source)))
    }
  }

  /// Records a local cache hit in the read trace.
  private func record(_ key: BlockKey, of file: BlockFile, since: Instant) {
    exchange.reads.add(
      ReadLog.Arrival(
        key: key, handle: Array(file.objectID.wire.readableBytesView), size: file.size,
        blockBytes: file.blockBytes, source: .here,
        use: exchange.loads.isDemand(key) ? .waited : .ahead, wantedAt: since),
      now: MonotonicClock.now())
  }
}
