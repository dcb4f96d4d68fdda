import ClusterWire
import Crypto
import NIOCore
import Support

/// Signs manifests on the MDS with ECDSA over P-256, so that peers can forward blocks without being
/// trusted. The library has optimized code for this curve.
public struct BlockSigner: Sendable {
  private let key: P256.Signing.PrivateKey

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

  /// Returns the SHA-256 digest of a block's uncompressed bytes, 32 bytes long.
  public static func digest(of plain: ByteBuffer) -> [UInt8] {
    let digest = plain.withUnsafeReadableBytes { SHA256.hash(data: $0) }
    return digest.withUnsafeBytes { Array($0) }
  }

  /// Signs the digests of up to `Manifest1.blockLimit` consecutive blocks.
  /// - Parameter first: the first block. Its file ID must come from an authenticated filehandle.
  /// - Returns: nil only if the random number generator fails.
  public func sign(_ digests: [[UInt8]], parts: [Manifest1.Part] = [], from first: BlockKey)
    -> Manifest1?
  {
    precondition(digests.count <= Manifest1.blockLimit, "\(digests.count) blocks in a manifest")
    var manifest = Manifest1(first: first.index, digests: digests, signature: [])
    manifest.parts = parts
    guard let signature = try? key.signature(for: Self.message(manifest, of: first.version)) else {
      return nil
    }
    manifest.signature = Array(signature.rawRepresentation)
    return manifest
  }

  /// Returns the message that is signed. The file ID includes the block size.
  ///
  ///     "p2pnfs manifest, 2" || file ID (16) || change (8) || the manifest up to its signature
  static func message(_ manifest: Manifest1, of version: FileVersion) -> [UInt8] {
    var buffer = ByteBuffer(string: "p2pnfs manifest, 2")
    var unsigned = manifest
    buffer.writeMultipleIntegers(version.file.high, version.file.low, version.change)
    unsigned.signature = []
    buffer.writeImmutableBuffer(unsigned.xdr)
    return Array(buffer: buffer)
  }
}
