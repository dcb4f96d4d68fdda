import Glibc
import TestSupport
import Testing

@testable import BlockStore
@testable import TestBlocks

@Suite struct BlockStoreDirectoryLossTests {
  enum Loss: CaseIterable {
    case removed, parentRemoved, emptied, replaced, segmentsRemoved, segmentsTruncated
  }

  private let scratch = TemporaryDirectory()
  private var parent: String { scratch.path + "/parent" }
  private var path: String { parent + "/cache" }

  private func open(_ path: String) throws -> BlockStore {
    try BlockStore(
      directory: path, quotaBytes: 64 << 20, freeSpaceFloorBytes: 0, logger: quiet
    ).opened()
  }

  /// Opens a store that has one block on disk.
  private func filledStore() throws -> BlockStore {
    mkdir(parent, 0o755)
    let store = try open(path)
    store.put(key(1))
    store.flush()
    #expect(store.checkDirectory() == .intact)
    return store
  }

  private func cause(_ loss: Loss) {
    let files = TemporaryDirectory.files(path).keys.map { path + "/" + $0 }
    let segments = files.filter { $0.hasSuffix(".segment") }
    switch loss {
    case .removed: TemporaryDirectory.delete(path)
    case .parentRemoved: TemporaryDirectory.delete(parent)
    case .emptied: for file in files { unlink(file) }
    case .replaced:
      rename(path, path + ".old")
      mkdir(path, 0o700)
    case .segmentsRemoved: for file in segments { unlink(file) }
    case .segmentsTruncated: for file in segments { truncate(file, 0) }
    }
  }

  @Test("a lost directory is set up again, with its lock and pins", arguments: Loss.allCases)
  func recovers(loss: Loss) throws {
    let store = try filledStore()
    #expect(store.setPinned(true, key(2).version.file))
    cause(loss)
    #expect(store.checkDirectory() == .lost)
    #expect(!store.contains(key(1)))
    #expect(store.checkDirectory() == .restored)
    #expect(store.checkDirectory() == .intact)
    #expect(throws: BlockStoreError.self) { try open(path) }
    store.put(key(2))
    store.close()
    let reopened = try open(path)
    #expect(reopened.heldKeys() == [key(2)])
    #expect(reopened.pinnedBytes > 0)
    reopened.close()
  }

  @Test("a directory that reappears is used again with its blocks")
  func returns() throws {
    let store = try filledStore()
    rename(path, path + ".old")
    #expect(store.checkDirectory() == .lost)
    rename(path + ".old", path)
    #expect(store.checkDirectory() == .restored)
    #expect(store.readPlain(key(1)) == plain(key(1), 20_000))
    store.close()
  }

  @Test("a directory that another store has locked is left alone until it is free")
  func inUse() throws {
    let store = try filledStore()
    cause(.removed)
    let other = try open(path)
    #expect(store.checkDirectory() == .lost)
    #expect(store.checkDirectory() == .unusable(.inUse(directory: path, pid: getpid())))
    store.put(key(2))
    store.flush()
    #expect(store.statistics.passThrough && !store.contains(key(2)))
    other.close()
    #expect(store.checkDirectory() == .restored)
    #expect(!store.statistics.passThrough)
    store.close()
  }
}
