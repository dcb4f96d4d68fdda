import ClusterNode
import ClusterRPC
import ClusterWire
import NFSState
import NIOCore
import Support
import Swarm
import Synchronization

/// Fetches parts of blocks from the MDS for sparse readers.
///
/// A range has no signature and is trusted because the connection authenticates the MDS. It is
/// therefore neither cached nor passed on to other peers.
final class RangeFetcher: Sendable {
  /// Stops asking for ranges while the MDS keeps replying that the blocks are in demand. Otherwise
  /// each node of a large job would call the MDS once per block.
  struct Pacing: Sendable {
    /// The maximum number of requests that are skipped in a row. It bounds the blocks that are
    /// fetched in vain after the workload has changed.
    static let skipLimit = 64
    private var declined = 0
    private var skipsLeft = 0

    mutating func shouldAsk() -> Bool {
      guard skipsLeft > 0 else { return true }
      skipsLeft -= 1
      return false
    }

    mutating func replied(withData: Bool) {
      skipsLeft = withData ? 0 : declined
      declined = withData ? 0 : min(Self.skipLimit, declined + 1)
    }
  }

  /// It leaves a READ enough time to fetch the whole block instead.
  private static let timeout = TimeAmount.seconds(2)

  private let exchange: BlockExchange
  private let pacing = Mutex(Pacing())

  init(exchange: BlockExchange) { self.exchange = exchange }

  /// Fetches bytes of a block, unless another peer holds it or it is in demand.
  /// - Parameters:
  ///   - range: offsets within the block.
  ///   - completion: called once, on any thread, with nil if the caller must fetch the whole block.
  func fetch(
    _ range: Range<Int>, ofBlock index: UInt32, in file: BlockFile,
    completion: @escaping @Sendable (ByteBuffer?) -> Void
  ) {
    let key = BlockKey(version: file.version, index: index)
    guard exchange.withAvailability({ $0.holders(of: key).isEmpty }),
      pacing.withLock({ $0.shouldAsk() })
    else { return completion(nil) }
    let arguments = FETCH_RANGE1args(
      file: ExchangedFile(file, blockBytes: exchange.blockBytes).wire, index: index, range: range)
    exchange.links.call(BlockLinks.originLink, .FETCH_RANGE, arguments, timeout: Self.timeout) {
      [self] result in
      guard case .data(let bytes) = BlockExchange.opened(result, FETCH_RANGE1res.self),
        bytes.readableBytes == range.count
      else {
        pacing.withLock { $0.replied(withData: false) }
        exchange.counters.rangeFallbacks.wrappingAdd(1, ordering: .relaxed)
        return completion(nil)
      }
      pacing.withLock { $0.replied(withData: true) }
      exchange.counters.fetchedBytes.wrappingAdd(range.count, ordering: .relaxed)
      exchange.counters.fetchedRangeBytes.wrappingAdd(range.count, ordering: .relaxed)
      // Copy the bytes, so that they do not retain the connection's receive buffer.
      completion(ByteBuffer(bytes: bytes.readableBytesView))
    }
  }
}
