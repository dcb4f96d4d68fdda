import Testing

@testable import Swarm

/// A client of a peer that starts with an empty cache and follows the advice.
private struct ReadingClient {
  static let block = 256 << 10
  var readAhead = ReadAhead(baseBytes: ReadingClient.block)
  var blockBytes = ReadingClient.block
  var id: UInt64 = 1
  var size = 1 << 30
  var limit: UInt32 = 64
  var isRemote = false
  var roundTrip = Duration.zero
  private(set) var held: [Int: Set<Int>] = [:]
  private(set) var prefetches: [[UInt32]] = []
  /// The number of times that a READ needed a block that was not loaded.
  private(set) var misses = 0
  private var askedBytes = 0
  private var rangeBytes = 0

  var fetchedOverAsked: Double {
    let blocks: Int = held.values.reduce(0) { $0 + $1.count }
    return Double(blocks * blockBytes + rangeBytes) / Double(askedBytes)
  }

  @discardableResult
  mutating func read(_ offset: Int, _ count: Int = 128 << 10, file: Int = 0) -> ReadAhead.Advice {
    let end = offset + count
    let advice = readAhead.access(
      UInt64(offset)..<UInt64(end), of: UInt64(file), size: UInt64(size), blockBytes: blockBytes,
      by: id,
      windowLimit: limit, isRemote: isRemote, roundTrip: roundTrip)
    askedBytes += count
    let (first, last) = (offset / blockBytes, (end - 1) / blockBytes)
    for index in first...last where held[file]?.contains(index) != true {
      misses += 1
      if advice.pageBytes != nil {
        rangeBytes += count
      } else {
        held[file, default: []].insert(index)
      }
    }
    held[file, default: []].formUnion(advice.prefetch.map { Int($0) })
    if !advice.prefetch.isEmpty { prefetches.append(advice.prefetch) }
    return advice
  }

  /// Reads in sequence, and returns the number of blocks that are loaded beyond the end.
  @discardableResult
  mutating func scan(from start: Int = 0, _ count: Int, file: Int = 0) -> Int {
    for offset in stride(from: start, to: start + count, by: 128 << 10) { read(offset, file: file) }
    let next = (start + count) / blockBytes
    return held[file, default: []].count { $0 >= next }
  }
}

@Suite struct ReadAheadTests {
  private let mib = 1 << 20

  @Test("the window grows with the bytes read in sequence, up to the limit")
  func grows() {
    var client = ReadingClient()
    let windows = [
      client.scan(mib / 4), client.scan(from: mib / 4, 768 << 10), client.scan(from: mib, 9 * mib),
    ]
    #expect(windows == [15, 64, 64])
  }

  @Test("a remote file gets nothing beyond its READs, until a run is long")
  func remote() {
    var client = ReadingClient()
    client.isRemote = true
    for start in [0, 9 * mib, 20 * mib] { client.scan(from: start, mib + (128 << 10)) }
    #expect(client.fetchedOverAsked == 1)
    #expect(client.scan(4 * mib, file: 1) == 64)
  }

  @Test("at a distance, a scan requests each block once, in steps of half a window")
  func steps() {
    var client = ReadingClient()
    client.isRemote = true
    client.roundTrip = .milliseconds(30)
    client.size = 96 * mib
    client.scan(client.size)
    #expect(Array(client.prefetches.joined()) == Array(UInt32(1)..<384))
    #expect(client.prefetches.count <= 15 && client.misses == 2)
  }

  @Test(
    "a jump loads the bytes around it only if they cost less than a round trip",
    arguments: [(true, 30, 0), (true, 100, 4), (false, 2, 0), (false, 30, 4)])
  func around(isRemote: Bool, milliseconds: Int, blockCount: Int) {
    var client = ReadingClient()
    client.isRemote = isRemote
    client.roundTrip = .milliseconds(milliseconds)
    client.read(9 * mib + 300_000, 16 << 10)
    #expect(client.held[0, default: []].count == blockCount)
  }

  @Test("page faults that merge at the start of a far filer's file cause no window")
  func mergedFaults() {
    var client = ReadingClient()
    client.isRemote = true
    client.roundTrip = .milliseconds(30)
    client.read(0, 128 << 10)
    client.scan(from: 9 * mib, 2 * mib)
    client.scan(from: 128 << 10, 3 * mib)
    #expect(client.prefetches.isEmpty)
  }

  @Test("a sparse reader at a distance gets pages once it has left much unused")
  func farSparse() {
    var client = ReadingClient()
    client.roundTrip = .milliseconds(100)
    for step in 1...200 { client.read(step * 5 * mib, 4096) }
    #expect(client.held[0]?.count == ReadAhead.farAllowanceBytes / ReadingClient.block)
  }

  @Test("each block is prefetched once, in whole chunks and not beyond the end of the file")
  func chunks() {
    var client = ReadingClient()
    client.size = 101 * ReadingClient.block
    client.scan(client.size)
    #expect(Array(client.prefetches.joined()) == Array(UInt32(1)...100))
    #expect(client.prefetches.dropFirst().allSatisfy { $0[0].isMultiple(of: Chunk.blockCount) })
    #expect(client.readAhead.prefetchedBytes == 25 * mib)
    #expect(client.readAhead.unusedPrefetchBytes == 0)
  }

  @Test("read-ahead resumes after a seek, with a window that shrinks when prefetches go unused")
  func shrinks() {
    var client = ReadingClient()
    let windows = [client.scan(from: 100 * mib, 16 * mib), client.scan(from: 200 * mib, 16 * mib)]
    #expect(windows == [16, 4])
    #expect(client.readAhead.unusedPrefetchBytes == 5 * mib)
  }

  @Test("touching the end of each tensor first does not interrupt read-ahead")
  func backwardJumps() {
    var client = ReadingClient()
    let tensor = 32 * mib
    let body = 32 * mib - (128 << 10)
    for start in stride(from: 0, to: 4 * tensor, by: tensor) {
      client.read(start + body)
      client.scan(from: start, body)
    }
    // The first block, and the four ends, which lie beyond the window.
    #expect(client.misses == 5)
  }

  @Test("concurrent READs may arrive in any order")
  func outOfOrder() {
    var client = ReadingClient()
    for piece in [3, 1, 7, 0, 5, 2, 6, 4] { client.read(piece << 17) }
    #expect(client.held[0] == Set(0..<68))
  }

  @Test("a second scan of a file is prefetched too")
  func secondPass() {
    var client = ReadingClient()
    client.size = 8 * mib
    for _ in 0..<2 { client.scan(client.size) }
    #expect(client.prefetches.joined().count == 62)
  }

  @Test("only a client that read its last file whole starts the next with the full window")
  func wholeFiles() {
    var client = ReadingClient()
    client.size = 8 * mib
    client.scan(client.size)
    client.id = 2
    let other = client.read(0, file: 1)
    client.id = 1
    let same = client.read(0, file: 1)
    #expect(other.prefetch.isEmpty)
    #expect(same.prefetch.count == 31)
  }

  @Test("a client that reads only the heads of files stops getting a large window")
  func longHeads() {
    var client = ReadingClient()
    let windows = (0..<20).map { client.scan(mib, file: $0) }
    #expect(windows.first == 64)
    #expect(windows.last == 1)
  }

  @Test("the first 4 KiB of many files cost no more than those bytes")
  func shortHeads() {
    var client = ReadingClient()
    client.size = 4 * mib
    for file in 0..<100 { client.read(0, 4096, file: file) }
    #expect(client.fetchedOverAsked == 1)
  }

  @Test("a head that fills most of a block is loaded at once, until the heads get shorter")
  func usualHeads() {
    var client = ReadingClient()
    client.size = 4 * mib
    // Linux doubles its READs for a program that reads 64 KiB.
    let reads = [(0, 16), (16, 32), (48, 64), (112, 128)]
    for file in 0..<20 {
      for (start, count) in reads { client.read(start << 10, count << 10, file: file) }
    }
    #expect(client.misses <= reads.count + 19)
    #expect((20..<23).map { client.read(0, 4096, file: $0).pageBytes } == [nil, 4096, 4096])
  }

  @Test("a stream beside a reader of short heads does not make those load whole blocks")
  func headsBesideStream() {
    var client = ReadingClient()
    let sizes = (0..<10).map { turn in
      client.scan(from: turn * mib, mib)
      return client.read(0, 4096, file: turn + 1).pageBytes
    }
    #expect(sizes.dropFirst().allSatisfy { $0 == 4096 })
  }

  @Test(
    "scattered small READs trigger no read-ahead and fetch at most twice their size",
    arguments: [256 << 10, 1 << 20])
  func scattered(blockBytes: Int) {
    var client = ReadingClient()
    client.blockBytes = blockBytes
    for number in 1...2000 { client.read(((number * 104_729) % 262_144) << 12, 4096) }
    #expect(client.prefetches.isEmpty)
    #expect(client.fetchedOverAsked <= 2)
  }

  @Test("a reader of one eighth of each tensor fetches less than 1.2 times that")
  func rank() {
    var client = ReadingClient()
    for tensor in 0..<30 { client.scan(from: (32 * tensor + 12) * mib + 4096, 4 * mib) }
    #expect(client.fetchedOverAsked < 1.2)
  }

  @Test("unaligned READs of 1 MiB get large blocks whole, which other peers can have")
  func largeBlocks() {
    var client = ReadingClient()
    client.blockBytes = mib
    let pages = (1...30).compactMap { client.read(32 * $0 * mib + 4096, mib).pageBytes }
    #expect(pages.isEmpty)
    #expect(client.prefetches.isEmpty)
  }

  @Test("a small file is loaded whole")
  func smallFile() {
    var client = ReadingClient()
    client.size = mib
    let advice = client.read(300_000, 10)
    #expect(advice == ReadAhead.Advice(prefetch: [0, 2, 3]))
  }

  @Test("nothing is prefetched with a limit of zero or for an access past the end")
  func none() {
    var client = ReadingClient()
    client.read(client.size, mib)
    client.size = .max
    client.read(Int.max - mib, mib)
    client.read(Int(UInt32.max) * ReadingClient.block - mib, mib)
    client.limit = 0
    client.scan(4 * mib)
    #expect(client.prefetches.isEmpty)
  }

  @Test("readers share one budget equally, and those that stop give their share back")
  func commonBudget() {
    var client = ReadingClient()
    client.readAhead.budgetBytes = 32 * mib
    var windows: [Int] = []
    for step in 0..<24 {
      windows = (0..<8).map { client.scan(from: step * mib, mib, file: $0) }
      #expect(windows.reduce(0, +) <= 128 + 8)
    }
    #expect(windows.allSatisfy { $0 == 16 })
    for second in 1...2 { client.readAhead.expire(now: .seconds(second)) }
    let alone = client.scan(from: 24 * mib, mib)
    #expect(alone == 64)
  }

  @Test("the tables are bounded, and empty once the clients have stopped")
  func bounded() {
    var readAhead = ReadAhead(baseBytes: 65_536)
    for id in UInt64(0)..<5000 {
      _ = readAhead.access(
        0..<65_536, of: id, size: 1 << 30, blockBytes: 65_536, by: id, windowLimit: 4)
    }
    #expect(readAhead.tableSizes.map(\.entries) == [4096, 4096, 16_384])
    readAhead.expire(now: .seconds(31))
    #expect(readAhead.tableSizes.map(\.entries) == [0, 0, 0])
  }
}
