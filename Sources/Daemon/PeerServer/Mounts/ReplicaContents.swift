import ClusterNode
import ClusterWire
import NFSState
import NFSv4
import NIOCore
import Support
import Swarm
import Synchronization

/// Loads directory objects, bundles and file data for mounts, through the block exchange.
///
/// A method returns nil if the block exchange cannot supply the data, and the caller then asks the
/// MDS. A method throws NFS4ERR_DELAY instead of blocking an event loop.
final class ReplicaContents: Sendable {
  private let reader: BlockReader
  private let exchange: BlockExchange
  private let counters: PeerCounters
  private let mountCounters: MountCounters
  /// The verified bodies of recently used bundles, 32 MiB at most.
  private let bundles = TableLock(BoundedCache<ObjectName, ByteBuffer>(capacity: 128))

  init(
    reader: BlockReader, exchange: BlockExchange, counters: PeerCounters,
    mountCounters: MountCounters
  ) {
    (self.reader, self.exchange) = (reader, exchange)
    (self.counters, self.mountCounters) = (counters, mountCounters)
  }

  func directory(_ name: ObjectName) throws(Nfsstat4) -> Directory? {
    guard let (body, _) = try object(name), let object = try? DirectoryObject(xdr: body) else {
      return nil
    }
    mountCounters.directories.add(1, ordering: .relaxed)
    return Directory(object, handle: name.directory, version: name.low)
  }

  /// Returns the bytes of a regular file in a range that lies within it.
  func data(of node: ReplicaNode, _ range: Range<UInt64>) throws(Nfsstat4) -> [ByteBuffer]? {
    guard let file = blockFile(of: node) else { return nil }
    var parts: [LoadedBlock]?
    // Skip the bundle if the file is cached individually, as it is after `warm` or `pin`.
    if let location = node.bundle,
      !exchange.store.contains(BlockKey(version: file.version, index: 0))
    {
      parts = try bundled(range, at: location)
    }
    if parts == nil { parts = try unbundled(range, of: file) }
    guard let parts else { return nil }
    for part in parts { counters.replied(part.bytes.readableBytes, from: part.source) }
    counters.read(range.count, of: node.handle)
    return parts.map(\.bytes)
  }

  /// Loads a file's bundle or first block, unless it is cached.
  /// - Returns: false if this version of the file is not available.
  func loadStart(of node: ReplicaNode) throws(Nfsstat4) -> Bool {
    guard let file = blockFile(of: node) else { return false }
    if file.size == 0 || exchange.store.contains(BlockKey(version: file.version, index: 0)) {
      return true
    }
    if let location = node.bundle, try bundled(0..<0, at: location) != nil { return true }
    if reader.inMemory(0, of: file) != nil { return true }
    return try load(0...0, of: file) != nil
  }

  func hasSeveralBlocks(_ node: ReplicaNode) -> Bool {
    node.attributes.size ?? 0 > UInt64(reader.blockBytes)
  }

  private func blockFile(of node: ReplicaNode) -> BlockFile? {
    guard let change = node.attributes.change, let size = node.attributes.size else { return nil }
    return BlockFile(handle: node.handle, change: change, size: size, blockBytes: reader.blockBytes)
  }

  private func bundled(
    _ range: Range<UInt64>, at location: ReplicaNode.BundleLocation
  ) throws(Nfsstat4) -> [LoadedBlock]? {
    var found = bundles.withLock { $0.use(location.name) }.map { ($0, BlockSource.memory) }
    if found == nil, let loaded = try object(location.name) {
      mountCounters.bundles.add(1, ordering: .relaxed)
      bundles.withLock { $0[location.name] = loaded.body }
      found = (loaded.body, loaded.source)
    }
    guard let (body, source) = found,
      let start = Int(exactly: UInt64(location.offset) + range.lowerBound),
      let bytes = body.getSlice(at: body.readerIndex + start, length: range.count)
    else { return nil }
    return [LoadedBlock(bytes: bytes, source: source)]
  }

  private func unbundled(
    _ range: Range<UInt64>, of file: BlockFile
  ) throws(Nfsstat4) -> [LoadedBlock]? {
    let blockBytes = UInt64(reader.blockBytes)
    guard let first = UInt32(exactly: range.lowerBound / blockBytes),
      let last = UInt32(exactly: (range.upperBound - 1) / blockBytes)
    else { return nil }
    let cached = (first...last).compactMap { reader.inMemory($0, of: file) }
    let isCached = cached.count == (first...last).count
    if !isCached { try requireWorkerThread() }
    // All mounts are on this node, so they count as one client.
    let advice = reader.advise(range, of: file, client: 0)
    var blocks = cached.map { LoadedBlock(bytes: $0, source: .memory) }
    if isCached {
      reader.prefetch(advice.prefetch, of: file)
    } else {
      let loaded = try load(
        first...last, of: file, sparse: advice.isSparse ? range : nil,
        thenPrefetch: advice.prefetch)
      guard let loaded else { return nil }
      blocks = loaded
    }
    var parts: [LoadedBlock] = []
    for (index, block) in zip(first...last, blocks) {
      let start = UInt64(index) * blockBytes
      let part = range.clamped(to: start..<start + blockBytes)
      guard
        let bytes = block.bytes.getSlice(
          at: block.bytes.readerIndex + Int(part.lowerBound - start) - block.offset,
          length: part.count)
      else { return nil }
      parts.append(LoadedBlock(bytes: bytes, source: block.source))
    }
    return parts
  }

  /// Loads an object. Its first block states its size.
  private func object(
    _ name: ObjectName
  ) throws(Nfsstat4) -> (body: ByteBuffer, source: BlockSource)? {
    func file(size: Int) -> BlockFile {
      BlockFile(
        handle: name.handle, change: name.low, size: UInt64(size), blockBytes: reader.blockBytes)
    }
    try requireWorkerThread()
    guard let first = try load(0...0, of: file(size: reader.blockBytes))?.first,
      let size = FramedObject.size(startingWith: first.bytes),
      size <= DirectoryObject.limitBytes + FramedObject.headerBytes
    else { return nil }
    var whole = first.bytes
    let blockCount = file(size: size).blockCount(blockBytes: reader.blockBytes)
    if blockCount > 1 {
      guard let rest = try load(1...blockCount - 1, of: file(size: size)) else { return nil }
      for block in rest { whole.writeImmutableBuffer(block.bytes) }
    }
    guard let body = FramedObject.body(of: whole) else {
      counters.fetchErrors.wrappingAdd(1, ordering: .relaxed)
      return nil
    }
    return (body, first.source)
  }

  /// Loads blocks in parallel and waits for all of them.
  private func load(
    _ indices: ClosedRange<UInt32>, of file: BlockFile, sparse: Range<UInt64>? = nil,
    thenPrefetch ahead: [UInt32] = []
  ) throws(Nfsstat4) -> [LoadedBlock]? {
    let arrived = TableLock([UInt32: LoadedBlock]())
    let isComplete: Bool = try waitFor { completion in
      reader.load(Array(indices), of: file, sparse: sparse) { index, result in
        guard case .success(let block) = result else { return completion(false) }
        let count = arrived.withLock { arrived in
          arrived[index] = block
          return arrived.count
        }
        if count == indices.count { completion(true) }
      }
      reader.prefetch(ahead, of: file)
    }
    return isComplete ? arrived.withLock { arrived in indices.compactMap { arrived[$0] } } : nil
  }

  /// Removes the bundles of a directory from RAM and disk.
  /// - Returns: the number of bytes that were on disk.
  func evictBundles(of directory: Directory) -> Int {
    directory.object.bundles.reduce(0) { sum, bundle in
      let name = ObjectName(
        .bundle, directory: directory.handle, high: bundle.high, low: bundle.low)
      let version = BlockFile(
        handle: name.handle, change: name.low, size: 1, blockBytes: reader.blockBytes
      ).version
      let isHeld = exchange.store.contains(BlockKey(version: version, index: 0))
      bundles.withLock { $0[name] = nil }
      exchange.forget(version)
      return sum + (isHeld ? Int(bundle.byteCount) : 0)
    }
  }

  /// Releases the bundles that are no longer used.
  func expire(now: Duration) {
    bundles.withLock { $0.expire(now: now) }
  }

  var tableSizes: [TableSize] {
    [TableSize("bundles", bundles.withLock { $0.count })]
  }
}
