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

/// Reads blocks of exported files for peers, compresses them, and adds their digest and signature.
///
/// A block is compressed on its first request and then cached for a while, so that successive
/// requests cost one compression.
///
/// A peer that prefetches a block will also want its neighbours, so they are signed together as a
/// batch that costs each peer one signature verification. This reads the neighbours an extra time,
/// usually from the page cache. It is skipped for a demand read, where a client is waiting.
final class BlockExport<Tree: VirtualFileSystem & ExportPolicy>: Sendable {
  /// The size limit of the compressed block cache, in bytes.
  static var keptBytes: Int { 128 * 1024 * 1024 }

  typealias Failure = BlockFailure

  private let tree: Tree
  private let signer: BlockSigner
  private let kept: Mutex<RecentBlocks>
  /// The value of `blocks` when it was last seen to change, and the time of that.
  private let lastActivity = Mutex((blocks: 0, at: Duration.zero))
  private let batches = Mutex(BatchTable<SignedBatch>())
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

  /// Releases unused batches, and the compressed blocks when no block was sent for 30 seconds. Call
  /// it about once a second.
  func expire(now: Duration) {
    batches.withLock { $0.expire(now: now) }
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
    blocks.add(1)
    plainBytes.add(block.plainBytes)
    return block.wire(index: index, in: batches.withLock { $0[key] }?.wire)
  }

  // MARK: Directory objects and bundles

  /// Reads a block of a `SignedObject`. The size in the request is ignored, because a peer learns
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
      let body = try read(members, for: caller)
      guard let signed = SignedObject.sign(body, as: name, by: signer) else { throw .busy }
      object = signed
    }
    let offset = Int(key.index) * blockBytes
    guard offset < object.readableBytes,
      let plain = object.getSlice(
        at: object.readerIndex + offset, length: min(blockBytes, object.readableBytes - offset))
    else { throw .refused }
    var stored = StoredBlock.compressing(plain)
    stored.bytes = stored.bytes.compact
    stored.signature = signer.sign(key, plainBytes: stored.plainBytes, digest: stored.digest)
    guard stored.signature != nil else { throw .busy }
    kept.withLock { [stored] in _ = $0.insert(stored, for: key) }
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
    let block = try pack(key, of: sized, isAhead: isAhead)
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

  private func pack(_ key: BlockKey, of file: Sized, isAhead: Bool) throws(Failure) -> StoredBlock {
    var plain = ByteBuffer()
    try read(key.index, of: file, into: &plain)
    var stored = StoredBlock.compressing(plain)
    stored.bytes = stored.bytes.compact
    let content = (key, stored.plainBytes, stored.digest)
    let batch: SignedBatch? =
      isAhead ? signBatch(around: content, of: file) : batches.withLock { $0[key] }
    stored.signature =
      batch?.signature(of: content)
      ?? signer.sign(key, plainBytes: stored.plainBytes, digest: stored.digest)
    guard stored.signature != nil else { throw .busy }
    return stored
  }

  /// Signs a block together with its neighbours, unless that batch is already signed.
  ///
  /// A neighbour may be read while it is changing. That is safe, because its signature is sent only
  /// with a block that has the same digest and was read between two version checks.
  private func signBatch(around block: SignedBatch.Content, of file: Sized) -> SignedBatch {
    let batch = batches.withLock { batches in
      if let known = batches[block.key] { return known }
      let batch = SignedBatch()
      batches.set(batch, for: block.key)
      return batch
    }
    batch.make(by: signer) {
      let indices = BatchTable<SignedBatch>.indices(around: block.key)
      // Start all reads together. Other requests wait for this batch, and sequential reads would
      // each pay the disk's latency.
      for (offset, length) in indices.compactMap(file.range) {
        tree.willRead(file.file, at: offset, byteCount: length)
      }
      var plain = ByteBuffer()
      return indices.compactMap { index in
        if index == block.key.index { return block }
        let key = BlockKey(version: block.key.version, index: index)
        // A block that was already served has its own signature.
        guard kept.withLock({ $0[key] == nil }), (try? read(index, of: file, into: &plain)) != nil
        else { return nil }
        return (key, plain.readableBytes, BlockCache.BlockDigest(of: plain))
      }
    }
    return batch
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
      TableSize("signature_batches", batches.withLock { $0.count }),
    ] + (directories?.tableSizes ?? [])
  }
}
