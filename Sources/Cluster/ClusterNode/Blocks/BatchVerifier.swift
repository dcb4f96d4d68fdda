import BlockCache
import ClusterWire
import Support
import Synchronization

/// Verifies the blocks that a peer receives, checking only one signature per batch.
///
///     listed in a previously verified batch? ─▶ accepted
///        │ no
///        ▼
///     listed in a validly signed batch sent with it? ─▶ accepted, and the batch is cached
///        │ no
///        ▼
///     verify the block's own signature
///
/// Verifying a signature takes as long as decompressing a 256 KiB block. Batches are kept only in
/// memory; a block that arrives without one just costs one signature check.
public final class BatchVerifier: Sendable {
  /// Verifies single signatures.
  public let verifier: BlockVerifier
  private let batches = Mutex(BatchTable<Batch1>())
  private let signatures = Atomic<Int>(0)

  /// - Returns: nil if `publicKey` is not a valid key.
  public init?(publicKey: [UInt8]) {
    guard let verifier = BlockVerifier(publicKey: publicKey) else { return nil }
    self.verifier = verifier
  }

  /// The number of signature checks performed.
  public var signatureCount: Int { signatures.load(ordering: .relaxed) }

  /// Returns whether the MDS signed the block, like ``BlockVerifier/accepts(_:as:)``.
  /// - Parameter batch: the batch sent with the block. An unusable batch does not cause the block
  ///   to be rejected.
  public func accepts(_ block: StoredBlock, as name: BlockKey, in batch: Batch1?) -> Bool {
    let known = self.batch(of: name)
    if known != nil || batch != nil, let leaf = block.batchLeaf(as: name) {
      if known?.contains(leaf) == true { return true }
      if let batch, batch.contains(leaf), isSigned(batch) {
        batches.withLock { $0.set(batch, for: name) }
        return true
      }
    }
    signatures.wrappingAdd(1, ordering: .relaxed)
    return verifier.accepts(block, as: name)
  }

  /// Returns the verified batch to forward with a block, if one is cached.
  public func batch(of name: BlockKey) -> Batch1? { batches.withLock { $0.use(name) } }

  /// The number of cached batches.
  public var batchCount: Int { batches.withLock { $0.count } }

  /// See ``BatchTable/expire(now:)``.
  public func expire(now: Duration) { batches.withLock { $0.expire(now: now) } }

  private func isSigned(_ batch: Batch1) -> Bool {
    signatures.wrappingAdd(1, ordering: .relaxed)
    return verifier.accepts(batch)
  }
}
