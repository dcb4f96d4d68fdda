import Glibc
import Logging
import NIOCore
import TestSupport
import Testing

@testable import BlockStore
@testable import TestBlocks

@Suite struct BlockStoreDiskTests {
  private let scratch = TemporaryDirectory()
  private let io = FailingBlockFileIO()
  private let logged = Warnings()

  private func open(
    floorBytes: Int = 0, retryAfter: Duration = .zero, timeLimit: Duration = .seconds(20)
  ) throws -> BlockStore {
    var options = BlockStore.Options()
    options.io = io
    options.timeLimit = timeLimit
    options.retryAfter = retryAfter
    options.segmentBytes = 64 << 10
    return try BlockStore(
      directory: scratch.cache, quotaBytes: 4 << 20, freeSpaceFloorBytes: floorBytes,
      logger: logged.logger,
      options: options
    ).opened()
  }

  private var warnings: Int { logged.count }

  @Test(
    "a full disk logs one warning, keeps serving cached blocks and recovers",
    arguments: [
      ENOSPC, EIO, EDQUOT, EFBIG,
    ])
  func full(code: CInt) throws {
    let store = try open()
    store.put(key(1))
    store.flush()
    io.writeErrno.store(code, ordering: .relaxed)
    io.tornBytes.store(500, ordering: .relaxed)
    for index in 0..<5 as Range<UInt32> {
      store.put(key(3, index))
      store.flush()
    }
    #expect(store.statistics.passThrough && store.statistics.drops == 5)
    #expect(warnings == 1)
    #expect(store.read(key(1)) == block(key(1)))
    #expect(store.read(key(3)) == nil)
    io.writeErrno.store(0, ordering: .relaxed)
    store.put(key(5))
    store.flush()
    #expect(!store.statistics.passThrough)
    #expect(store.read(key(5)) == block(key(5)))
    store.close()
    let again = try open()
    #expect(again.read(key(1)) == block(key(1)) && again.read(key(5)) == block(key(5)))
    #expect(again.statistics.corrupt == 0)
    again.close()
  }

  @Test("a hung disk delays readers only briefly and loses no blocks")
  func hangs() throws {
    let store = try open(timeLimit: .milliseconds(100))
    store.put(key(1))
    store.flush()
    io.reading.withLock { _ in
      // The second read fails without waiting.
      for _ in 0..<2 { #expect(store.read(key(1)) == nil) }
      #expect(store.isSilent && store.contains(key(1)) && store.statistics.passThrough)
    }
    while store.read(key(1)) != block(key(1)) { usleep(10_000) }
    #expect(!store.isSilent && store.statistics.corrupt == 0 && warnings >= 1)
    store.close()
  }

  @Test("a hung write is reported like a failed one, and so is its recovery")
  func writesHang() throws {
    let store = try open(timeLimit: .milliseconds(20))
    io.writing.withLock { _ in
      store.put(key(1))
      while !store.statistics.passThrough {
        usleep(10_000)
        store.checkWriter()
      }
      #expect(warnings == 1 && store.read(key(1)) == block(key(1)))
    }
    store.flush()
    #expect(!store.statistics.passThrough && warnings == 1)
    store.checkWriter()
    #expect(!store.statistics.passThrough)
    store.close()
    let again = try open()
    #expect(again.read(key(1)) == block(key(1)))
    again.close()
  }

  @Test("a failed disk is probed again even when there is nothing to write")
  func triedAgain() throws {
    let store = try open()
    io.writeErrno.store(EIO, ordering: .relaxed)
    store.put(key(1))
    store.flush()
    for _ in 0..<3 {
      store.checkWriter()
      store.writer.dispatchQueue.sync {}
    }
    #expect(store.statistics.passThrough && warnings == 1)
    io.writeErrno.store(0, ordering: .relaxed)
    while store.statistics.passThrough {
      store.checkWriter()
      store.writer.dispatchQueue.sync {}
    }
    store.close()
  }

  @Test("slow writes of removal marks do not take the disk out of service")
  func slowMarks() throws {
    let store = try open(timeLimit: .milliseconds(20))
    store.put(key(1))
    store.flush()
    io.writing.withLock { _ in
      store.remove(file: key(1).version.file)
      while !store.statistics.passThrough {
        usleep(10_000)
        store.checkWriter()
      }
    }
    store.writer.dispatchQueue.sync {}
    #expect(!store.statistics.passThrough)
    store.close()
  }

  @Test("a torn record that cannot be truncated closes its segment")
  func tornForGood() throws {
    let store = try open()
    store.put(key(1))
    store.flush()
    io.writeErrno.store(EIO, ordering: .relaxed)
    io.truncateErrno.store(EIO, ordering: .relaxed)
    io.tornBytes.store(500, ordering: .relaxed)
    store.put(key(3))
    store.flush()
    io.writeErrno.store(0, ordering: .relaxed)
    io.truncateErrno.store(0, ordering: .relaxed)
    store.put(key(5))
    store.flush()
    let killed = scratch.snapshot("killed")
    store.close()
    for path in [killed, scratch.cache] {
      let again = try BlockStore(
        directory: path, quotaBytes: 4 << 20, freeSpaceFloorBytes: 0, logger: quiet
      ).opened()
      #expect(again.read(key(1)) == block(key(1)) && again.read(key(5)) == block(key(5)))
      #expect(again.read(key(3)) == nil)
      again.close()
    }
  }

  @Test("a failed disk gets no writes until the retry is due")
  func backOff() throws {
    let store = try open(retryAfter: .seconds(1_000_000))
    io.writeErrno.store(ENOSPC, ordering: .relaxed)
    store.put(key(1))
    while store.statistics.waitingBytes > 0 { store.writer.dispatchQueue.sync {} }
    let writes = io.writeCount.load(ordering: .relaxed)
    for index in 0..<50 as Range<UInt32> { store.put(key(3, index)) }
    store.writer.dispatchQueue.sync {}
    #expect(io.writeCount.load(ordering: .relaxed) == writes)
    #expect(store.statistics.drops == 51 && warnings == 1)
    #expect(store.statistics.waitingBytes == 0)
    store.close()
  }

  @Test("a read error is a cache miss and logs one warning")
  func unreadable() throws {
    let store = try open()
    for index in 0..<5 as Range<UInt32> { store.put(key(1, index)) }
    store.flush()
    io.readErrno.store(EIO, ordering: .relaxed)
    for index in 0..<5 as Range<UInt32> { #expect(store.read(key(1, index)) == nil) }
    #expect(store.statistics.misses == 5 && store.statistics.corrupt == 5)
    #expect(warnings == 1)
    store.close()
  }

  @Test("opening a cache on a disk smaller than its quota logs a warning")
  func smallDisk() throws {
    io.reportedFreeBytes.store(3 << 20, ordering: .relaxed)
    let store = try open()
    #expect(warnings == 1)
    store.close()
  }

  @Test("below the free-space floor nothing is stored")
  func floor() throws {
    let store = try open(floorBytes: 1 << 20)
    io.reportedFreeBytes.store(1 << 20, ordering: .relaxed)
    store.put(key(1))
    store.flush()
    #expect(store.read(key(1)) == nil)
    #expect(store.statistics.passThrough && warnings == 1)
    io.reportedFreeBytes.store(64 << 20, ordering: .relaxed)
    store.put(key(1))
    store.flush()
    #expect(store.read(key(1)) == block(key(1)))
    store.close()
  }

  @Test(
    "reads continue on a really full file system, and writes resume when space is freed",
    .enabled(if: SmallFileSystem() != nil, "mounting a file system needs root"))
  func reallyFull() throws {
    let small = try #require(SmallFileSystem())
    var options = BlockStore.Options()
    options.retryAfter = .zero
    options.segmentBytes = 64 << 10
    let store = try BlockStore(
      directory: small.path + "/cache", quotaBytes: 64 << 20, freeSpaceFloorBytes: 0,
      logger: logged.logger,
      options: options
    ).opened()
    // Write more than fits, so that the oldest blocks are evicted.
    for index in 0..<300 as Range<UInt32> {
      store.put(key(1, index))
      if index % 10 == 0 { store.flush() }
    }
    store.flush()
    #expect(store.read(key(1, 299)) == block(key(1, 299)))
    #expect(store.statistics.corrupt == 0 && store.statistics.evicted > 0)
    // Another file takes all remaining space, including what the cache frees.
    let file = try OpenFile(path: small.path + "/other", flags: O_RDWR | O_CREAT)
    let zeros = ByteBuffer(repeating: 0, count: 4096)
    var offset = 0
    for index in 0..<200 as Range<UInt32> {
      while (try? io.system.write(zeros, ByteBuffer(), to: file.descriptor, at: offset)) != nil {
        offset += 4096
      }
      store.put(key(3, index))
      store.writer.dispatchQueue.sync {}
    }
    while store.statistics.waitingBytes > 0 { store.writer.dispatchQueue.sync {} }
    #expect(store.statistics.drops > 0 && warnings > 0)
    for index in 0..<300 as Range<UInt32> {
      if let read = store.read(key(1, index)) { #expect(read == block(key(1, index))) }
    }
    try io.system.truncate(file.descriptor, to: 0)
    store.put(key(5))
    store.flush()
    #expect(store.read(key(5)) == block(key(5)))
    #expect(!store.statistics.passThrough)
    store.close()
  }
}
