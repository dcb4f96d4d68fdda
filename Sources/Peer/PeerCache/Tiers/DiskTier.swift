import BlockStore
import ClusterWire
import NIOCore
import Support

/// The disk cache. A block that is corrupt or cannot be read counts as a miss.
struct DiskTier: BlockTier {
  private let store: BlockStore
  private let exchange: BlockExchange
  private let loader: LocalLoader

  init(exchange: BlockExchange, loader: LocalLoader) {
    store = exchange.store
    self.exchange = exchange
    self.loader = loader
  }

  func contains(_ key: BlockKey) -> Bool { store.contains(key) }

  func load(_ request: TierRequest, else next: @escaping Fallback) {
    var rest = request
    rest.keys = []
    for key in request.keys {
      if contains(key) {
        loader.load(key, for: request, from: .disk, else: next) { read(key, of: request.file) }
      } else {
        rest.keys.append(key)
      }
    }
    next(rest)
  }

  /// Reads a block. Blocks on disk I/O.
  private func read(_ key: BlockKey, of file: BlockFile) -> ByteBuffer? {
    let plain = exchange.counters.waits.loading { exchange.held.readFromDisk(key) }
    guard let plain else { return nil }
    if file.isWhole(plain, at: key.index) { return plain }
    store.drop(key)
    return nil
  }
}
