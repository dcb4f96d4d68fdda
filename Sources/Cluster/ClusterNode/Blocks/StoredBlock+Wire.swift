import BlockCache
import ClusterWire
import NIOCore

extension StoredBlock {
  /// Returns the wire form; nil if the block has no manifest.
  public func wire(index: UInt32) -> Block1? {
    guard let decoded = try? Manifest1(xdr: ByteBuffer(bytes: manifest)) else { return nil }
    return Block1(
      index: index, encoding: UInt32(encoding.rawValue),
      uncompressedBytes: UInt32(clamping: uncompressedBytes),
      manifest: decoded, bytes: bytes)
  }

  /// Returns the block with a manifest, which is stored and forwarded with it.
  public func attaching(_ manifest: Manifest1) -> StoredBlock {
    var block = self
    block.manifest = Array(buffer: manifest.xdr)
    return block
  }
}
