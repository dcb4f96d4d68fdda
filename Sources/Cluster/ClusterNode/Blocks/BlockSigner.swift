import BlockCache
import ClusterWire
import Crypto
import NIOCore
import Support

/// Returns the message that is signed for a block. It binds the block's key to its digest.
///
///     "p2pnfs block seal, 2" || file id (16) || change (8) || index (4) || plain bytes (4)
///       || XXH3-128 of the plain bytes (16)
private func signedMessage(_ key: BlockKey, plainBytes: Int, digest: BlockCache.BlockDigest)
  -> [UInt8]
{
  var buffer = ByteBuffer(string: "p2pnfs block seal, 2")
  buffer.writeInteger(key.version.file.high)
  buffer.writeInteger(key.version.file.low)
  buffer.writeInteger(key.version.change)
  buffer.writeInteger(key.index)
  buffer.writeInteger(UInt32(clamping: plainBytes))
  buffer.writeInteger(digest.high)
  buffer.writeInteger(digest.low)
  return Array(buffer.readableBytesView)
}

/// Returns the hash that represents a block in a batch. It covers the block's own signature,
/// because the block is still forwarded with that signature after the batch is evicted, so
/// verifying the batch must vouch for it too.
private func leaf(of text: [UInt8], _ signature: BlockSignature) -> [UInt8] {
  SHA256.hash(data: text + signature.bytes).withUnsafeBytes { Array($0) }
}

/// Returns the message that is signed for a batch: `"p2pnfs batch seal, 1" || leaves`.
private func batchText(_ leaves: [UInt8]) -> [UInt8] { Array("p2pnfs batch seal, 1".utf8) + leaves }

/// Signs block digests on the MDS with ECDSA over P-256, so that peers can forward blocks without
/// being trusted. Every peer verifies every block it receives. To keep that cheap, the curve is one
/// for which the library has optimized code, and adjacent blocks also share a batch signature.
public struct BlockSigner: Sendable {
  /// The facts about a block that a signature covers.
  public typealias Content = (key: BlockKey, plainBytes: Int, digest: BlockCache.BlockDigest)

  let key: P256.Signing.PrivateKey

  /// - Parameter secret: known only to the MDS. It must be the same after a restart, so that the
  ///   blocks in the peers' caches remain valid.
  public init(secret: SymmetricKey) {
    // A 32-byte seed is an invalid key with a probability of about one in four billion.
    key =
      (0...UInt8.max).lazy.compactMap { attempt in
        let seed = HKDF<SHA256>.deriveKey(
          inputKeyMaterial: secret, info: Array("p2pnfs block signing key, 2".utf8) + [attempt],
          outputByteCount: 32)
        return seed.withUnsafeBytes { try? P256.Signing.PrivateKey(rawRepresentation: $0) }
      }.first ?? P256.Signing.PrivateKey()
  }

  /// The key that verifies the signatures: a compressed point of 33 bytes (SEC 1 §2.3.3).
  public var publicKey: [UInt8] { Array(key.publicKey.compressedRepresentation) }

  /// Signs a block. Returns nil only if the random number generator fails.
  public func sign(_ block: BlockKey, plainBytes: Int, digest: BlockCache.BlockDigest)
    -> BlockSignature?
  {
    let text = signedMessage(block, plainBytes: plainBytes, digest: digest)
    return (try? key.signature(for: text)).flatMap { BlockSignature($0.rawRepresentation) }
  }

  /// Signs up to `Batch1.blockLimit` blocks, and returns their signatures in order and their batch.
  /// Returns nil only if the random number generator fails.
  public func sign(together blocks: [Content]) -> (signatures: [BlockSignature], batch: Batch1)? {
    var signatures: [BlockSignature] = []
    var leaves: [UInt8] = []
    for (name, plainBytes, digest) in blocks {
      guard let signature = sign(name, plainBytes: plainBytes, digest: digest) else { return nil }
      signatures.append(signature)
      leaves += leaf(of: signedMessage(name, plainBytes: plainBytes, digest: digest), signature)
    }
    guard let signature = try? key.signature(for: batchText(leaves)) else { return nil }
    return (signatures, Batch1(leaves: leaves, signature: Array(signature.rawRepresentation)))
  }
}

/// Verifies the MDS's signatures of blocks and batches.
public struct BlockVerifier: Sendable {
  private let key: P256.Signing.PublicKey

  /// - Returns: nil if `publicKey` is not a valid key.
  public init?(publicKey: [UInt8]) {
    guard let key = try? P256.Signing.PublicKey(compressedRepresentation: publicKey) else {
      return nil
    }
    self.key = key
  }

  /// Returns whether the MDS signed this digest for the block `name`. `StoredBlock.decompressed()`
  /// checks that the bytes match the digest.
  public func accepts(_ block: StoredBlock, as name: BlockKey) -> Bool {
    guard let signature = block.signature else { return false }
    return isSigned(
      signedMessage(name, plainBytes: block.plainBytes, digest: block.digest), signature.bytes)
  }

  /// Returns whether the MDS signed a batch.
  public func accepts(_ batch: Batch1) -> Bool {
    isSigned(batchText(batch.leaves), batch.signature)
  }

  func isSigned(_ text: [UInt8], _ rawSignature: [UInt8]) -> Bool {
    guard let signature = try? P256.Signing.ECDSASignature(rawRepresentation: rawSignature) else {
      return false
    }
    return key.isValidSignature(signature, for: text)
  }
}

extension StoredBlock {
  /// Returns the hash that represents the block in a batch, or nil if the block is unsigned.
  func batchLeaf(as name: BlockKey) -> [UInt8]? {
    signature.map { leaf(of: signedMessage(name, plainBytes: plainBytes, digest: digest), $0) }
  }
}
