import NIOCore
import NIOEmbedded
import ONCRPC
import Synchronization
import TestSupport
import Testing

@testable import RPC

/// Calls that take several XIDs and get a reply for each.
@Suite struct SeveralRepliesTests {
  /// One end of a connection. Its first XID is the last one before the numbers wrap around.
  private final class End {
    let channel: EmbeddedChannel
    let connection: RPCConnection
    /// The outcome of each expected reply: its number, its error, or "waiting".
    private(set) var outcomes: [String] = []

    init(_ service: ScriptedService = ScriptedService()) throws {
      let handler = RPCChannelHandler(
        service: service, limits: RPCConnectionLimits(callsInFlight: 4, callsOutstanding: 4),
        logger: quiet, firstXid: .max - 1)
      channel = EmbeddedChannel(handler: handler)
      try channel.connect(to: SocketAddress(ipAddress: "10.0.0.1", port: 1)).wait()
      connection = try #require(handler.connection)
    }

    func call(replyCount: Int) {
      let replies = connection.call(
        program: 7, version: 1, procedure: 1, arguments: ByteBuffer(), replyCount: replyCount,
        timeout: .seconds(1))
      for reply in replies {
        let index = outcomes.count
        outcomes.append("waiting")
        reply.assumeIsolated().whenComplete { result in
          switch result {
          case .success(let bytes): self.outcomes[index] = "\(bytes.readableBytesView.last ?? 0)"
          case .failure(let error): self.outcomes[index] = String("\(error)".prefix { $0 != "(" })
          }
        }
      }
    }

    func receive(_ number: UInt32, xid: UInt32) throws {
      try channel.writeInbound(record(xid, 1, 0, 0, 0, 0, number))
    }

    func receiveRejection(xid: UInt32) throws {
      try channel.writeInbound(record(xid, 1, 0, 0, 0, 4))
    }
  }

  @Test("a call is one record, and the next call skips its XIDs")
  func xids() throws {
    let end = try End()
    end.call(replyCount: 3)
    end.call(replyCount: 1)
    #expect(try end.channel.readOutbound() == record(.max, 0, 2, 7, 1, 1, 0, 0, 0, 0))
    #expect(try end.channel.readOutbound() == record(2, 0, 2, 7, 1, 1, 0, 0, 0, 0))
    _ = try end.channel.finish()
  }

  @Test("replies complete singly, and only missing ones fail", arguments: ["timedOut", "closed"])
  func partial(error: String) throws {
    let end = try End()
    end.call(replyCount: 3)
    try end.receive(9, xid: 1)
    try end.receive(7, xid: .max)
    #expect(end.outcomes == ["7", "waiting", "9"])
    if error == "timedOut" { end.channel.embeddedEventLoop.advanceTime(by: .seconds(1)) }
    _ = try end.channel.finish()
    #expect(end.outcomes == ["7", error, "9"])
  }

  @Test("only a rejection of the first XID fails the whole call, and it fails no other call")
  func rejected() throws {
    let end = try End()
    end.call(replyCount: 3)
    end.call(replyCount: 1)
    try end.receiveRejection(xid: 0)
    #expect(end.outcomes == ["waiting", "refused", "waiting", "waiting"])
    try end.receiveRejection(xid: .max)
    #expect(end.outcomes == ["refused", "refused", "refused", "waiting"])
    _ = try end.channel.finish()
  }

  @Test("the caller's limit counts replies")
  func outstandingLimit() throws {
    let end = try End()
    for count in [3, 2, 1] { end.call(replyCount: count) }
    #expect(Array(end.outcomes[3...]) == ["tooManyCalls", "tooManyCalls", "waiting"])
    _ = try end.channel.finish()
  }

  @Test("the callee's limit counts replies, however many calls came before")
  func inFlightLimit() throws {
    let accepted = Mutex<UInt32>(0)
    let end = try End(
      ScriptedService { _, connection in
        connection.addReplies(3)
        accepted.withLock { $0 += 1 }
      })
    for call: UInt32 in 0..<100 {
      try end.channel.writeInbound(record(4 * call, 0, 2, 7, 1, 1, 0, 0, 0, 0))
    }
    for call: UInt32 in 0..<100 {
      let count = accepted.withLock { $0 }
      #expect(count == call + 1)
      for offset: UInt32 in 0..<4 { end.connection.reply(xid: 4 * call + offset, .success) }
    }
    _ = try end.channel.finish()
  }
}
