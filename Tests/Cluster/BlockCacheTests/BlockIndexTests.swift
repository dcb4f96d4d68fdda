import Support
import TestSupport
import Testing

@testable import BlockCache

@Suite struct BlockIndexTests {
  @Test(
    "under a random workload, the quota and block locations hold at every step",
    arguments: [
      (1, 4 << 20, 128 << 10), (2, 1 << 20, 32 << 10), (3, 2 << 20, 4096), (4, 8 << 20, 1 << 20),
      (5, 4 << 20, 128 << 10), (6, 16 << 20, 512 << 10),
    ] as [(UInt64, Int, Int)])
  func randomWorkload(sizes: (UInt64, Int, Int)) {
    let (seed, quotaBytes, segmentBytes) = sizes
    var generator = SplitMix64(seed: seed)
    var disk = ModelDisk(quotaBytes: quotaBytes, segmentBytes: segmentBytes)
    var evictedCount: UInt64 = 0
    for round in 0..<scaled(2_500, full: 6_000) {
      // Some blocks are requested far more often than others.
      let range = Bool.random(using: &generator) ? 40 : 4_000
      let number = UInt64.random(in: 0..<UInt64(range), using: &generator)
      let block = key(number / 8, UInt32(number % 8))
      switch Int.random(in: 0..<200, using: &generator) {
      case 0: disk.index.table.remove(file: block.version.file)
      case 1: disk.index.table.remove(version: block.version)
      case 2: disk.index.table.remove(block)
      case 3: disk.settle()
      case 4:
        evictedCount = evictedCount + disk.index.evictedCount
        disk = disk.restarted()
      default:
        if disk.index.visit(block) == nil {
          let recordBytes = Int.random(in: RecordHeader.encodedBytes..<40_000, using: &generator)
          disk.store(block, recordBytes: recordBytes)
        }
      }
      if round % 50 == 0 { disk.checkLocations() }
    }
    disk.checkLocations()
    #expect(evictedCount > 0 && disk.index.table.count > 0)
  }

  @Test(
    "batched records get the same locations as records written one by one",
    arguments: [32 << 10, 256 << 10])
  func runs(segmentBytes: Int) {
    var generator = SplitMix64(seed: 7)
    var disk = ModelDisk(quotaBytes: 2 << 20, segmentBytes: segmentBytes)
    var followerCount = 0
    for _ in 0..<300 {
      let blocks = (0..<1000).shuffled(using: &generator).prefix(9).map { number in
        (
          key: key(1, UInt32(number)),
          recordBytes: Int.random(in: 200..<min(segmentBytes / 2, 40_000), using: &generator)
        )
      }
      var oneByOne = disk
      let before = disk.storedBytes
      disk.store(blocks[0].key, recordBytes: blocks[0].recordBytes, others: Array(blocks[1...]))
      var byteCount = disk.storedBytes - before
      for block in blocks where byteCount > 0 {
        oneByOne.store(block.key, recordBytes: block.recordBytes)
        byteCount -= block.recordBytes
        if block.key != blocks[0].key { followerCount += 1 }
        #expect(
          disk.index.table.location(of: block.key) == oneByOne.index.table.location(of: block.key))
      }
      #expect(disk.index.table.chargedBytes == oneByOne.index.table.chargedBytes)
    }
    disk.checkLocations()
    #expect(followerCount > 100 && disk.index.evictedCount > 0)
  }

  @Test("batched records respect the free-space floor")
  func runAboveFloor() throws {
    var index = BlockIndex(
      limits: BlockIndexLimits(
        quotaBytes: 64 << 20, freeSpaceFloorBytes: 1 << 20, segmentBytes: 1 << 20))
    index.table.created(SegmentHeader(number: 1, queue: .probation, salt: 1))
    let first = BlockLocation(segment: 1, offset: SegmentHeader.encodedBytes, recordBytes: 40_960)
    let others = (1...8).map { (key: key(1, UInt32($0)), recordBytes: 40_960) }
    let count = { index.batchLocations(behind: first, for: others, diskFreeBytes: $0).count }
    #expect(count(.max) == 8 && count((1 << 20) + 3 * 40_960) == 2 && count(0) == 0)
  }

  @Test("a hot set survives a scan ten times as large as the cache")
  func scan() {
    var disk = ModelDisk(quotaBytes: 8 << 20, segmentBytes: 256 << 10)
    let hot = (0..<100).map { key(1, $0) }
    for block in hot { disk.store(block, recordBytes: 20_000) }
    for block in hot { #expect(disk.index.visit(block) != nil) }
    for index in 0..<4_000 { disk.store(key(2, UInt32(index)), recordBytes: 20_000) }
    let kept = hot.filter { disk.index.contains($0) }
    #expect(kept.count == hot.count)
    // They also survive a second scan, in main and without further reads.
    for index in 0..<4_000 { disk.store(key(3, UInt32(index)), recordBytes: 20_000) }
    #expect(hot.filter { disk.index.contains($0) }.count == hot.count)
  }

  @Test("a hot set that is scattered among cold blocks survives a scan")
  func scatteredScan() {
    var disk = ModelDisk(quotaBytes: 8 << 20, segmentBytes: 256 << 10)
    for index in 0..<300 { disk.store(key(1, UInt32(index)), recordBytes: 20_000) }
    let hot = stride(from: 0, to: 300, by: 5).map { key(1, UInt32($0)) }
    for block in hot { #expect(disk.index.visit(block) != nil) }
    for index in 0..<4_000 { disk.store(key(2, UInt32(index)), recordBytes: 20_000) }
    #expect(hot.filter { disk.index.contains($0) }.count == hot.count)
  }

  @Test("a working set of 90% of the quota stays cached without endless rewriting")
  func workingSet() {
    var disk = ModelDisk(quotaBytes: 16 << 20, segmentBytes: 256 << 10)
    var generator = SplitMix64(seed: 9)
    var hits = 0
    for round in 0..<20_000 {
      let block = key(1, UInt32.random(in: 0..<700, using: &generator))
      if disk.index.visit(block) != nil {
        if round >= 10_000 { hits += 1 }
      } else {
        disk.store(block, recordBytes: 20_000)
      }
    }
    #expect(hits > 9_500)
    #expect(disk.movedBytes <= 3 * disk.storedBytes)
  }

  @Test("a repeated scan that is larger than the cache has hits")
  func repeatedScan() {
    // The cache holds about 780 of these blocks.
    var disk = ModelDisk(quotaBytes: 16 << 20, segmentBytes: 256 << 10)
    let indices = (0..<20).flatMap { _ in 0..<1200 as Range<UInt32> }
    var hitCount = 0
    for index in indices {
      if disk.index.visit(key(1, index)) != nil {
        hitCount += 1
      } else {
        disk.store(key(1, index), recordBytes: 20_000)
      }
    }
    disk.checkLocations()
    #expect(hitCount >= indices.count / 4)
  }

  @Test("if every block was read, eviction rewrites no more than it frees")
  func everythingRead() {
    var disk = ModelDisk(quotaBytes: 16 << 20, segmentBytes: 256 << 10)
    var index: UInt32 = 0
    for _ in 0..<5_000 {
      let block = key(1, index)
      index += 1
      disk.store(block, recordBytes: 20_000)
      _ = disk.index.visit(block)
    }
    #expect(disk.movedBytes <= disk.storedBytes * 3 / 2)
  }

  @Test("a block that returns soon after being evicted unread goes directly to main")
  func ghosts() {
    var disk = ModelDisk(quotaBytes: 4 << 20, segmentBytes: 128 << 10)
    disk.store(key(1), recordBytes: 20_000)
    var index: UInt32 = 0
    while disk.index.contains(key(1)) {
      disk.store(key(2, index), recordBytes: 20_000)
      index += 1
    }
    disk.store(key(1), recordBytes: 20_000)
    let segment = disk.index.table.location(of: key(1))?.segment ?? 0
    #expect(disk.files[segment]?.header.queue == .main)
  }

  @Test("a mostly dead segment is reclaimed before the oldest one")
  func sparse() {
    var disk = ModelDisk(quotaBytes: 4 << 20, segmentBytes: 256 << 10)
    var file: UInt64 = 0
    while disk.index.evictedCount == 0, file < 1_000 {
      for index in 0..<12 { disk.store(key(file, UInt32(index)), recordBytes: 20_000) }
      file += 1
    }
    let evicted = disk.index.evictedCount
    let victim = file - 3
    for index in 1..<12 { disk.index.table.remove(key(victim, UInt32(index))) }
    for index in 0..<6 { disk.store(key(file, UInt32(index)), recordBytes: 20_000) }
    #expect(disk.index.contains(key(victim, 0)))
    #expect(disk.index.evictedCount == evicted)
  }

  @Test("a segment whose last block is removed is deleted")
  func emptied() {
    var disk = ModelDisk(quotaBytes: 4 << 20, segmentBytes: 64 << 10)
    for index in 0..<20 { disk.store(key(1, UInt32(index)), recordBytes: 20_000) }
    #expect(disk.files.count == 7)
    disk.index.table.remove(file: key(1).version.file)
    disk.settle()
    #expect(disk.files.count <= 1)
    #expect(disk.index.table.liveBytes == 0 && disk.index.table.count == 0)
  }

  @Test("a block removed while its record moves does not come back")
  func removedWhileMoving() {
    var disk = ModelDisk(quotaBytes: 4 << 20, segmentBytes: 128 << 10)
    var removed: Set<UInt32> = []
    disk.duringMove = { index, move in
      if move.key.index % 2 == 0 { index.table.remove(move.key) }
    }
    for index in 0..<2_000 as Range<UInt32> {
      disk.store(key(1, index), recordBytes: 20_000)
      if index % 3 == 0 { _ = disk.index.visit(key(1, index)) }
      removed.insert(index)
    }
    disk.checkLocations()
    #expect(disk.index.movedCount > 0)
  }

  @Test("a restart from checkpoints restores the same blocks and active segments")
  func restart() {
    var disk = ModelDisk(quotaBytes: 4 << 20, segmentBytes: 128 << 10)
    for index in 0..<500 { disk.store(key(1, UInt32(index)), recordBytes: 20_000) }
    let keys = Set(disk.index.table.keys)
    let charged = disk.index.table.chargedBytes
    disk = disk.restarted()
    disk.checkLocations()
    #expect(Set(disk.index.table.keys) == keys)
    #expect(disk.index.table.chargedBytes <= charged)
    let numbers = Set(disk.files.keys)
    disk.store(key(2), recordBytes: 1_000)
    #expect(Set(disk.files.keys) == numbers)
    #expect(disk.index.table.outdatedCheckpoints(includingVisits: false).count == 1)
  }

  @Test("a cache reopened with a smaller quota first shrinks to it")
  func smallerQuota() {
    var disk = ModelDisk(quotaBytes: 16 << 20, segmentBytes: 128 << 10)
    for index in 0..<800 { disk.store(key(1, UInt32(index)), recordBytes: 20_000) }
    disk = disk.restarted(quotaBytes: 2 << 20)
    #expect(disk.index.table.chargedBytes > 2 << 20)
    disk.settle()
    disk.check()
    disk.checkLocations()
    #expect(disk.index.table.count > 0)
  }

  @Test("the same block in two segments is held once")
  func duplicate() {
    var index = BlockIndex(limits: BlockIndexLimits(quotaBytes: 4 << 20, freeSpaceFloorBytes: 0))
    for number in 1...2 as ClosedRange<UInt64> {
      _ = index.table.restore(
        SegmentHeader(number: number, queue: .probation, salt: 0), queue: .probation, bytes: 1000,
        recordCount: 1, blocks: [.init(key: key(1), offset: 32, recordBytes: 900)],
        isCheckpointed: true)
    }
    #expect(index.table.count == 1 && index.table.liveBytes == 900)
    #expect(index.table.location(of: key(1))?.segment == 1)
  }

  @Test("below the free-space floor, one segment is reclaimed and the block is refused")
  func floor() {
    var disk = ModelDisk(quotaBytes: 8 << 20, segmentBytes: 128 << 10, floorBytes: 1 << 30)
    for index in 0..<50 { disk.store(key(1, UInt32(index)), recordBytes: 20_000) }
    let segments = disk.files.count
    disk.diskFreeBytes = (1 << 30) - 1
    #expect(disk.store(key(2), recordBytes: 20_000) == .refuse(.belowFreeSpaceFloor))
    #expect(disk.files.count == segments - 1)
    for index in 0..<20 { disk.store(key(3, UInt32(index)), recordBytes: 20_000) }
    #expect(disk.files.isEmpty)
    #expect(disk.store(key(2), recordBytes: 20_000) == .refuse(.belowFreeSpaceFloor))
    disk.diskFreeBytes = 2 << 30
    #expect(disk.store(key(2), recordBytes: 20_000) == nil)
  }

  @Test("a record that can never fit is refused without evicting anything")
  func tooLarge() {
    var disk = ModelDisk(quotaBytes: 1 << 20, segmentBytes: 32 << 10)
    disk.store(key(1), recordBytes: 1000)
    #expect(disk.store(key(2), recordBytes: (1 << 20) - 1000) == .refuse(.tooLarge))
    #expect(
      disk.store(key(2), recordBytes: RecordHeader.maximumRecordBytes + 1) == .refuse(.tooLarge))
    #expect(disk.store(key(2), recordBytes: 5) == .refuse(.tooLarge))
    #expect(disk.index.contains(key(1)))
  }

  @Test("a fifth version of a file evicts the oldest and returns its records")
  func versions() {
    var index = BlockIndex(limits: BlockIndexLimits(quotaBytes: 4 << 20, freeSpaceFloorBytes: 0))
    index.table.created(SegmentHeader(number: 1, queue: .probation, salt: 0))
    for change in 1...5 as ClosedRange<UInt64> {
      let location = BlockLocation(segment: 1, offset: 32 + Int(change) * 100, recordBytes: 100)
      index.appended(key(1, 0, change: change), at: location)
      #expect(index.table.takeMarks().map(\.location.offset) == (change == 5 ? [132] : []))
    }
    #expect(!index.contains(key(1, 0, change: 1)) && index.contains(key(1, 0, change: 5)))
  }

  @Test(
    "the default segment size keeps files few and offsets within 32 bits",
    arguments: [(1, 20), (64, 20), (1, 30), (100, 30), (1, 40), (20, 40)])
  func segmentSizes(count: Int, shift: Int) {
    let quotaBytes = count << shift
    let limits = BlockIndexLimits(quotaBytes: quotaBytes, freeSpaceFloorBytes: 0)
    #expect(limits.segmentBytes <= Int(UInt32.max) - RecordHeader.maximumRecordBytes)
    #expect(limits.segmentBytes * 32 <= quotaBytes)
    if quotaBytes <= 1 << 40 { #expect(quotaBytes / limits.segmentBytes <= 260) }
  }
}
