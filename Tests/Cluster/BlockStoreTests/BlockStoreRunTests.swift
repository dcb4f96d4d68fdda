import Glibc
import NIOCore
import Support
import Synchronization
import TestSupport
import Testing

@testable import BlockStore
@testable import TestBlocks

/// Reports each batch of records before writing it.
private final class RunNotingIO: BlockFileIO {
  let files = FailingBlockFileIO()
  let lengths = Mutex<[Int]>([])
  let beforeRun = Mutex<(@Sendable () -> Void)?>(nil)

  func append(
    _ records: [RecordBytes], to file: OpenFile, at offset: Int, allowsBuffering: Bool
  ) throws(BlockFileError) {
    lengths.withLock { $0.append(records.count) }
    beforeRun.withLock { $0.take() }?()
    try files.append(records, to: file, at: offset, allowsBuffering: allowsBuffering)
  }

  func write(
    _ header: ByteBuffer, _ payload: ByteBuffer, to file: CInt, at offset: Int
  ) throws(BlockFileError) { try files.system.write(header, payload, to: file, at: offset) }

  func read(_ byteCount: Int, from file: CInt, at offset: Int) throws(BlockFileError) -> ByteBuffer
  { try files.read(byteCount, from: file, at: offset) }

  func truncate(_ file: CInt, to offset: Int) throws(BlockFileError) {
    try files.truncate(file, to: offset)
  }

  func freeBytes(of file: CInt) throws(BlockFileError) -> Int { try files.freeBytes(of: file) }
}

@Suite struct BlockStoreRunTests {
  private let scratch = TemporaryDirectory()
  private let io = RunNotingIO()
  private let keys = (0..<6).map { key(1, $0) }

  private func open(_ path: String? = nil, linger: Duration = .seconds(3600)) throws -> BlockStore {
    var options = BlockStore.Options()
    options.io = io
    options.linger = linger
    options.retryAfter = .zero
    return try BlockStore(
      directory: path ?? scratch.cache, quotaBytes: 256 << 20, freeSpaceFloorBytes: 0,
      logger: quiet, options: options
    ).opened()
  }

  private func offer(_ keys: [BlockKey], byteCount: Int = 20_000, to store: BlockStore) {
    for key in keys where store.offer(block(key, byteCount), for: key) {
      store.scheduleWriterSoon()
    }
  }

  @Test("records are read together only if they follow each other and have not been removed")
  func adjacent() throws {
    let store = try open()
    offer(keys, to: store)
    store.flush()
    store.remove(keys[1])
    let blocks = store.readAdjacent(keys + [key(2)])
    #expect(Set(blocks.keys) == Set(keys[2...]))
    #expect(blocks.allSatisfy { $0.value == block($0.key) })
    store.close()
  }

  @Test("queued blocks are readable immediately and are written in one batch")
  func together() throws {
    let store = try open()
    offer(keys, to: store)
    #expect(keys.allSatisfy { store.read($0) == block($0) } && store.statistics.writes == 0)
    store.close()
    #expect(io.lengths.withLock { $0 } == [6])
    let again = try open()
    #expect(keys.allSatisfy { again.read($0) == block($0) })
    again.close()
  }

  @Test(
    "queued blocks are flushed automatically after a delay or when the queue is large",
    .timeLimit(.minutes(1)), arguments: [(.zero, 1), (.seconds(3600), 36)] as [(Duration, UInt32)])
  func unasked(linger: Duration, count: UInt32) async throws {
    let store = try open(linger: linger)
    offer((0..<count).map { key(1, $0) }, byteCount: 256 << 10, to: store)
    while store.statistics.writes == 0 { try await Task.sleep(for: .milliseconds(1)) }
    store.close()
    #expect(io.lengths.withLock { $0.enumerated().allSatisfy { $1 <= 1 + 8 << $0 } })
  }

  @Test("a block that is removed while its run is written does not come back after a crash")
  func removed() throws {
    let store = try open()
    offer(keys, to: store)
    io.beforeRun.withLock { $0 = { [keys] in store.remove(keys[2]) } }
    store.flush()
    let crashed = try open(scratch.snapshot("crashed"))
    for store in [store, crashed] {
      #expect(keys.filter { store.read($0) != block($0) } == [keys[2]])
      store.close()
    }
  }

  @Test("a batch that fails to write is dropped entirely, and the next reuses its space")
  func failed() throws {
    let store = try open()
    offer(keys, to: store)
    io.files.writeErrno.store(ENOSPC, ordering: .relaxed)
    io.files.tornBytes.store(500, ordering: .relaxed)
    store.flush()
    #expect(store.statistics.drops == 6 && store.statistics.blocks == 0)
    io.files.writeErrno.store(0, ordering: .relaxed)
    offer(keys.reversed(), to: store)
    store.close()
    let again = try open()
    #expect(keys.allSatisfy { again.read($0) == block($0) } && again.statistics.corrupt == 0)
    again.close()
  }
}
