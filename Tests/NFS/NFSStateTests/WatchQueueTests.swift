import NFSv4
import NIOCore
import Testing

@testable import NFSState

@Suite struct WatchQueueTests {
  private func file(_ number: UInt64) -> NfsFh4 { NfsFh4(ByteBuffer(integer: number)) }

  @Test("each file is polled once per round, and is removed when no client holds it")
  func turns() {
    var queue = WatchQueue()
    for number in 0..<5 { queue.add(file(UInt64(number))) }
    for number in 0..<5 { queue.add(file(UInt64(number))) }
    #expect(queue.count == 5)
    #expect(queue.next(3) { _ in true } == [0, 1, 2].map(file))
    #expect(queue.next(3) { $0 != file(3) } == [4, 0].map(file))
    #expect(queue.count == 4)
    #expect(queue.next(10) { _ in false }.isEmpty)
    #expect(queue.count == 0)
    queue.add(file(3))
    #expect(queue.next(1) { _ in true } == [file(3)])
  }
}
