import NIOCore
import Testing

@testable import ONCRPC

@Suite struct BufferPoolTests {
  @Test("a block with its header does not take twice its size")
  func capacity() {
    #expect((262_545..<393_216).contains(BufferPool.buffer(capacity: 262_545).storageCapacity))
  }

  @Test("memory is not reused while a slice refers to it")
  func slices() {
    let slices = (0..<20 as Range<UInt8>).map { value -> ByteBuffer? in
      var buffer = BufferPool.buffer(capacity: 70_000)
      buffer.writeRepeatingByte(value, count: 70_000)
      BufferPool.releaseIfIdle()
      return buffer.getSlice(at: 69_999, length: 1)
    }
    for (value, slice) in slices.enumerated() {
      #expect(slice == ByteBuffer(integer: UInt8(value)))
    }
  }

  @Test("a buffer keeps its contents when it grows", arguments: [false, true])
  func growth(isShared: Bool) {
    var buffer = BufferPool.buffer(capacity: 65_536)
    buffer.writeRepeatingByte(7, count: 65_536)
    let copy = isShared ? buffer : nil
    for _ in 1..<8 { buffer.writeRepeatingByte(7, count: 65_536) }
    #expect(buffer == ByteBuffer(repeating: 7, count: 8 << 16))
    if let copy { #expect(copy == ByteBuffer(repeating: 7, count: 65_536)) }
  }

  @Test("the newest unused buffers are kept and reused")
  func spares() {
    var spares = BufferPool.Spares()
    for address in [100, 200, 300, 400] { spares.add(BufferPool.Mapping(address..<address + 10)) }
    #expect(spares.trim(to: 20).map(\.address) == [100, 200])
    #expect([11, 10, 6, 5, 4].map { spares.take($0)?.address } == [nil, 400, 304, nil, 300])
  }

  @Test("buffers of all sizes never overlap, and merge again when they are released")
  func merging() {
    let whole = BufferPool.Mapping(0..<1000)
    var spares = BufferPool.Spares()
    spares.add(whole)
    var used: [BufferPool.Mapping] = []
    for step in 0..<2000 {
      guard let buffer = spares.take(1 + step * 37 % 101) else {
        spares.add(used.remove(at: step % used.count))
        continue
      }
      #expect(used.allSatisfy { $0.end <= buffer.address || buffer.end <= $0.address })
      used.append(buffer)
    }
    for buffer in used { spares.add(buffer) }
    #expect(spares.mappings == [whole])
  }
}
