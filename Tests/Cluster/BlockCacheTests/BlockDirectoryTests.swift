import Support
import Testing

@testable import BlockCache

@Suite struct BlockDirectoryTests {
  @Test(
    "it matches a Dictionary under a random workload", arguments: [1, 2] as [UInt64])
  func model(seed: UInt64) {
    var generator = SplitMix64(seed: seed)
    var directory = BlockDirectory()
    var model: [BlockKey: UInt32] = [:]
    for _ in 0..<5_000 {
      let block = key(
        UInt64.random(in: 0..<8, using: &generator), UInt32.random(in: 0..<8, using: &generator),
        change: UInt64.random(in: 0..<4, using: &generator))
      #expect(directory.slot(of: block) == model[block])
      if let slot = model.removeValue(forKey: block) {
        #expect(directory.key(of: slot) == block)
        directory.remove(slot)
        #expect(directory.key(of: slot) == nil)
      } else {
        let slot = directory.add(block)
        #expect(slot != nil && !model.values.contains(slot ?? 0))
        model[block] = slot
      }
      #expect(directory.count == model.count)
      let version = Set(model.filter { $0.key.version == block.version }.values)
      #expect(Set(directory.slots(of: block.version)) == version)
      let versions = Set(
        model.keys.map(\.version).filter { $0.file == block.version.file })
      #expect(Set(directory.versions(of: block.version.file)) == versions)
    }
    #expect(directory.slotLimit <= 8 * 8 * 4)
  }

  @Test("each file's versions stay in order while the directory grows, and no key is added twice")
  func order() {
    var directory = BlockDirectory()
    let keys = (0..<UInt64(200)).map { file in (0...file % 3).map { key(file, 0, change: $0) } }
    for block in keys.joined() {
      let slots = [directory.add(block), directory.add(block)]
      #expect(slots[0] != nil && slots[1] == nil)
    }
    for blocks in keys {
      #expect(directory.versions(of: blocks[0].version.file) == blocks.reversed().map(\.version))
    }
    let crowded = keys.filter { $0.count > 1 }.map { $0[0].version.file }
    #expect(directory.crowdedFiles == crowded)
  }

  @Test("index entries and block keys have their documented sizes")
  func sizes() {
    #expect(MemoryLayout<RecordTable.Entry>.stride == 12)
    #expect(MemoryLayout<BlockKey>.stride == 32)
  }
}
