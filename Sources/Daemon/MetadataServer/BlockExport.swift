import BlockCache
import ClusterNode
import ClusterWire
import NFSServer
import NFSv4
import NIOCore
import Support
import Swarm
import Synchronization
import Telemetry
import VFS

/// The reason why a block cannot be served.
enum BlockFailure: Error, Hashable {
  /// The file does not exist or has another version now.
  case gone
  /// Peers may not cache the file, or the block does not exist.
  case refused
  /// The failure is temporary.
  case busy

  init(_ status: Nfsstat4) {
    switch status {
    case .NFS4ERR_STALE, .NFS4ERR_BADHANDLE, .NFS4ERR_NOENT: self = .gone
    case .NFS4ERR_ACCESS, .NFS4ERR_PERM, .NFS4ERR_INVAL, .NFS4ERR_ISDIR, .NFS4ERR_WRONG_TYPE:
      self = .refused
    default: self = .busy
    }
  }
}

/// Reads blocks of exported files for peers, compresses them, and adds their manifest.
///
/// A block is compressed on its first request and then cached for a while, so that successive
/// requests cost one compression.
///
/// A peer that prefetches a block will also want the next ones, so they share a manifest that costs
/// each peer one signature verification. This reads them an extra time, usually from the page
/// cache. A block for which a client is waiting gets a manifest of its own instead.
final class BlockExport<Tree: VirtualFileSystem & ExportPolicy>: Sendable {
  /// The size limit of the compressed block cache, in bytes.
  static var keptBytes: Int { 128 * 1024 * 1024 }

  typealias Failure = BlockFailure

  private let tree: Tree
  private let signer: BlockSigner
  private let kept: Mutex<RecentBlocks>
  /// The value of `blocks` when it was last seen to change, and the time of that.
  private let lastActivity = Mutex((blocks: 0, at: Duration.zero))
  /// The cached manifest ranges, keyed by their first block. They cover 8 GiB in blocks of 256 KiB.
  private let manifests = Mutex(BoundedCache<BlockKey, ManifestRange>(capacity: 4096))
  private let lateDirectories = Mutex<DirectoryExport?>(nil)
  private let objectBlocks: Counter
  let blocks: Counter
  let plainBytes: Counter
  let storedBytes: Counter

  init(tree: Tree, signer: BlockSigner, metrics: MetricRegistry) {
    self.tree = tree
    self.signer = signer
    self.kept = Mutex(Self.emptyCache)
    blocks = metrics.counter("blocks_served", "Blocks sent to peers.")
    objectBlocks = metrics.counter(
      "object_blocks_served", "Blocks of directory objects and bundles sent to peers.")
    plainBytes = metrics.counter(
      "blocks_served_plain_bytes", "Uncompressed bytes of the blocks sent to peers.")
    storedBytes = metrics.counter(
      "blocks_served_stored_bytes", "Bytes of the blocks sent to peers, after compression.")
  }

  /// The source of directory objects. It needs the NFS server, which is created later.
  var directories: DirectoryExport? {
    get { lateDirectories.withLock { $0 } }
    set { lateDirectories.withLock { $0 = newValue } }
  }

  private static var emptyCache: RecentBlocks {
    RecentBlocks(limitBytes: keptBytes, limitCount: RecentBlocks.daemonLimitCount)
  }

  /// Releases unused manifests, and the compressed blocks when no block was sent for 30 seconds.
  /// Call it about once a second.
  func expire(now: Duration) {
    manifests.withLock { $0.expire(unusedFor: .seconds(60), now: now) }
    let sent = Int(clamping: blocks.value)
    let isIdle = lastActivity.withLock { last in
      if last.blocks != sent { last = (sent, now) }
      return now - last.at >= .seconds(30)
    }
    if isIdle { kept.withLock { $0 = Self.emptyCache } }
  }

  /// The public key that verifies block signatures.
  var signingKey: [UInt8] { signer.publicKey }

  /// Reads a block of a file version, a directory object or a bundle. May block on disk I/O.
  ///
  /// The version is checked before and after the read.
  /// - Parameter isAhead: whether this is a prefetch, for which no client is waiting yet.
  func read(
    _ file: ExchangedFile, _ index: UInt32, isAhead: Bool = false, for caller: Caller
  ) throws(Failure) -> Block1 {
    let handle = NfsFh4(ByteBuffer(bytes: file.handle))
    let key = BlockKey(version: file.version, index: index)
    let block: StoredBlock
    if let name = ObjectName(handle: handle.bytes, change: file.version.change) {
      block = try read(name, key, blockBytes: file.blockBytes, for: caller)
      objectBlocks.add(1)
    } else {
      do throws(Failure) {
        block = try read(handle, key, blockBytes: file.blockBytes, isAhead: isAhead, for: caller)
      } catch {
        if error == .gone { directories?.suspect(handle) }
        throw error
      }
    }
    guard let wire = block.wire(index: index) else { throw .busy }
    blocks.add(1)
    plainBytes.add(block.plainBytes)
    return wire
  }

  // MARK: Directory objects and bundles

  /// Reads a block of a `FramedObject`. The size in the request is ignored, because a peer learns
  /// it from the first block.
  private func read(
    _ name: ObjectName, _ key: BlockKey, blockBytes: Int, for caller: Caller
  ) throws(Failure) -> StoredBlock {
    guard let directories,
      tree.metadataExports(forPeerAt: caller.address).contains(key.version.file.export)
    else { throw .refused }
    let object: ByteBuffer
    switch name.kind {
    case .directory:
      object = try directories.object(name, for: caller)
      if let packed = kept.withLock({ $0[key] }) { return packed }
    case .bundle:
      let members = try directories.members(of: name)
      if let packed = kept.withLock({ $0[key] }) { return packed }
      object = FramedObject.framing(try read(members, for: caller))
    }
    let offset = Int(key.index) * blockBytes
    guard offset < object.readableBytes,
      let plain = object.getSlice(
        at: object.readerIndex + offset, length: min(blockBytes, object.readableBytes - offset))
    else { throw .refused }
    let stored = try pack(plain, as: key)
    kept.withLock { _ = $0.insert(stored, for: key) }
    return stored
  }

  /// Returns the concatenated contents of a bundle's files.
  private func read(
    _ members: [DirectorySnapshot.Member], for caller: Caller
  ) throws(Failure) -> ByteBuffer {
    var (body, plain) = (ByteBuffer(), ByteBuffer())
    for member in members {
      do throws(Failure) {
        let (file, version) = try open(member.handle, change: member.change, for: caller)
        guard version.size == member.size, !tree.isBeingWritten(file) else { throw .gone }
        let whole = Sized(file: file, size: member.size, blockBytes: Int(member.size))
        try read(0, of: whole, into: &plain)
        try confirm(version, of: file)
      } catch {
        guard error != .busy else { throw error }
        directories?.suspect(member.handle)
        throw .gone
      }
      body.writeImmutableBuffer(plain)
    }
    return body
  }

  // MARK: Files

  private func read(
    _ handle: NfsFh4, _ key: BlockKey, blockBytes: Int, isAhead: Bool, for caller: Caller
  ) throws(Failure) -> StoredBlock {
    let (file, version) = try open(handle, change: key.version.change, for: caller)
    let sized = Sized(file: file, size: version.size, blockBytes: blockBytes)
    guard sized.range(of: key.index) != nil else { throw .refused }
    if let packed = kept.withLock({ $0[key] }) { return packed }
    // Check for writers before reading. A writer that starts later changes the version.
    guard !tree.isBeingWritten(file) else { throw .busy }
    var plain = ByteBuffer()
    try read(key.index, of: sized, into: &plain)
    if isAhead, sized.range(of: 1) != nil {
      signAhead(from: key, plain, of: sized, version: version)
    }
    let block = try pack(plain, as: key)
    try confirm(version, of: file)
    kept.withLock { _ = $0.insert(block, for: key) }
    return block
  }

  /// Opens a file if the peer may cache it and its change attribute equals `change`.
  private func open(
    _ handle: NfsFh4, change: Changeid4, for caller: Caller
  ) throws(Failure) -> (file: Tree.OpenFile, version: ContentVersion) {
    let opened: (file: Tree.OpenFile, version: ContentVersion)
    do throws(Nfsstat4) {
      let object = try tree.object(handle, for: caller)
      guard object.type == .NF4REG else { throw .NFS4ERR_ACCESS }
      let openFile = try tree.openUnchecked(object)
      opened = (openFile, try tree.version(of: openFile))
      guard tree.mayBeServed(object, byPeerAt: caller.address) else {
        // The rules match names, so the refusal may only mean that the file was just unlinked.
        throw opened.version.hasName ? .NFS4ERR_ACCESS : .NFS4ERR_STALE
      }
    } catch {
      throw Failure(error)
    }
    guard opened.version.change == change, opened.version.isSettled else { throw .gone }
    return opened
  }

  /// Checks that a file has not changed while it was read.
  private func confirm(_ version: ContentVersion, of file: Tree.OpenFile) throws(Failure) {
    do throws(Nfsstat4) {
      guard try tree.version(of: file) == version else { throw .NFS4ERR_STALE }
    } catch {
      throw Failure(error)
    }
  }

  /// An open file with its size and block size.
  private struct Sized {
    var file: Tree.OpenFile
    var size: UInt64
    var blockBytes: Int

    /// Returns the byte range of a block; nil beyond the end of the file.
    func range(of index: UInt32) -> (offset: UInt64, length: Int)? {
      let offset = UInt64(index) * UInt64(blockBytes)
      return offset < size ? (offset, Int(min(UInt64(blockBytes), size - offset))) : nil
    }
  }

  /// Compresses a block and attaches its manifest, which is created if there is none.
  private func pack(_ plain: ByteBuffer, as key: BlockKey) throws(Failure) -> StoredBlock {
    var stored = StoredBlock.compressing(plain)
    stored.bytes = stored.bytes.compact
    let range = manifests.withLock { $0.use(ManifestRange.start(of: key)) }
    let known = range?.manifest(of: key.index, checksum: stored.digest)
    guard let manifest = known ?? signer.sign([BlockSigner.digest(of: plain)], from: key) else {
      throw .busy
    }
    return stored.attaching(manifest)
  }

  /// Signs a block together with those that follow it in its range, unless it has a manifest.
  private func signAhead(
    from key: BlockKey, _ plain: ByteBuffer, of file: Sized, version: ContentVersion
  ) {
    let start = ManifestRange.start(of: key)
    let range = manifests.withLock { manifests -> ManifestRange in
      let range = manifests[start] ?? ManifestRange()
      manifests[start] = range
      return range
    }
    range.cover(key.index) { following in
      // A block that was already served has its own manifest.
      let indices = following.prefix(while: { index in
        kept.withLock { $0[BlockKey(version: key.version, index: index)] == nil }
      })
      // Start all reads together. Other requests wait for this manifest, and sequential reads would
      // each pay the disk's latency.
      for (offset, length) in indices.compactMap(file.range) {
        tree.willRead(file.file, at: offset, byteCount: length)
      }
      var (digests, checksums) = ([BlockSigner.digest(of: plain)], [BlockDigest(of: plain)])
      var next = ByteBuffer()
      for index in indices {
        guard (try? read(index, of: file, into: &next)) != nil else { break }
        digests.append(BlockSigner.digest(of: next))
        checksums.append(BlockDigest(of: next))
      }
      // Another request may send the manifest at once, so it must not describe a later version.
      guard (try? confirm(version, of: file.file)) != nil,
        let manifest = signer.sign(digests, from: key)
      else { return nil }
      return ManifestRange.Signed(manifest: manifest, checksums: checksums)
    }
  }

  /// Reads a block into `plain`, replacing its contents.
  private func read(_ index: UInt32, of file: Sized, into plain: inout ByteBuffer) throws(Failure) {
    guard let (offset, length) = file.range(of: index) else { throw .refused }
    plain.clear(minimumCapacity: length)
    var failure: Nfsstat4?
    plain.writeWithUnsafeMutableBytes(minimumWritableBytes: length) { destination in
      var filled = 0
      do throws(Nfsstat4) {
        while filled < length {
          let rest = UnsafeMutableRawBufferPointer(rebasing: destination[filled..<length])
          let read = try tree.read(file.file, at: offset + UInt64(filled), into: rest)
          guard read > 0 else { break }
          filled += read
        }
      } catch {
        failure = error
      }
      return filled
    }
    if let failure { throw Failure(failure) }
    // A short read means that the file is being modified.
    guard plain.readableBytes == length else { throw .gone }
  }
}

extension BlockExport {
  var tableSizes: [TableSize] {
    [
      TableSize("recent_blocks", kept.withLock { $0.count }),
      TableSize("manifests", manifests.withLock { $0.count }),
    ] + (directories?.tableSizes ?? [])
  }
}
