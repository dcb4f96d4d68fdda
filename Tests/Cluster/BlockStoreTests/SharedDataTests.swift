import BlockCache
import Foundation
import NIOCore
import Support
import TestSupport
import Testing

@testable import BlockStore
@testable import TestBlocks

/// Blocks that have the same data, or parts with the same data.
@Suite struct SharedDataTests {
  private let scratch = TemporaryDirectory()

  private func open(_ path: String? = nil, quotaBytes: Int = 64 << 20) throws -> BlockStore {
    try BlockStore(
      directory: path ?? scratch.cache, quotaBytes: quotaBytes, freeSpaceFloorBytes: 0,
      logger: quiet
    ).opened()
  }

  /// Returns incompressible data that depends only on a number, with a digest to match.
  private func data(_ number: UInt32, manifest: String = "") -> StoredBlock {
    var block = block(key(1, number))
    block.digest = Array(buffer: ByteBuffer(integer: mix64(UInt64(number) + 1))) + Array(1...24)
    block.manifest = Array(manifest.utf8)
    return block
  }

  /// Stores the concatenation of some data, in parts if there are several.
  private func put(_ numbers: [UInt32], for key: BlockKey, in store: BlockStore) {
    var whole = data(numbers[0], manifest: "\(key)")
    whole.uncompressedBytes *= numbers.count
    _ = store.offer(whole, parts: numbers.count > 1 ? numbers.map { data($0) } : [], for: key)
  }

  private func holds(_ numbers: [UInt32], for key: BlockKey, in store: BlockStore) -> Bool {
    guard let block = store.read(key) else { return false }
    #expect(block.manifest == Array("\(key)".utf8))
    let expected = numbers.flatMap { data($0).bytes.readableBytesView }
    #expect((try? block.decompressed()) == ByteBuffer(bytes: expected))
    return true
  }

  /// Whether the data can be found anywhere in the cache's files.
  private func isOnDisk(_ number: UInt32) throws -> Bool {
    try FileManager.default.contentsOfDirectory(atPath: scratch.cache).contains {
      try Data(contentsOf: URL(filePath: scratch.cache + "/" + $0))
        .range(of: Data(data(number).bytes.readableBytesView.prefix(64))) != nil
    }
  }

  @Test("identical data is stored once, whole or as a part, and a restart keeps it so")
  func once() throws {
    var store = try open()
    let blocks: [[UInt32]] = [[1], [1], [1, 2, 3], [2, 4, 4]]
    for (file, numbers) in blocks.enumerated() { put(numbers, for: key(UInt64(file)), in: store) }
    for _ in 0..<2 {
      store.flush()
      #expect((80_000..<82_000).contains(store.statistics.liveBytes))
      #expect((80_000..<82_000).contains(store.statistics.savedBytes))
      #expect(Set(store.heldKeys()) == Set((0..<4).map { key($0) }))
      for (file, numbers) in blocks.enumerated() {
        #expect(holds(numbers, for: key(UInt64(file)), in: store))
      }
      store.close()
      store = try open()
    }
  }

  @Test("data is erased with the last block that has it, and not before", arguments: [false, true])
  func removal(isRestarted: Bool) throws {
    var store = try open()
    put([1, 2], for: key(1), in: store)
    put([2], for: key(2), in: store)
    store.flush()
    store.remove(file: key(1).version.file)
    store.flush()
    if isRestarted {
      store.close()
      store = try open()
    }
    #expect(!store.contains(key(1)) && holds([2], for: key(2), in: store))
    #expect(try !isOnDisk(1) && isOnDisk(2))
    store.remove(file: key(2).version.file)
    store.flush()
    #expect(try !isOnDisk(2) && store.statistics.liveBytes == 0)
  }

  @Test("a pin protects data that was stored under another name, even after that is removed")
  func pin() throws {
    let store = try open(quotaBytes: 2 << 20)
    for file: UInt64 in [2, 4] { put([1], for: key(file), in: store) }
    #expect(store.setPinned(true, key(4).version.file))
    for index: UInt32 in 2..<500 {
      put([index], for: key(6, index), in: store)
      if index.isMultiple(of: 10) { store.flush() }
      if index == 200 { store.remove(key(2)) }
    }
    #expect(store.pinnedBytes > 20_000 && holds([1], for: key(4), in: store))
  }

  @Test("corrupt data takes every block with it that shares it")
  func corrupt() throws {
    let store = try open()
    for (file, numbers) in [[1], [1], [1, 2], [2]].enumerated() {
      put(numbers.map { UInt32($0) }, for: key(UInt64(file)), in: store)
    }
    store.flush()
    store.drop(key(1))
    #expect(store.heldKeys() == [key(3)] && holds([2], for: key(3), in: store))
  }

  @Test("data with the same fingerprint but another digest is never returned")
  func collision() throws {
    let store = try open()
    var other = data(2)
    other.digest = data(1).digest.dropLast() + [0]
    put([1], for: key(1), in: store)
    store.flush()
    store.enqueue(other, for: key(2))
    store.flush()
    #expect(store.read(key(2)) == nil && store.read(digest: other.digest) == nil)
    #expect(holds([1], for: key(1), in: store))
  }

  @Test("a crash does not bring back a block that was removed after its segment's checkpoint")
  func removedBeforeCrash() throws {
    let store = try open()
    for file: UInt64 in 1...3 { put([UInt32(file / 2)], for: key(file), in: store) }
    store.checkpoint()
    for file: UInt64 in 1...2 { store.remove(key(file)) }
    store.flush()
    try FileManager.default.copyItem(atPath: scratch.cache, toPath: scratch.path + "/copy")
    let recovered = try open(scratch.path + "/copy")
    #expect(recovered.heldKeys() == [key(3)] && holds([1], for: key(3), in: recovered))
  }

  @Test("after a crash at any moment, every block is right or absent", arguments: 1...4)
  func crashes(seed: Int) throws {
    var random = SplitMix64(seed: UInt64(seed))
    let store = try open(quotaBytes: 1 << 20)
    func contents(_ file: UInt64) -> [UInt32] {
      (0...file % 3).map { UInt32(mix64(file * 4 + $0) % 60) }
    }
    var recoveredCount = 0
    for step in 0..<600 {
      let file = UInt64.random(in: 0..<80, using: &random)
      switch Int.random(in: 0..<8, using: &random) {
      case 0: store.remove(file: key(file).version.file)
      case 1: _ = store.adopt([(key(file), 60_000)])
      case 2, 3: _ = holds(contents(file), for: key(file), in: store)
      default: put(contents(file), for: key(file), in: store)
      }
      if step.isMultiple(of: 50) { store.flush() } else { store.scheduleWriter() }
      guard step % 40 == 39 else { continue }
      // The files are copied one by one while the writer runs, which mixes several moments.
      let copy = scratch.path + "/\(step)"
      try FileManager.default.createDirectory(atPath: copy, withIntermediateDirectories: true)
      for name in try FileManager.default.contentsOfDirectory(atPath: scratch.cache) {
        try? FileManager.default.copyItem(
          atPath: scratch.cache + "/" + name, toPath: copy + "/" + name)
      }
      let recovered = try open(copy, quotaBytes: 1 << 20)
      recoveredCount += (0..<80).count { holds(contents($0), for: key($0), in: recovered) }
      recovered.remove(files: Set((0..<80).map { key($0).version.file }))
      #expect(recovered.statistics.liveBytes == 0 && recovered.statistics.savedBytes == 0)
      recovered.close()
    }
    store.flush()
    for key in store.heldKeys() {
      #expect(holds(contents(key.version.file.low), for: key, in: store))
    }
    #expect(recoveredCount > 0 && store.statistics.corrupt == 0)
  }
}
