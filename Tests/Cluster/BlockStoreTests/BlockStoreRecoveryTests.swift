import BlockCache
import Glibc
import NIOCore
import Support
import TestSupport
import Testing

@testable import BlockStore
@testable import TestBlocks

@Suite struct BlockStoreRecoveryTests {
  private let scratch = TemporaryDirectory()
  /// The distance between the offsets that a test corrupts. Each one costs several syncs.
  private let step = scaled(37, full: 1)

  private func open(
    _ path: String? = nil, quotaBytes: Int = 16 << 20, segmentBytes: Int = 64 << 10,
    verifiedBytes: Int = 1 << 20
  ) throws -> BlockStore {
    var options = BlockStore.Options()
    options.segmentBytes = segmentBytes
    options.verifiedBytes = verifiedBytes
    return try BlockStore(
      directory: path ?? scratch.cache, quotaBytes: quotaBytes, freeSpaceFloorBytes: 0,
      logger: quiet, options: options
    ).opened()
  }

  /// Returns the keys that can be read, and checks that their data is correct.
  private func readable(_ store: BlockStore, _ keys: [BlockKey]) throws -> [BlockKey] {
    try keys.filter { key in
      guard let read = store.read(key) else { return false }
      let bytes = try read.decompressed()
      #expect(bytes == plain(key, bytes.readableBytes))
      return true
    }
  }

  @Test("a cache that was closed is warm when it is opened again, without a scan")
  func warm() throws {
    let keys = (0..<40).map { key(1, $0) }
    let first = try open()
    for key in keys { first.put(key) }
    first.close()
    let second = try open()
    #expect(Set(second.heldKeys()) == Set(keys))
    #expect(try readable(second, keys) == keys)
    second.put(key(2))
    second.close()
    let third = try open()
    #expect(try readable(third, keys + [key(2)]) == keys + [key(2)])
    third.close()
  }

  @Test("every written block survives a crash, with or without checkpoints")
  func killed() throws {
    let keys = (0..<40).map { key(1, $0) }
    let store = try open()
    for key in keys.prefix(20) { store.put(key) }
    store.flush()
    for key in keys.dropFirst(20) { store.put(key) }
    while store.statistics.waitingBytes > 0 { store.writer.dispatchQueue.sync {} }
    let killed = try open(scratch.snapshot("killed"))
    #expect(try readable(killed, keys) == keys)
    #expect(killed.statistics.corrupt == 0)
    killed.close()
    let bare = scratch.snapshot("bare")
    for name in TemporaryDirectory.files(bare).keys where name.hasSuffix(".checkpoint") {
      TemporaryDirectory.delete("\(bare)/\(name)")
    }
    for verifiedBytes in [0, 1 << 20] {
      let scanned = try open(bare, verifiedBytes: verifiedBytes)
      #expect(try readable(scanned, keys) == keys)
    }
    store.close()
  }

  /// Returns the segment offset after `count` records of 20 bytes. Only zeros follow it.
  private func recordsEnd(_ count: Int) -> Int {
    SegmentHeader.encodedBytes + count * (RecordHeader.encodedBytes + 20)
  }

  @Test("a segment truncated at any byte keeps its complete records and stays usable")
  func torn() throws {
    let keys = (0..<2).map { key(1, $0) }
    let store = try open()
    for key in keys { store.put(key, 20) }
    store.flush()
    let whole = TemporaryDirectory.read("\(scratch.cache)/0000000000000001.segment")
    store.close()
    let path = scratch.path + "/torn"
    let ends = [recordsEnd(1) - 1, recordsEnd(1), whole.readableBytes]
    for withCheckpoint in [false, true] {
      for length in Array(stride(from: 0, through: recordsEnd(2) + 8, by: step)) + ends {
        TemporaryDirectory.delete(path)
        mkdir(path, 0o700)
        TemporaryDirectory.write(
          whole.getSlice(at: 0, length: length) ?? ByteBuffer(),
          to: path + "/0000000000000001.segment")
        if withCheckpoint {
          TemporaryDirectory.write(
            TemporaryDirectory.read("\(scratch.cache)/0000000000000001.checkpoint"),
            to: path + "/0000000000000001.checkpoint")
        }
        let opened = try open(path)
        let recordBytes = RecordHeader.encodedBytes + 20
        let kept = min(2, max(0, length - SegmentHeader.encodedBytes) / recordBytes)
        #expect(try readable(opened, keys) == Array(keys.prefix(kept)))
        opened.put(key(3), 20)
        opened.close()
        let again = try open(path)
        #expect(try readable(again, keys + [key(3)]) == Array(keys.prefix(kept)) + [key(3)])
        again.close()
      }
    }
  }

  @Test("a segment with any byte flipped never returns bad data", arguments: [true, false])
  func flipped(hasCheckpoint: Bool) throws {
    let keys = (0..<2).map { key(1, $0) }
    let store = try open()
    for key in keys { store.put(key, 20) }
    store.close()
    let whole = TemporaryDirectory.read("\(scratch.cache)/0000000000000001.segment")
    let checkpoint = TemporaryDirectory.read("\(scratch.cache)/0000000000000001.checkpoint")
    let path = scratch.path + "/flipped"
    for verifiedBytes in [0, 1 << 20] {
      for offset in stride(from: 0, to: recordsEnd(2), by: step) {
        TemporaryDirectory.delete(path)
        mkdir(path, 0o700)
        var bytes = whole
        let byte = bytes.getInteger(at: offset, as: UInt8.self) ?? 0
        bytes.setInteger(byte ^ 0x04, at: offset)
        TemporaryDirectory.write(bytes, to: path + "/0000000000000001.segment")
        if hasCheckpoint {
          TemporaryDirectory.write(checkpoint, to: path + "/0000000000000001.checkpoint")
        }
        let opened = try open(path, verifiedBytes: verifiedBytes)
        #expect(try readable(opened, keys).count < keys.count)
        #expect(try readable(opened, keys).allSatisfy { opened.contains($0) })
        opened.close()
      }
    }
  }

  @Test("a checkpoint with any byte flipped is ignored and the segment is scanned")
  func flippedCheckpoint() throws {
    let keys = (0..<2).map { key(1, $0) }
    let store = try open()
    for key in keys { store.put(key, 60) }
    store.close()
    let path = "\(scratch.cache)/0000000000000001.checkpoint"
    let whole = TemporaryDirectory.read(path)
    for offset in 0..<whole.readableBytes {
      var bytes = whole
      let byte = bytes.getInteger(at: offset, as: UInt8.self) ?? 0
      bytes.setInteger(byte ^ 0x80, at: offset)
      TemporaryDirectory.write(bytes, to: path)
      let opened = try open()
      #expect(try readable(opened, keys) == keys)
      opened.close()
    }
  }

  @Test(
    "a record corrupted while the cache is open is dropped, counted and stored again",
    arguments: [true, false])
  func corrupt(isReadPlain: Bool) throws {
    let store = try open()
    store.put(key(1))
    store.flush()
    let path = "\(scratch.cache)/0000000000000001.segment"
    var bytes = TemporaryDirectory.read(path)
    let byte = bytes.getInteger(at: 5_000, as: UInt8.self) ?? 0
    bytes.setInteger(~byte, at: 5_000)
    TemporaryDirectory.write(bytes, to: path)
    #expect(isReadPlain ? store.readPlain(key(1)) == nil : store.read(key(1)) == nil)
    #expect(!store.contains(key(1)) && store.statistics.corrupt == 1)
    store.put(key(1))
    store.flush()
    #expect(store.read(key(1)) == block(key(1)))
    #expect(try store.readPlain(key(1)) == block(key(1)).decompressed())
    store.close()
  }

  @Test("segments whose file names were swapped return no blocks")
  func renamed() throws {
    let store = try open(segmentBytes: 4096)
    store.put(key(1))
    store.put(key(3))
    store.close()
    let one = "\(scratch.cache)/0000000000000001.segment"
    let two = "\(scratch.cache)/0000000000000002.segment"
    let (first, second) = (TemporaryDirectory.read(one), TemporaryDirectory.read(two))
    TemporaryDirectory.write(second, to: one)
    TemporaryDirectory.write(first, to: two)
    let opened = try open()
    #expect(opened.read(key(1)) == nil && opened.read(key(3)) == nil)
    #expect(opened.statistics.corrupt == 2)
    opened.close()
  }

  @Test("leftovers of an interrupted checkpoint are deleted, but other files are kept")
  func leftovers() throws {
    try open().close()
    for name in ["0000000000000009.new", "0000000000000009.checkpoint", "notes.txt"] {
      TemporaryDirectory.write(ByteBuffer(string: "x"), to: "\(scratch.cache)/\(name)")
    }
    try open().close()
    #expect(Set(TemporaryDirectory.files(scratch.cache).keys) == ["lock", "notes.txt"])
  }

  @Test("a cache reopened with a smaller quota shrinks to fit it")
  func smallerQuota() throws {
    let store = try open()
    for index in 0..<200 as Range<UInt32> { store.put(key(1, index)) }
    store.close()
    let opened = try open(quotaBytes: 1 << 20)
    #expect(opened.statistics.bytes <= 1 << 20 && opened.statistics.blocks > 0)
    let bytes = TemporaryDirectory.files(scratch.cache).values.reduce(0, +)
    #expect(bytes <= 1 << 20)
    opened.close()
  }
}
