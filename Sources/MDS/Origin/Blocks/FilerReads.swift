import ClusterNode
import ClusterWire
import DequeModule
import NFSv4
import Support
import Swarm

/// Decides when the blocks that peers prefetch are read from one far filer.
///
/// The reads in progress stay within a budget, because the replies to all other calls queue behind
/// theirs. Once the budget is spent, the next reads start together when half of it is free again.
/// Files take turns, so that a small one does not wait for the whole window of a large one.
///
/// A call that catches up with a prefetch sends no further request. Files that a call has asked for
/// therefore have a line of their own, which gets half of the link however many files `warm` wants.
struct FilerReads: Sendable {
  /// Consecutive blocks that one thread reads with one call.
  struct Read: Hashable, Sendable {
    /// The token of the first block. The others follow it.
    let token: ExchangeToken
    let member: MemberID
    let request: FetchRequest

    var tokens: Range<ExchangeToken> { token..<token + UInt64(request.indices.count) }

    /// The size of a directory object is not known to the peer that asks for it.
    var byteCount: Int {
      request.file.isDirectoryObject
        ? 0 : request.indices.reduce(0) { $0 + request.file.uncompressedBytes(of: $1) }
    }
  }

  /// The maximum number of reads in progress. The export's other threads remain for calls that
  /// wait.
  static let runningLimit = 48
  /// The maximum number of reads that wait.
  private static let waitingLimit = 16_384
  /// The maximum size of a read. A larger one could exceed the budget of a slow link.
  private static let readBytes = 1 << 20
  /// A new read is queued before those of its file that start at most this many blocks later.
  private static let overtakeBlocks = 128
  /// The least that a read counts towards the share of its line, because it takes a thread.
  private static let leastShareBytes = 32 << 10

  private var waiting: [FileVersion: Deque<Read>] = [:]
  /// The keys of `waiting`, in the order of their turns.
  private var turns = (inUse: Deque<FileVersion>(), others: Deque<FileVersion>())
  /// How many more bytes the files in use have had than the others, while both were waiting.
  private var leadBytes = 0
  /// The files that calls have asked for. A directory stands for its bundles.
  private var demanded = BoundedCache<NfsFh4, Bool>(capacity: 1024)
  private var waitingCount = 0
  private var running = (count: 0, bytes: 0)
  private var isSpent = false

  /// The number of reads that wait or are in progress.
  var count: Int { waitingCount + running.count }

  /// Divides a FETCH, whose blocks have consecutive tokens from `token` on.
  static func reads(for request: FetchRequest, from token: ExchangeToken, by member: MemberID)
    -> [Read]
  {
    let (first, end) = (request.indices.lowerBound, request.indices.upperBound)
    let count = max(1, readBytes / request.file.blockBytes)
    return stride(from: first, to: end, by: count).map { start in
      var part = request
      part.indices = start..<start + min(UInt32(count), end - start)
      return Read(token: token + UInt64(start - first), member: member, request: part)
    }
  }

  /// Records that a call waits for a block of a file.
  mutating func recordDemand(for file: BlockFile) {
    demanded[file.objectID.handle] = true
    guard waiting[file.version] != nil, let index = turns.others.firstIndex(of: file.version) else {
      return
    }
    turns.inUse.append(turns.others.remove(at: index))
  }

  /// Queues a read, and returns false if too many wait.
  mutating func add(_ read: Read) -> Bool {
    guard waitingCount < Self.waitingLimit else { return false }
    let file = read.request.file
    if waiting[file.version] == nil {
      if file.isDirectoryObject {
        turns.inUse.prepend(file.version)
        leadBytes = min(leadBytes, 0)
      } else if demanded.use(file.objectID.handle) != nil {
        turns.inUse.append(file.version)
      } else {
        turns.others.append(file.version)
      }
    }
    // Peers that read a file together request its chunks out of order, and all wait for the first.
    let first = read.request.indices.lowerBound
    let previous = waiting[file.version]?.lastIndex {
      !(1...Self.overtakeBlocks).contains(Int($0.request.indices.lowerBound) - Int(first))
    }
    waiting[file.version, default: []].insert(read, at: previous.map { $0 + 1 } ?? 0)
    waitingCount += 1
    return true
  }

  /// Removes and returns a member's reads of a chunk that have not started.
  mutating func cancel(_ chunk: Chunk, of member: MemberID) -> [Read] {
    func matches(_ read: Read) -> Bool {
      read.member == member && Chunk(of: read.request.keys[0]) == chunk
    }
    guard let reads = waiting[chunk.version] else { return [] }
    let kept = reads.filter { !matches($0) }
    waiting[chunk.version] = kept.isEmpty ? nil : kept
    if kept.isEmpty {
      turns.inUse.removeAll { $0 == chunk.version }
      turns.others.removeAll { $0 == chunk.version }
    }
    waitingCount -= reads.count - kept.count
    return Array(reads).filter(matches)
  }

  /// Returns the reads to start now. Each must be passed to `finish`. The last may exceed the
  /// budget.
  mutating func start(budgetBytes: Int) -> [Read] {
    if running.bytes <= budgetBytes / 2 { isSpent = false }
    var started: [Read] = []
    while running.count < Self.runningLimit {
      if turns.inUse.isEmpty || turns.others.isEmpty { leadBytes = 0 }
      let isInUse = !turns.inUse.isEmpty && leadBytes <= 0
      guard let file = (isInUse ? turns.inUse : turns.others).first, let read = waiting[file]?.first
      else { break }
      if read.byteCount > 0, running.bytes > 0 {
        isSpent = isSpent || running.bytes >= budgetBytes
        if isSpent { break }
      }
      waiting[file]?.removeFirst()
      if waiting[file]?.isEmpty == true { waiting[file] = nil }
      func advance(_ line: inout Deque<FileVersion>, hasMore: Bool) {
        line.removeFirst()
        if hasMore { line.append(file) }
      }
      let hasMore = waiting[file] != nil
      isInUse ? advance(&turns.inUse, hasMore: hasMore) : advance(&turns.others, hasMore: hasMore)
      let shareBytes = read.byteCount == 0 ? 0 : max(read.byteCount, Self.leastShareBytes)
      leadBytes += isInUse ? shareBytes : -shareBytes
      waitingCount -= 1
      running = (running.count + 1, running.bytes + read.byteCount)
      started.append(read)
    }
    return started
  }

  mutating func finish(_ read: Read) {
    running = (running.count - 1, running.bytes - read.byteCount)
  }
}
