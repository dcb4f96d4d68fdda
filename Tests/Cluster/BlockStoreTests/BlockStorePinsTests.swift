import TestSupport
import Testing

@testable import BlockStore
@testable import TestBlocks

@Suite struct BlockStorePinsTests {
  private let scratch = TemporaryDirectory()

  private func open() throws -> BlockStore {
    try BlockStore(
      directory: scratch.cache, quotaBytes: 64 << 20, freeSpaceFloorBytes: 0, logger: quiet
    ).opened()
  }

  @Test("pins persist across restarts until they are removed")
  func restart() throws {
    var store = try open()
    store.put(key(1))
    store.put(key(2))
    store.flush()
    #expect(store.setPinned(true, key(1).version.file))
    let bytes = store.pinnedBytes
    #expect(bytes > 0)
    store.close()
    store = try open()
    #expect(store.pinnedBytes == bytes)
    #expect(store.setPinned(false, key(1).version.file))
    store.close()
    store = try open()
    #expect(store.pinnedBytes == 0)
    store.close()
  }
}
