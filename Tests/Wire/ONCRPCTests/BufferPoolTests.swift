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

  @Test("the newest unused buffers are kept, and reused only for similar sizes")
  func spares() {
    var spares = BufferPool.Spares()
    for address in 1...18 { spares.add(BufferPool.Mapping(address..<address + 1 << 20)) }
    #expect(spares.trim(to: 16 << 20).map(\.address) == [1, 2])
    let taken = [2_000_000, 500_000, 1_000_000, 1_048_576].map { spares.take($0)?.address }
    #expect(taken == [nil, nil, 18, 17])
  }
}
