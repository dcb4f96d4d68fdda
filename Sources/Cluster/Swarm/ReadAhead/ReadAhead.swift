import Support

/// Decides from the READs of a peer's clients which blocks to prefetch, and which READs are too
/// sparse to be worth a whole block.
///
/// The window is proportional to the length of the sequential run that a READ extends, less the
/// bytes of the file that were loaded and never read. A run from the start of a file usually
/// continues to its end, so its window grows quickly: when many peers read a file, blocks pass
/// through a chain of peers, and only a window longer than the chain keeps every link busy.
///
/// The decisions do not depend on what is cached. Nodes that run the same program therefore load
/// the same blocks, and can get all of them from each other.
public struct ReadAhead: Sendable {
  /// What to load for one READ.
  public struct Advice: Hashable, Sendable {
    /// The indices of the blocks to load in the background.
    public var prefetch: [UInt32] = []
    /// If the READ is sparse, the size of the pages to fetch instead of a block that is not cached.
    public var pageBytes: Int?
    /// Whether the client has read only a few blocks of the file sparsely. One that another peer
    /// has is then fetched whole, which keeps the start of a program away from the MDS.
    public var hasFewSparseReads = false
  }

  /// A window lasts at least this long at the rate at which blocks are loaded. One thread receives
  /// and verifies a chunk, so only a longer window uses more threads. It also takes more memory.
  public static let leadTime = Duration.milliseconds(40)
  /// The window that keeps a chain busy while its members take turns feeding other racks. It does
  /// not depend on the link speed, because those delays are multiples of a block's transfer time.
  /// It does not grow with the blocks: on slow links, 64 MiB made a simulated storm 60% longer.
  public static let usualWindowBytes: Int = 16 << 20

  /// Files up to this size are loaded whole at their first READ.
  static let smallFileBytes = 1 << 20
  /// For a run that began at the start of the file, the window is the run's length times this
  /// factor. A larger value fills a chain of peers sooner, but wastes more on a client that reads
  /// only the beginning of each file.
  static let headGain = 16
  /// For any other run, the window is the run's length divided by this value. That limits how much
  /// is prefetched and never read.
  static let seekDivisor = 4
  /// The minimum window is the run's length divided by this value, even if earlier prefetches were
  /// not read.
  static let floorDivisor = 16
  /// The unused bytes of a file up to which runs of a quarter of a block get whole blocks. A higher
  /// value needs fewer requests for a mapped library, but wastes more on a column of a table.
  static let unusedAllowanceBytes = 2 << 20
  /// The maximum number of sparsely read blocks that are remembered per reader.
  static let skippedLimit = 32
  /// A remote file gets whole blocks and a window only for runs of this length. A lower value
  /// needs fewer requests for a mapped library, but makes a filer send more unused bytes.
  static let remoteRunBytes = 2 << 20
  /// The start of a filer's file, which a first reader may load in pages even if it reads on.
  public static let pagedStartBytes = 2 * remoteRunBytes

  /// The round trip from which a READ also loads the `aroundBytes` that it lies in, because the
  /// unused bytes take less time than further requests. A filer cannot compress them.
  static let aroundRoundTrip = (
    compressed: Duration.milliseconds(8), remote: Duration.milliseconds(50)
  )
  static let aroundBytes = 1 << 20
  /// At that distance, the unused bytes of a file up to which no READ counts as sparse.
  static let farAllowanceBytes = 16 << 20

  private struct Key: FastHashable, Sendable {
    var owner: UInt64
    var item: UInt64
    var hashedWords: (UInt64, UInt64) { (owner, item) }
  }

  /// How one client has read its latest large files.
  private struct Habits: Sendable {
    /// The number of files that it has begun since it last read one whole.
    var unfinishedFiles = 0
    /// The reader of the file that it has begun last, and the length of its run from the start.
    var head: (reader: UInt64, bytes: Int) = (0, 0)
  }

  /// One client's use of one file version.
  private struct Reader: Sendable {
    let id: UInt64
    /// The number of files that the client had left unfinished when it began this one, counted from
    /// the last file that it read whole. Nil if this is its first file.
    let unfinishedFiles: Int?
    /// How much the client had read from the start of its previous file.
    let usualHeadBytes: Int
    var runs = SequentialRuns()
    var claim = WindowBudget.Claim()
    var askedBytes = 0
    /// The bytes that were loaded for this reader and that it has not read.
    var unusedBytes = 0
    /// Blocks that were read sparsely.
    var skipped: [UInt32] = []

    /// Returns the number of bytes to keep loaded beyond the end of a run.
    func window(after run: SequentialRuns.Run, baseBytes: Int) -> Int {
      let length = run.end - run.start
      if run.start == 0, unfinishedFiles == 0, length >= baseBytes / 4 { return .max }
      guard length >= baseBytes else { return 0 }
      let head = run.start == 0 ? (length * headGain) >> ((unfinishedFiles ?? 0) / 2) : 0
      return max(length / floorDivisor, max(head, length / seekDivisor) - wastedBytes(run))
    }

    /// Returns the unused bytes other than those that a run has yet to reach.
    func wastedBytes(_ run: SequentialRuns.Run) -> Int {
      max(0, unusedBytes - max(0, run.prefetchEnd - run.end))
    }
  }

  /// How much of each loaded block its reader has yet to read.
  private struct Ledger: Sendable {
    var blocks = BoundedCache<Key, (unreadBytes: Int, isPrefetch: Bool)>(capacity: 16_384)
    var prefetchedBytes = 0
    var unusedPrefetchBytes = 0

    /// Charges a block to a reader, and returns false if that has happened before.
    @discardableResult
    mutating func load(_ index: Int, bytes: Int, isPrefetch: Bool, for reader: inout Reader) -> Bool
    {
      let key = Key(owner: reader.id, item: UInt64(index))
      guard blocks[key] == nil else { return false }
      blocks[key] = (bytes, isPrefetch)
      reader.unusedBytes += bytes
      if isPrefetch {
        prefetchedBytes += bytes
        unusedPrefetchBytes += bytes
      }
      return true
    }

    /// Credits bytes of a block to a reader, and returns false if the block was not loaded for it.
    mutating func read(_ index: Int, bytes: Int, by reader: inout Reader) -> Bool {
      let key = Key(owner: reader.id, item: UInt64(index))
      guard let block = blocks.use(key) else { return false }
      let used = min(bytes, block.unreadBytes)
      if used > 0 { blocks.update(key) { $0.unreadBytes -= used } }
      reader.unusedBytes -= used
      if block.isPrefetch { unusedPrefetchBytes -= used }
      return true
    }
  }

  private let baseBytes: Int
  private var readers = BoundedCache<Key, Reader>(capacity: 4096)
  private var clients = BoundedCache<UInt64, Habits>(capacity: 4096)
  private var ledger = Ledger()
  private var budget = WindowBudget()
  /// The limit for the sum of all windows. Each run may have one block beyond it.
  public var budgetBytes = Int.max
  private var nextReader: UInt64 = 0

  /// - Parameter baseBytes: the size of an ordinary block, greater than zero. Runs are measured
  ///   against it in every file, so that larger blocks do not make a reader count as sparse.
  public init(baseBytes: Int) { self.baseBytes = baseBytes }

  /// The total size of the blocks that were chosen for prefetching, whether cached or not.
  public var prefetchedBytes: Int { ledger.prefetchedBytes }
  /// The part of ``prefetchedBytes`` that has not been read.
  public var unusedPrefetchBytes: Int { ledger.unusedPrefetchBytes }

  /// Records a READ. One that is empty or ends beyond the file or block 2^32 - 2 is ignored.
  /// - Parameters:
  ///   - bytes: the range of the file that the READ returns.
  ///   - file: a number that identifies the file version. A collision only costs efficiency.
  ///   - size: the file's size in bytes.
  ///   - blockBytes: the size of its blocks.
  ///   - client: a number that identifies the client.
  ///   - windowLimit: the maximum window in blocks, or 0 to disable prefetching.
  ///   - isRemote: whether the bytes that count are those from a filer to the MDS.
  ///   - roundTrip: the round trip to the file's storage, or zero if that is near.
  public mutating func access(
    _ bytes: Range<UInt64>, of file: UInt64, size: UInt64, blockBytes: Int, by client: UInt64,
    windowLimit: UInt32, isRemote: Bool = false, roundTrip: Duration = .zero
  ) -> Advice {
    let size = Int(min(size, UInt64(UInt32.max) * UInt64(blockBytes)))
    guard size > blockBytes, !bytes.isEmpty, bytes.upperBound <= UInt64(size) else {
      return Advice()
    }
    let access = Access(
      bytes: Int(bytes.lowerBound)..<Int(bytes.upperBound), size: size, blockBytes: blockBytes,
      baseBytes: baseBytes, windowLimit: Int(windowLimit),
      isRemote: isRemote, roundTrip: roundTrip)
    let key = Key(owner: client, item: file)
    if readers.use(key) == nil {
      nextReader += 1
      let habits = clients[client]
      readers[key] = Reader(
        id: nextReader, unfinishedFiles: habits?.unfinishedFiles,
        usualHeadBytes: habits?.head.bytes ?? 0)
      if !access.isSmallFile {
        clients[client] = Habits(
          unfinishedFiles: (habits?.unfinishedFiles ?? 0) + 1, head: (nextReader, 0))
      }
    }
    var advice = Advice()
    readers.update(key) { reader in
      var run = reader.runs.take(extendedBy: access.bytes, gapLimit: baseBytes)
      // The cache has no keys for more pages than this.
      if access.record(in: run, &reader, &ledger), size / Pages.sizes[0] < 1 << 31 {
        advice.pageBytes = Pages.size(
          for: access.bytes, blockBytes: blockBytes,
          mayPad: !isRemote && run.end - run.start == access.bytes.count)
        advice.hasFewSparseReads = reader.skipped.count < (isRemote ? Self.skippedLimit : 5)
      }
      budget.renew(&reader.claim, for: reader.runs.ahead)
      let shareBytes = max(access.blockBytes, budget.share(of: budgetBytes))
      advice.prefetch = access.prefetch(after: &run, atMost: shareBytes, &reader, &ledger)
      if advice.pageBytes == nil { advice.prefetch += access.around(&reader, &ledger) }
      reader.runs.add(run)
      budget.renew(&reader.claim, for: reader.runs.ahead)
      guard run.start == 0, !access.isSmallFile else { return }
      // A stream that another process has begun earlier says nothing about the next file.
      if clients[client]?.head.reader == reader.id { clients[client]?.head.bytes = run.end }
      if run.end == size { clients[client, default: Habits()].unfinishedFiles = 0 }
    }
    return advice
  }

  /// One READ, with the geometry of its file.
  private struct Access {
    let bytes: Range<Int>
    let size: Int
    let blockBytes: Int
    let baseBytes: Int
    let windowLimit: Int
    let isRemote: Bool
    let roundTrip: Duration

    var isSmallFile: Bool { size <= smallFileBytes }

    var readsAround: Bool {
      roundTrip >= (isRemote ? aroundRoundTrip.remote : aroundRoundTrip.compressed)
    }

    /// Whether nothing is to be loaded for a run beyond what its READs ask for.
    func isExact(_ run: SequentialRuns.Run, _ reader: Reader) -> Bool {
      guard isRemote, !readsAround, !isSmallFile, run.start > 0 || reader.unfinishedFiles != 0
      else { return false }
      let length = run.end - run.start
      guard roundTrip > .zero else { return length < remoteRunBytes }
      // At a distance, a scan must be recognized early and a mistake costs more. A loader reads a
      // small header and jumps, and its page faults later merge into runs.
      let isScan = run.start == 0 && length >= baseBytes && reader.askedBytes - length <= length / 4
      return !isScan && length < 2 * remoteRunBytes
    }

    /// Returns the blocks around the READ that have not been loaded for the reader.
    func around(_ reader: inout Reader, _ ledger: inout Ledger) -> [UInt32] {
      guard readsAround, windowLimit > 0, reader.unusedBytes < farAllowanceBytes else { return [] }
      let start = bytes.lowerBound / aroundBytes * aroundBytes
      let end = min(size, (bytes.upperBound + aroundBytes - 1) / aroundBytes * aroundBytes)
      return (start / blockBytes..<blocks(covering: end)).filter {
        ledger.load($0, bytes: extent(of: $0).count, isPrefetch: true, for: &reader)
      }.map { UInt32($0) }
    }

    func extent(of index: Int) -> Range<Int> {
      index * blockBytes..<min(size, (index + 1) * blockBytes)
    }

    func blocks(covering byteCount: Int) -> Int { (byteCount + blockBytes - 1) / blockBytes }

    /// Accounts for the requested bytes, and returns whether the READ is sparse: its run is short,
    /// and too much of what was loaded for the reader is unused.
    func record(in run: SequentialRuns.Run, _ reader: inout Reader, _ ledger: inout Ledger) -> Bool
    {
      reader.askedBytes += bytes.count
      let length = run.end - run.start
      // After many misses, the rest of a short READ's block is unlikely to be read.
      let isScattered =
        length == bytes.count && length < baseBytes / 4 && reader.skipped.count == skippedLimit
      let allowance = max(
        isScattered ? 0 : reader.askedBytes / 3, length >= baseBytes / 4 ? unusedAllowanceBytes : 0,
        readsAround ? farAllowanceBytes : 0)
      let needsBlocks =
        isSmallFile || length >= 4 * baseBytes || (run.start == 0 && reader.unfinishedFiles == 0)
        || reader.unusedBytes + blockBytes <= allowance
      var isSparse = false
      for index in bytes.lowerBound / blockBytes..<blocks(covering: bytes.upperBound) {
        let count = bytes.clamped(to: extent(of: index)).count
        if ledger.read(index, bytes: count, by: &reader) { continue }
        // A client that reads the heads of many files reads about as much of each.
        let isInHead = run.start == 0 && index * blockBytes + blockBytes / 2 < reader.usualHeadBytes
        if isExact(run, reader) ? count == extent(of: index).count : needsBlocks || isInHead {
          ledger.load(
            index, bytes: extent(of: index).count - count, isPrefetch: false, for: &reader)
        } else {
          isSparse = true
          if reader.skipped.count < skippedLimit, !reader.skipped.contains(UInt32(index)) {
            reader.skipped.append(UInt32(index))
          }
        }
      }
      return isSparse
    }

    /// Advances the window of a run, and returns the blocks to prefetch.
    func prefetch(
      after run: inout SequentialRuns.Run, atMost shareBytes: Int, _ reader: inout Reader,
      _ ledger: inout Ledger
    ) -> [UInt32] {
      guard windowLimit > 0, !isExact(run, reader) else { return [] }
      var chosen: [UInt32] = []
      func load(_ index: Int) -> Bool {
        ledger.load(index, bytes: extent(of: index).count, isPrefetch: true, for: &reader)
      }
      if isSmallFile {
        guard reader.askedBytes == bytes.count else { return [] }
        for index in 0..<blocks(covering: size) where load(index) { chosen.append(UInt32(index)) }
        return chosen
      }
      let window = min(
        shareBytes / blockBytes, windowLimit,
        reader.window(after: run, baseBytes: baseBytes) / blockBytes)
      // Requests that leave together share their round trip.
      if roundTrip > .zero, (run.prefetchEnd - run.end) / blockBytes > window / 2 { return [] }
      var end = blocks(covering: run.end) + window
      // A whole chunk costs one LOCATE and one FETCH.
      if window >= Int(Chunk.blockCount) { end -= end % Int(Chunk.blockCount) }
      end = min(end, blocks(covering: size))
      for index in min(end, blocks(covering: max(run.end, run.prefetchEnd)))..<end {
        // A block that was loaded before may have left the memory cache since.
        _ = load(index)
        chosen.append(UInt32(index))
      }
      run.prefetchEnd = max(run.prefetchEnd, min(size, end * blockBytes))
      return chosen
    }
  }

  /// Forgets clients and files without a READ in 30 seconds. Call it about once a second.
  public mutating func expire(now: Instant) {
    budget.beginPeriod()
    readers.expire(now: now)
    clients.expire(now: now)
    ledger.blocks.expire(now: now)
  }

  /// The number of entries in each table.
  public var tableSizes: [TableSize] {
    [
      TableSize("read_patterns", readers.count), TableSize("read_clients", clients.count),
      TableSize("read_blocks", ledger.blocks.count),
    ]
  }
}
