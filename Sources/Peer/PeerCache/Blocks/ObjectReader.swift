import Availability
import ClusterNode
import ClusterRPC
import ClusterWire
import Coherence
import NFSv4
import NIOCore
import NIOPosix
import PeerDirectories
import Support
import Swarm
import Synchronization

/// Where the bytes of one version of a file are.
package struct FileContents: Sendable {
  /// The MDS's filehandle.
  package let handle: NfsFh4
  let size: UInt64
  /// The file itself, or the bundle that contains it.
  package let object: BlockFile
  /// The position of the file's first byte in `object`.
  var start: UInt64 = 0

  /// Returns the offsets in `object` that a READ covers, and whether they reach the file's end.
  package func range(offset: UInt64, count: Int) -> (range: Range<UInt64>, isEOF: Bool) {
    let first = min(offset, size)
    let end = first + min(UInt64(count), size - first)
    return (start + first..<start + end, end == size)
  }
}

extension FileContents {
  package init(_ file: BlockFile) { self.init(handle: file.handle, size: file.size, object: file) }
}

/// A read of part of an object, with the blocks that it has so far.
package struct ObjectRead: Sendable {
  package let object: BlockFile
  package let range: Range<UInt64>
  /// `object` with the block size of this read, which is smaller if it loads only pages.
  package let file: BlockFile
  /// The blocks that cover `range`. A missing block is nil.
  var blocks: [LoadedBlock?] = []

  var blockBytes: Int { file.blockBytes }
  package var isComplete: Bool { blocks.allSatisfy { $0 != nil } }
  /// The most distant source that the read had to wait for.
  package var awaited: BlockSource { blocks.reduce(.memory) { max($0, $1?.source ?? .memory) } }

  /// The data as slices of the blocks; nil if a block is missing or too short.
  package var slices: [ByteBuffer]? {
    var slices: [ByteBuffer] = []
    slices.reserveCapacity(blocks.count)
    for (position, block) in blocks.enumerated() {
      let part = part(at: position).offsets
      guard let block,
        let slice = block.bytes.getSlice(
          at: block.bytes.readerIndex + part.lowerBound, length: part.count)
      else { return nil }
      slices.append(slice)
    }
    return slices
  }

  /// The keys of the blocks that are still missing.
  fileprivate var missingKeys: [BlockKey] { blocks.indices.filter { blocks[$0] == nil }.map(key) }

  private func key(at position: Int) -> BlockKey {
    BlockKey(version: file.version, index: part(at: position).index)
  }

  /// Returns the index of the block at a position in `blocks`, and the offsets read from it.
  fileprivate func part(at position: Int) -> (index: UInt32, offsets: Range<Int>) {
    let index = range.lowerBound / UInt64(blockBytes) + UInt64(position)
    let start = index * UInt64(blockBytes)
    let part = range.clamped(to: start..<start + UInt64(blockBytes))
    return (UInt32(index), Int(part.lowerBound - start)..<Int(part.upperBound - start))
  }
}

/// The only way to cached data, for layouts and mounts alike. No method waits.
///
///     read ─▶ complete? ── no ─▶ load ─▶ RAM ─▶ disk ─▶ other peers ─▶ MDS
///                │ yes            │
///                └──▶ deliver ◀───┘
package final class ObjectReader: Sendable {
  package let blocks: BlockReader
  private let exchange: BlockExchange
  private let demand = TableLock(BundleDemand())
  private var counters: PeerCounters { exchange.counters }

  package init(blocks: BlockReader, exchange: BlockExchange) {
    self.blocks = blocks
    self.exchange = exchange
  }

  package var distance: StorageDistance { exchange.distance }
  package var users: FetchUsers { exchange.requester.users }
  package var control: ControlLoop { exchange.control }
  package var tableSizes: [TableSize] {
    [TableSize("bundle_accounts", demand.withLock { $0.count })]
  }

  /// Forgets the readers that have stopped. Call it about once a second.
  package func expire(now: Instant) {
    blocks.expire(now: now)
  }

  /// Returns where to read a file of a directory object.
  /// - Parameter loaded: the object that the caller has just waited for, if any.
  package func contents(of listed: ListedFile, loaded: BlockFile?) -> FileContents {
    let locations = listed.locations(in: exchange.geometry)
    var contents = FileContents(locations.own)
    // A small file is cached under its own name after `warm` or `pin`, or a read with a layout.
    if let (alone, shared) = locations.bundles, let member = listed.member,
      case let isInMemory = blocks.memory.contains(firstBlock(of: shared)),
      isInMemory || !isCached(locations.own)
    {
      let object =
        if let loaded, [shared, alone, locations.own].contains(loaded) { loaded } else {
          !isInMemory && isMissing(shared)
            ? choose(among: [shared, alone, locations.own], listed, member) : shared
        }
      contents = FileContents(
        handle: listed.handle, size: listed.size, object: object,
        start: object.version == shared.version ? UInt64(member.offset) : 0)
    }
    recordClass(listed.permissions, of: contents.object)
    return contents
  }

  /// Decides whether to read a small file from its bundle, alone, or under its own name, which are
  /// the `choices`. Any copy on this node is best, and any copy on another peer is better than one
  /// from the MDS.
  ///
  /// Each name saves something. The shared bundle brings many files in one request, the bundle of
  /// one file brings no unused bytes, and a read with a layout knows only the file's own name.
  private func choose(
    among choices: [BlockFile], _ file: ListedFile, _ member: DirectoryObject.Member
  ) -> BlockFile {
    if let cached = choices.first(where: { !isMissing($0) }) { return cached }
    let keys = choices.map(firstBlock)
    let isHeld = exchange.state.withLock { state in
      keys.map { !state.exchange.availability.holders(of: $0).isEmpty }
    }
    if isHeld[0] != isHeld[1] { return choices[isHeld[0] ? 0 : 1] }
    if !isHeld[0], isHeld[2] { return choices[2] }
    let roundTrip = distance.roundTrip(to: file.id.export)
    // Each file of a bundle costs a filer a READ, even if no client wants it.
    if file.permissions.isRemote, roundTrip == .zero { return choices[1] }
    let wantsBundle = demand.withLock {
      $0.wantsBundle(
        of: member, byteCount: Int(file.size), in: file.permissions.value.pack, roundTrip: roundTrip
      )
    }
    return choices[wantsBundle ? 0 : 1]
  }

  /// Records that a client has opened a file, which tells whether bundles pay off. If so, it may
  /// prefetch others of the same pack, whose files have the same readers.
  package func recordOpen(of file: ListedFile, in directory: Directory) {
    guard let position = file.member?.position else { return }
    let pack = file.permissions.value.pack
    let roundTrip = distance.roundTrip(to: file.id.export)
    let mayPrefetch = demand.withLock {
      $0.recordOpen(byteCount: Int(file.size), in: pack, roundTrip: roundTrip)
    }
    guard mayPrefetch else { return }
    let starts = directory.entries.filter {
      $0.permissions.value.pack == pack
        && $0.member.map { $0.position == $0.files.lowerBound } == true
    }
    // The bundles after this file come first.
    func rank(_ other: ListedFile) -> UInt16 { (other.member?.position ?? 0) &- position }
    let missing = starts.sorted { rank($0) < rank($1) }
      .compactMap { $0.locations(in: exchange.geometry).bundles?.shared }
      .filter { next in
        isMissing(next)
          && exchange.withAvailability { $0.holders(of: firstBlock(of: next)).isEmpty }
      }
    let count = demand.withLock { $0.prefetch(missing.map { Int($0.size) }, in: pack) }
    for next in missing.prefix(count) {
      recordClass(file.permissions, of: next)
      blocks.prefetch(Array(0..<next.blockCount), of: next)
    }
  }

  /// Tells the upload gate an object's permission class, so that it need not ask the MDS for it.
  package func recordClass(_ permissions: ListedFile.Class, of object: BlockFile) {
    let id = permissions.value.isPublic ? 0 : permissions.value.id
    exchange.gate.record(id, of: object.objectID, version: object.version)
  }

  private func isCached(_ object: BlockFile) -> Bool {
    let key = firstBlock(of: object)
    return blocks.memory.contains(key) || blocks.isHeld(key)
  }

  /// Whether the start of an object is neither cached nor being loaded.
  private func isMissing(_ object: BlockFile) -> Bool {
    let key = firstBlock(of: object)
    return !blocks.memory.contains(key) && !blocks.isHeldOrComing(key)
  }

  private func firstBlock(of object: BlockFile) -> BlockKey {
    BlockKey(version: object.version, index: 0)
  }

  // MARK: Reading

  /// Starts a read with the blocks that are in RAM.
  /// - Parameter client: identifies the reader for read-ahead; nil for none.
  /// - Returns: nil if a block's index would not fit in 32 bits.
  package func read(_ object: BlockFile, _ range: Range<UInt64>, by client: UInt64? = nil)
    -> ObjectRead?
  {
    func start(in file: BlockFile) -> ObjectRead? {
      var read = ObjectRead(object: object, range: range, file: file)
      guard !range.isEmpty else { return read }
      let size = UInt64(file.blockBytes)
      guard let last = UInt32(exactly: (range.upperBound - 1) / size), last < .max else {
        return nil
      }
      read.blocks = (UInt32(range.lowerBound / size)...last).map { index in
        blocks.inMemory(index, of: file).map { LoadedBlock(bytes: $0, source: .memory) }
      }
      return read
    }
    guard let read = start(in: object) else { return nil }
    guard let client, case .file = object.objectID else { return read }
    let advice = recordAccess(range, of: object, by: client)
    guard !read.isComplete, advice.pageBytes != nil || object.isRemote else { return read }
    let missing = read.missingKeys.filter { !blocks.isHeldOrComing($0) }
    guard let pageBytes = advice.pageBytes else {
      return pageBytes(holding: range, of: object, for: missing).map {
        start(in: object.divided(into: $0))
      } ?? read
    }
    let needsPages = missing.contains { key in
      !advice.hasFewSparseReads || exchange.withAvailability { $0.holders(of: key).isEmpty }
    }
    guard needsPages, let advised = start(in: object.divided(into: pageBytes)) else { return read }
    if advised.missingKeys.allSatisfy(blocks.isHeldOrComing) { return advised }
    let pages = pages(of: object)
    let size = exchange.state.withLock {
      pages.size(
        for: Int(range.lowerBound)..<Int(range.upperBound), advised: pageBytes,
        holdings: $0.holdings, availability: $0.exchange.availability)
    }
    return size == object.blockBytes ? read : start(in: object.divided(into: size))
  }

  private func pages(of file: BlockFile) -> Pages {
    Pages(fileBytes: Int(clamping: file.size), blockBytes: file.blockBytes) {
      file.divided(into: $0).version
    }
  }

  /// Returns the size of the pages in which this node has some bytes at the start of a filer's
  /// file. Other peers' pages count if no peer has one of the blocks, because the filer would have
  /// to send those bytes again.
  private func pageBytes(holding bytes: Range<UInt64>, of file: BlockFile, for keys: [BlockKey])
    -> Int?
  {
    guard file.isRemote, !keys.isEmpty, bytes.lowerBound < ReadAhead.pagedStartBytes else {
      return nil
    }
    let pages = pages(of: file)
    return exchange.state.withLock { state in
      var availability = state.exchange.availability
      if keys.allSatisfy({ !availability.holders(of: $0).isEmpty }) {
        availability = AvailabilityView(local: availability.local)
      }
      return pages.heldSize(
        for: Int(bytes.lowerBound)..<Int(bytes.upperBound), holdings: state.holdings,
        availability: availability)
    }
  }

  /// Records an access and prefetches the blocks that the reader is likely to need next.
  private func recordAccess(_ bytes: Range<UInt64>, of file: BlockFile, by client: UInt64)
    -> ReadAhead.Advice
  {
    var advice = blocks.advise(bytes, of: file, client: client)
    advice.prefetch.removeAll { index in
      let start = UInt64(index) * UInt64(file.blockBytes)
      let block = start..<min(file.size, start + UInt64(file.blockBytes))
      let key = BlockKey(version: file.version, index: index)
      return pageBytes(holding: block, of: file, for: [key]) != nil
    }
    if !advice.prefetch.isEmpty {
      // Defer the prefetch, so that the current reply or request is sent first.
      MultiThreadedEventLoopGroup.currentEventLoop?.execute { [blocks, advice] in
        blocks.prefetch(advice.prefetch, of: file)
      }
    }
    return advice
  }

  /// Whether a read can be completed without the network.
  package func isLocal(_ read: ObjectRead) -> Bool { read.missingKeys.allSatisfy(blocks.isHeld) }

  /// Whether a block of a read is expected from another peer.
  package func awaitsPeers(_ read: ObjectRead) -> Bool {
    let keys = read.missingKeys
    return exchange.state.withLock { state in keys.contains { state.exchange.awaitsPeer(for: $0) } }
  }

  /// Returns when a read that is loading last came closer to its end.
  package func lastProgress(of read: ObjectRead) -> Instant {
    read.missingKeys.compactMap(exchange.loads.lastProgress).min() ?? MonotonicClock.now()
  }

  /// Loads the blocks that a read lacks.
  /// - Parameter completion: called once, on any thread, possibly before this method returns.
  package func load(
    _ read: ObjectRead, isDemand: Bool = true,
    completion: @escaping @Sendable (Result<ObjectRead, BlockFailure>) -> Void
  ) {
    let missing = read.blocks.indices.filter { read.blocks[$0] == nil }
    guard !missing.isEmpty else { return completion(.success(read)) }
    let first = read.part(at: 0).index
    let pending = TableLock<ObjectRead?>(read)
    let start = MonotonicClock.now()
    blocks.load(
      missing.map { first + UInt32($0) }, of: read.file, isDemand: isDemand
    ) { [counters] index, result in
      let outcome = pending.withLock { pending -> Result<ObjectRead, BlockFailure>? in
        if case .success(let block) = result {
          pending?.blocks[Int(index - first)] = block
          guard pending?.isComplete == true else { return nil }
        }
        return pending.take().map { read in result.map { _ in read } }
      }
      if isDemand, case .success(let read)? = outcome {
        counters.waits.record(since: start, for: read.awaited)
      }
      if let outcome { completion(outcome) }
    }
  }

  /// Records that a client receives the data of a complete read.
  /// - Returns: the number of those bytes by the source from which this node got them.
  package func deliver(_ read: ObjectRead, of handle: NfsFh4) -> SourceCounts {
    var bytes = SourceCounts()
    for position in read.blocks.indices {
      let (index, offsets) = read.part(at: position)
      bytes += blocks.deliver(offsets, of: index, in: read.file)
      blocks.recordRead(offsets.count, of: index, in: read.file)
    }
    counters.replied(bytes)
    counters.read(bytes.total, of: handle)
    return bytes
  }

  /// Loads an object of unknown size.
  /// - Parameter completion: called once, on any thread, with nil if it is not available.
  package func loadWhole(
    _ object: BlockFile, isDemand: Bool = true,
    completion: @escaping @Sendable (ByteBuffer?) -> Void
  ) {
    guard let start = read(object, 0..<1) else { return completion(nil) }
    load(start, isDemand: isDemand) { [self] result in
      guard let first = try? result.get().blocks.first??.bytes,
        let size = FramedObject.size(startingWith: first),
        size <= DirectoryObject.limitBytes + FramedObject.headerBytes
      else { return completion(nil) }
      var file = start.file
      file.size = UInt64(size)
      var whole = ObjectRead(object: object, range: 0..<file.size, file: file)
      let blockCount = file.blockCount
      whole.blocks = (0..<blockCount).map {
        $0 == 0 ? LoadedBlock(bytes: first, source: .memory) : nil
      }
      load(whole, isDemand: isDemand) { [self] result in
        // No READ returns these bytes, so they would only displace those of files.
        exchange.held.undelivered.withLock { undelivered in
          for index in 0..<blockCount {
            undelivered.forget(BlockKey(version: start.file.version, index: index))
          }
        }
        completion((try? result.get())?.slices.flatMap { FramedObject.body(of: $0.joined()) })
      }
    }
  }

  /// Describes the first block of a directory object, which states the size of the whole.
  package func directory(_ name: ObjectName) -> BlockFile {
    BlockFile(name, size: exchange.geometry.baseBytes, geometry: exchange.geometry)
  }
}

extension [ByteBuffer] {
  /// Returns the bytes in one buffer that shares no memory with the elements.
  package func joined() -> ByteBuffer {
    var whole = ByteBufferAllocator().buffer(capacity: reduce(0) { $0 + $1.readableBytes })
    for part in self { whole.writeImmutableBuffer(part) }
    return whole
  }
}
