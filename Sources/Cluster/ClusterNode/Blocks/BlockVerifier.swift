import BlockCache
import ClusterWire
import Crypto
import NIOCore
import Support
import Synchronization

/// Verifies the blocks that a peer receives against the MDS's manifests. It remembers recent
/// manifests, so that their other blocks need no signature check. This class is thread-safe.
public final class BlockVerifier: Sendable {
  private let key: P256.Signing.PublicKey
  /// The verified manifests that cover more than one block, keyed by their first block.
  private let verified = TableLock(BoundedCache<BlockKey, Manifest1>(capacity: 4096))
  private let signatures = Atomic<Int>(0)

  /// - Returns: nil if `publicKey` is not a valid ``BlockSigner/publicKey``.
  public init?(publicKey: [UInt8]) {
    guard let key = try? P256.Signing.PublicKey(compressedRepresentation: publicKey) else {
      return nil
    }
    self.key = key
  }

  /// Decompresses a received block and checks its SHA-256 digest.
  /// - Parameter isHashed: true if the block comes straight from the MDS, which has hashed the
  ///   buffer that it sent. The digest is then not computed again.
  /// - Returns: the stored block, in its own memory, and its uncompressed bytes; nil unless
  ///   the MDS has signed those bytes for the file, version and position `name`.
  public func open(_ wire: Block1, as name: BlockKey, isHashed: Bool = false) -> (
    block: StoredBlock, plain: ByteBuffer
  )? {
    guard wire.index == name.index, let digest = wire.manifest.digest(of: name.index),
      let encoding = UInt8(exactly: wire.encoding).flatMap(BlockEncoding.init),
      isSigned(wire.manifest, for: name.version)
    else { return nil }
    var block = StoredBlock(
      encoding: encoding, uncompressedBytes: Int(wire.uncompressedBytes), bytes: wire.bytes.compact)
    guard let plain = try? block.decompressed(), isHashed || BlockSigner.digest(of: plain) == digest
    else {
      return nil
    }
    block.digest = digest
    return (block.attaching(wire.manifest), plain)
  }

  /// The number of signature checks performed.
  public var signatureCount: Int { signatures.load(ordering: .relaxed) }

  /// The number of remembered manifests, at most 4,096.
  public var manifestCount: Int { verified.withLock { $0.count } }

  /// Forgets the manifests that were not used for a minute. Call it about once a second.
  public func expire(now: Instant) {
    verified.withLock { $0.expire(unusedFor: .seconds(60), now: now) }
  }

  /// Returns whether the MDS has signed a manifest for a file version.
  public func isSigned(_ manifest: Manifest1, for version: FileVersion) -> Bool {
    let first = BlockKey(version: version, index: manifest.first)
    // The comparison includes the signature, because this peer will forward it.
    if verified.withLock({ $0.use(first) }) == manifest { return true }
    signatures.wrappingAdd(1, ordering: .relaxed)
    guard let signature = try? P256.Signing.ECDSASignature(rawRepresentation: manifest.signature),
      key.isValidSignature(signature, for: BlockSigner.message(manifest, of: version))
    else { return false }
    if manifest.digests.count > 1 { verified.withLock { $0[first] = manifest } }
    return true
  }
}
