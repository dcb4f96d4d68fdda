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
  /// The data of one READ, and the number of its bytes by source.
  private typealias FileData = (slices: [ByteBuffer], sources: SourceCounts)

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
    guard let body = try object(name), let object = try? DirectoryObject(xdr: body) else {
      return nil
    }
    mountCounters.directories.add(1, ordering: .relaxed)
    return Directory(object, named: name)
  }

  /// Returns the bytes of a regular file in a range that lies within it.
  func data(of node: ReplicaNode, _ range: Range<UInt64>) throws(Nfsstat4) -> [ByteBuffer]? {
    guard let file = blockFile(of: node) else { return nil }
    var data: FileData?
    // Skip the bundle if the file is cached individually, as it is after `warm` or `pin`.
    if let location = node.bundle,
      !exchange.store.contains(BlockKey(version: file.version, index: 0))
    {
      data = try bundled(range, at: location)
    }
    if data == nil { data = try unbundled(range, of: file) }
    guard let data else { return nil }
    counters.replied(data.sources)
    counters.read(range.count, of: node.handle)
    return data.slices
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

  private func blockFile(of name: ObjectName, size: Int) -> BlockFile {
    BlockFile(
      handle: name.handle, change: name.low, size: UInt64(size), blockBytes: reader.blockBytes)
  }

  private func bundled(
    _ range: Range<UInt64>, at location: ReplicaNode.BundleLocation
  ) throws(Nfsstat4) -> FileData? {
    var found = bundles.withLock { $0.use(location.name) }
    if found == nil, let loaded = try object(location.name) {
      mountCounters.bundles.add(1, ordering: .relaxed)
      bundles.withLock { $0[location.name] = loaded }
      found = loaded
    }
    guard let body = found,
      let start = Int(exactly: UInt64(location.offset) + range.lowerBound),
      let bytes = body.getSlice(at: body.readerIndex + start, length: range.count)
    else { return nil }
    let file = blockFile(of: location.name, size: FramedObject.headerBytes + body.readableBytes)
    var sources = SourceCounts()
    var offset = FramedObject.headerBytes + start
    while sources.total < range.count {
      let (index, first) = offset.quotientAndRemainder(dividingBy: reader.blockBytes)
      let count = min(range.count - sources.total, reader.blockBytes - first)
      sources += reader.deliver(first..<first + count, of: UInt32(index), in: file)
      offset += count
    }
    return ([bytes], sources)
  }

  private func unbundled(_ range: Range<UInt64>, of file: BlockFile) throws(Nfsstat4) -> FileData? {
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
    var data: FileData = ([], SourceCounts())
    for (index, block) in zip(first...last, blocks) {
      let start = UInt64(index) * blockBytes
      let part = range.clamped(to: start..<start + blockBytes)
      let offset = Int(part.lowerBound - start)
      guard
        let bytes = block.bytes.getSlice(
          at: block.bytes.readerIndex + offset - (block.partOffset ?? 0), length: part.count)
      else { return nil }
      data.slices.append(bytes)
      data.sources +=
        block.partOffset == nil
        ? reader.deliver(offset..<offset + part.count, of: index, in: file)
        : SourceCounts(mds: part.count)
    }
    return data
  }

  /// Loads the body of an object. Its first block states its size.
  private func object(_ name: ObjectName) throws(Nfsstat4) -> ByteBuffer? {
    func file(size: Int) -> BlockFile { blockFile(of: name, size: size) }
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
    if name.kind == .directory {
      // No READ returns these bytes, so they would only displace those of files.
      let version = file(size: size).version
      exchange.undelivered.withLock { undelivered in
        for index in 0..<blockCount { undelivered.forget(BlockKey(version: version, index: index)) }
      }
    }
    return body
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
      let version = blockFile(of: name, size: 1).version
      let isHeld = exchange.store.contains(BlockKey(version: version, index: 0))
      bundles.withLock { $0[name] = nil }
      exchange.forget(version)
      return sum + (isHeld ? Int(bundle.byteCount) : 0)
    }
  }

  /// Releases the bundles that are no longer used.
  func expire(now: Instant) {
    bundles.withLock { $0.expire(now: now) }
  }

  var tableSizes: [TableSize] {
    [TableSize("bundles", bundles.withLock { $0.count })]
  }
}
