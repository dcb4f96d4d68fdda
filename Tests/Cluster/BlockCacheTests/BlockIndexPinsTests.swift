import Testing

@testable import BlockCache

@Suite struct BlockIndexPinsTests {
  private func held(_ disk: ModelDisk, _ file: UInt64, _ count: UInt32) -> Int {
    (0..<count).count { disk.index.contains(key(file, $0)) }
  }

  @Test(
    "an unread pinned file survives scans much larger than the cache",
    arguments: [40, 100, 190] as [UInt32])
  func survives(count: UInt32) {
    var disk = ModelDisk(quotaBytes: 8 << 20, segmentBytes: 256 << 10)
    disk.index.table.setPinned(true, key(1).version.file)
    for index in 0..<count { disk.store(key(1, index), recordBytes: 20_000) }
    for index in 0..<8_000 { disk.store(key(2, UInt32(index)), recordBytes: 20_000) }
    #expect(held(disk, 1, count) == Int(count))
    #expect(disk.index.table.pinnedBytes == Int(count) * 20_000)
    disk.checkLocations()
  }

  @Test("pinned blocks scattered among others also survive")
  func scattered() {
    var disk = ModelDisk(quotaBytes: 8 << 20, segmentBytes: 256 << 10)
    disk.index.table.setPinned(true, key(1).version.file)
    for index in 0..<150 as Range<UInt32> {
      disk.store(key(1, index), recordBytes: 20_000)
      disk.store(key(2, index), recordBytes: 20_000)
    }
    for index in 0..<8_000 { disk.store(key(3, UInt32(index)), recordBytes: 20_000) }
    #expect(held(disk, 1, 150) == 150)
  }

  @Test("an unpinned file is evicted like any other")
  func unpinned() {
    var disk = ModelDisk(quotaBytes: 8 << 20, segmentBytes: 256 << 10)
    disk.index.table.setPinned(true, key(1).version.file)
    for index in 0..<100 as Range<UInt32> { disk.store(key(1, index), recordBytes: 20_000) }
    disk.index.table.setPinned(false, key(1).version.file)
    for index in 0..<4_000 { disk.store(key(2, UInt32(index)), recordBytes: 20_000) }
    #expect(held(disk, 1, 100) == 0)
  }

  @Test("if pinned files exceed the cache, the quota holds and new blocks are stored")
  func tooMany() {
    var disk = ModelDisk(quotaBytes: 4 << 20, segmentBytes: 128 << 10)
    disk.index.table.setPinned(true, key(1).version.file)
    for index in 0..<2_000 as Range<UInt32> { disk.store(key(1, index), recordBytes: 20_000) }
    disk.store(key(2), recordBytes: 20_000)
    #expect(disk.index.contains(key(2)))
    #expect(disk.index.contains(key(1, 1_999)))
    disk.checkLocations()
  }
}
