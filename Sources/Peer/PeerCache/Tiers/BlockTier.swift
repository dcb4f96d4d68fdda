import ClusterWire
import Support

/// Blocks of one file that are to be loaded. The request's holder owns their entries in
/// `BlockLoads`.
struct TierRequest: Sendable {
  var keys: [BlockKey]
  let file: BlockFile
  /// Whether a reader is waiting for the blocks.
  let isDemand: Bool
  /// Whether a tier has accepted the blocks and then failed to load them.
  var isRetry = false
}

/// One level of a peer's cache. A tier does not know which others exist.
protocol BlockTier: Sendable {
  typealias Fallback = @Sendable (TierRequest) -> Void

  /// Whether the tier has a block on this node. It does not wait for I/O.
  func contains(_ key: BlockKey) -> Bool

  /// Starts loading the blocks that the tier can provide, and later finishes their loads.
  /// - Parameter next: takes over all other blocks. It may be called more than once, on any thread,
  ///   and with no blocks.
  func load(_ request: TierRequest, else next: @escaping Fallback)

  /// Records that a reader is now waiting for a block whose load has started as a prefetch.
  func promote(_ key: BlockKey, of file: BlockFile)
}

extension BlockTier {
  /// A tier that treats all loads alike has nothing to do.
  func promote(_ key: BlockKey, of file: BlockFile) {}

  /// Returns a tier that gets from `far` whatever this one cannot provide.
  func backed<Far: BlockTier>(by far: Far) -> TierChain<Self, Far> {
    TierChain(near: self, far: far)
  }
}

/// Two tiers, of which the nearer is tried first. It is generic so that its calls are direct,
/// because a READ of a small file can call `contains` even if the data is in memory.
struct TierChain<Near: BlockTier, Far: BlockTier>: BlockTier {
  let near: Near
  let far: Far

  func contains(_ key: BlockKey) -> Bool { near.contains(key) || far.contains(key) }

  func load(_ request: TierRequest, else next: @escaping Fallback) {
    guard !request.keys.isEmpty else { return }
    near.load(request) { [far] rest in far.load(rest, else: next) }
  }

  func promote(_ key: BlockKey, of file: BlockFile) {
    near.promote(key, of: file)
    far.promote(key, of: file)
  }
}
