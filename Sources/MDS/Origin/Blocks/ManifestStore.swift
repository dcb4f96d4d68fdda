import BlockCache
import BlockStore
import ClusterWire
import Glibc
import Logging
import NIOCore
import Support

/// The manifests that the MDS has signed, so that describing a block again needs no second read.
///
/// They are kept in a disk cache like a peer's, which bounds the space and survives a crash. This
/// type is thread-safe, and its methods may block on disk I/O.
package struct ManifestStore: Sendable {
  /// The size on disk. It holds the digests of 200 GiB in large files, or of 200,000 small ones.
  static let quotaBytes = 72 << 20
  /// Smaller segments evict fewer manifests at a time, but each keeps one of the MDS's descriptors.
  private static let segmentBytes = 8 << 20

  private let store: BlockStore
  /// Makes the manifests of an earlier signing key unreachable.
  private let salt: UInt64

  /// Returns nil if the directory is unusable. The MDS then reads the files again.
  package init?(stateDirectory: String, signingKey: [UInt8], logger: Logger) {
    fchmodat(AT_FDCWD, stateDirectory + "/manifests", 0o700, AT_SYMLINK_NOFOLLOW)
    do {
      store = try BlockStore(
        directory: stateDirectory + "/manifests", quotaBytes: Self.quotaBytes,
        freeSpaceFloorBytes: 16 << 20, queueBytes: 4 << 20, segmentBytes: Self.segmentBytes,
        buffersWrites: true, logger: logger
      ).opened()
    } catch {
      logger.warning(
        "cannot store the digests of files, so they are computed again; check state_directory",
        metadata: ["error": "\(error)"])
      return nil
    }
    salt = xxh3Hash64(ByteBuffer(bytes: signingKey), seed: 0)
  }

  /// Returns a manifest that covers a block.
  func manifest(of block: BlockKey) -> Manifest1? {
    let group = block.index & ~UInt32(Manifest1.blockLimit - 1)
    return (group...block.index).reversed().lazy.map { key(block.version, $0) }
      .filter(store.contains)
      .compactMap { store.readPlain($0).flatMap { try? Manifest1(xdr: $0) } }
      .first { $0.digest(of: block.index) != nil }
  }

  /// Stores the manifest of blocks that have just been read.
  /// - Returns: false if it contradicts the version's stored digests, which are then discarded.
  func insert(_ new: Manifest1, of version: FileVersion) -> Bool {
    let isConsistent = zip(new.first...UInt32.max, new.digests).allSatisfy { index, digest in
      manifest(of: BlockKey(version: version, index: index))?.digest(of: index) ?? digest == digest
    }
    if !isConsistent { store.remove(version: key(version, 0).version) }
    let block = StoredBlock(
      encoding: .plain, uncompressedBytes: new.xdr.readableBytes, bytes: new.xdr)
    if store.offer(block, for: key(version, new.first)) { store.scheduleWriterSoon() }
    // The store lists its evictions for gossip, which does not announce manifests.
    _ = store.takeForgotten()
    return isConsistent
  }

  package func close() { store.close() }

  var tableSizes: [TableSize] { [TableSize("stored_manifests", store.statistics.blocks)] }

  private func key(_ version: FileVersion, _ index: UInt32) -> BlockKey {
    let file = FileID(high: version.file.high, low: version.file.low ^ salt)
    return BlockKey(version: FileVersion(file: file, change: version.change), index: index)
  }
}
