import Dispatch
import Glibc
import NIOCore
import Support
import Synchronization
import TestSupport
import Testing

@testable import BlockCache
@testable import BlockStore
@testable import TestBlocks

private let hasDirectWrites = withExtendedLifetime(TemporaryDirectory()) {
  (try? OpenFile(path: $0.cache, flags: O_RDWR | O_CREAT))?.direct != nil
}

@Suite(.enabled(if: hasDirectWrites, "the file system lacks O_DIRECT"))
struct StripedWriteTests {
  private let scratch = TemporaryDirectory()
  /// Their blocks make one batch of two stripes.
  private let keys = (0..<3).map { key(1, $0) }

  private func large(_ key: BlockKey) -> StoredBlock {
    let bytes = ByteBuffer(repeating: UInt8(key.index + 1), count: 1 << 20)
    return StoredBlock(encoding: .plain, uncompressedBytes: 1 << 20, bytes: bytes)
  }

  /// - Parameter before: gets the offset of each direct write, and returns an errno or 0.
  private func open(
    _ path: String? = nil, before: @escaping @Sendable (Int) -> CInt = { _ in 0 }
  ) throws -> BlockStore {
    var options = BlockStore.Options()
    options.retryAfter = .zero
    options.timeLimit = .seconds(60)
    options.io = SystemBlockFileIO(
      stripes: StripeWriter { descriptor, bytes, offset in
        let code = before(offset)
        errno = code
        return code != 0 ? -1 : pwrite(descriptor, bytes.baseAddress, bytes.count, offset)
      })
    return try BlockStore(
      directory: path ?? scratch.cache, quotaBytes: 2 << 30, freeSpaceFloorBytes: 0, logger: quiet,
      options: options
    ).opened()
  }

  private func write(_ keys: [BlockKey], to store: BlockStore) {
    for key in keys { _ = store.offer(large(key), for: key) }
    store.flush()
  }

  @Test("the stripes of a batch are in flight together")
  func together() throws {
    let second = DispatchSemaphore(value: 0)
    let store = try open { offset in
      if offset > DirectTail.pageBytes { second.signal() }
      let isFirst = offset == DirectTail.pageBytes
      return isFirst && second.wait(timeout: .now() + 60) == .timedOut ? EIO : 0
    }
    write(keys, to: store)
    #expect(keys.allSatisfy { store.read($0) == large($0) })
    store.close()
  }

  @Test("records are contiguous in batches with fewer and more stripes than threads")
  func contiguous() throws {
    let file = try OpenFile(path: scratch.cache, flags: O_RDWR | O_CREAT)
    let io = SystemBlockFileIO()
    var expected = ByteBuffer()
    for count: UInt32 in [1, 2, 19, 3] {
      let records = (0..<count).map { (ByteBuffer(string: "no. \($0)"), large(key(1, $0)).bytes) }
      try io.append(records, to: file, at: expected.readableBytes, allowsBuffering: false)
      for piece in records.flatMap({ [$0, $1] }) { expected.writeImmutableBuffer(piece) }
    }
    expected.writeRepeatingByte(0, count: 4096 - expected.readableBytes % 4096)
    #expect(TemporaryDirectory.read(scratch.cache) == expected)
  }

  @Test("a crash before any write of a batch leaves the earlier records and none of its own")
  func crashed() throws {
    let earlier = try open()
    earlier.put(key(2))
    earlier.close()
    let copies = Mutex<[String]>([])
    let store = try open { [scratch] offset in
      copies.withLock { $0.append(scratch.snapshot("\(offset)")) }
      return 0
    }
    write(keys, to: store)
    store.close()
    let paths = copies.withLock { $0 }
    #expect(paths.count == 3)
    for path in paths {
      let recovered = try open(path)
      #expect(recovered.heldKeys() == [key(2)] && recovered.read(key(2)) == block(key(2)))
      #expect(recovered.statistics.corrupt == 0)
      recovered.close()
    }
  }

  @Test("one failed write drops its whole batch and frees its space", arguments: 0..<3)
  func failed(number: Int) throws {
    let calls = Atomic(0)
    let store = try open { _ in calls.add(1, ordering: .relaxed).oldValue == number ? EIO : 0 }
    write(keys, to: store)
    #expect(store.statistics.drops == 3 && store.statistics.passThrough)
    #expect(TemporaryDirectory.files(scratch.cache).values.allSatisfy { $0 < 4096 })
    write(keys, to: store)
    #expect(keys.allSatisfy { store.read($0) == large($0) })
    store.close()
  }

  @Test("a file system that refuses direct writes gets buffered ones")
  func refused() throws {
    let store = try open { _ in EINVAL }
    write(keys, to: store)
    #expect(keys.allSatisfy { store.read($0) == large($0) })
    store.close()
  }

  @Test("batches grow on a fast disk, and shrink as soon as it is slow")
  func pace() {
    var pace = WritePace(queueBytes: 160 << 20)
    for _ in 0..<5 { pace.record(byteCount: pace.batchBytes, elapsed: .milliseconds(5)) }
    #expect(pace.batchBytes == 32 << 20)
    pace.record(byteCount: 32 << 20, elapsed: .seconds(4))
    #expect(pace.batchBytes == 2 << 20 && !pace.gainsFromBuffering)
    for _ in 0..<30 { pace.record(byteCount: 2 << 20, elapsed: .milliseconds(250)) }
    #expect(pace.gainsFromBuffering)
  }
}
