import BlockCache
import NFSv4
import Support

/// The blocks that have arrived recently and are still in RAM in their stored form.
struct RecentTier: BlockTier {
  let blocks: TableLock<RecentBlocks>
  let loader: LocalLoader

  func contains(_ key: BlockKey) -> Bool { blocks.withLock { $0[key] } != nil }

  func load(_ request: TierRequest, else next: @escaping Fallback) {
    var rest = request
    rest.keys = []
    for key in request.keys {
      guard let block = blocks.withLock({ $0[key] }) else {
        rest.keys.append(key)
        continue
      }
      loader.load(key, for: request, from: .memory, else: next) {
        guard let plain = try? block.decompressed() else { return nil }
        return request.file.isWhole(plain, at: key.index) ? plain : nil
      }
    }
    next(rest)
  }
}
