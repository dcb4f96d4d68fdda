import NFSv4
import NIOCore
import Testing

@testable import MetadataServer

@Suite struct DelayedRequestsTests {
  private let room = DelayedRequests<Int>()

  private func file(_ number: UInt64) -> NfsFh4 { NfsFh4(ByteBuffer(integer: number)) }

  @Test("clearing a file releases only its own waiting requests, in arrival order")
  func leave() {
    for number in 1...4 { _ = room.enter(number, for: file(number == 3 ? 2 : 1)) }
    #expect(room.leave([file(3)]).isEmpty)
    #expect(room.leave([file(1)]) == [1, 2, 4])
    #expect(room.leave([file(1)]).isEmpty)
    #expect(room.count == 1)
  }

  @Test("a request is released only once, by its ticket or by its file")
  func once() throws {
    let ticket = try #require(room.enter(7, for: file(1)))
    #expect(room.leave(ticket) == 7)
    #expect(room.leave(ticket) == nil)
    #expect(room.leave([file(1)]).isEmpty)
    let second = try #require(room.enter(8, for: file(1)))
    #expect(room.leave([file(1)]) == [8])
    #expect(room.leave(second) == nil)
  }

  @Test("one client can fill only half of the queue")
  func full() throws {
    let tickets = try (0..<DelayedRequests<Int>.capacity / 2).map {
      try #require(room.enter($0, of: 1, for: file(UInt64($0 % 7))))
    }
    #expect(room.enter(0, of: 1, for: file(1)) == nil)
    _ = room.leave(tickets[0])
    #expect(room.enter(0, of: 1, for: file(1)) != nil)
    #expect(room.enter(0, of: 2, for: file(1)) != nil)
  }
}
