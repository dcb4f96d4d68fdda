import BlockCache
import ClusterWire
import Support
import Synchronization

/// The manifests of `Manifest1.blockLimit` aligned blocks. They are remembered so that a block is
/// not hashed again when it is requested.
final class ManifestRange: Sendable {
  /// A manifest, and the XXH3 checksum of each of its blocks.
  struct Signed: Sendable {
    var manifest: Manifest1
    var checksums: [BlockDigest]
  }

  /// Held while blocks are read. Blocking under a lock is acceptable here, because any waiter would
  /// read the same blocks.
  private let making = Mutex(())
  private let signed = Mutex<[Signed]>([])

  /// Returns the first block of the range that contains `key`.
  static func start(of key: BlockKey) -> BlockKey {
    BlockKey(version: key.version, index: key.index - key.index % UInt32(Manifest1.blockLimit))
  }

  /// Creates a manifest that starts at `index`, unless one covers that block already.
  /// - Parameter sign: receives the following blocks that have no manifest, and may include any
  ///   prefix of them.
  func cover(_ index: UInt32, by sign: (_ following: [UInt32]) -> Signed?) {
    making.withLock { _ in
      guard covering(index) == nil else { return }
      let last = index | UInt32(Manifest1.blockLimit - 1)
      let following = (index...last).dropFirst().prefix(while: { covering($0) == nil })
      if let made = sign(Array(following)) { signed.withLock { $0.append(made) } }
    }
  }

  /// Returns the manifest of a block, unless the block has changed since then. The checksum only
  /// avoids a useless reply, because the receiver compares the SHA-256 digest.
  func manifest(of index: UInt32, checksum: BlockDigest) -> Manifest1? {
    guard let made = covering(index) else { return nil }
    return made.checksums[Int(index - made.manifest.first)] == checksum ? made.manifest : nil
  }

  private func covering(_ index: UInt32) -> Signed? {
    signed.withLock { all in all.first { $0.manifest.digest(of: index) != nil } }
  }
}
