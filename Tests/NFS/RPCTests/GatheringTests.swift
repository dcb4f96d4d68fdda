import NIOCore
import NIOEmbedded
import ONCRPC
import TestSupport
import Testing

@testable import RPC

@Suite struct GatheringTests {
  private static func calls(_ xids: ClosedRange<UInt32>) -> ByteBuffer {
    xids.reduce(into: ByteBuffer()) { calls, xid in
      calls.writeImmutableBuffer(record(xid, 0, 2, 7, 1, 1, 0, 0, 0, 0, 42))
    }
  }

  /// Returns the buffers that the service sends for calls that arrive in one read.
  private static func sent(_ service: any RPCService, _ calls: ByteBuffer) throws -> [ByteBuffer] {
    let channel = EmbeddedChannel()
    try channel.pipeline.syncOperations.addHandler(
      RPCChannelHandler(
        service: service, limits: RPCConnectionLimits(), logger: quiet, firstXid: 1))
    try channel.connect(to: SocketAddress(unixDomainSocketPath: "/x")).wait()
    try channel.writeInbound(calls)
    var sent: [ByteBuffer] = []
    while let buffer = try channel.readOutbound(as: ByteBuffer.self) { sent.append(buffer) }
    return sent
  }

  /// Returns the XIDs of the records in the buffers.
  private static func xids(_ sent: [ByteBuffer]) throws -> [UInt32] {
    var assembler = RecordAssembler(recordLimitBytes: 2 << 20)
    for buffer in sent { assembler.append(buffer) }
    var xids: [UInt32] = []
    while let record = try assembler.next() {
      xids.append(try #require(record.getInteger(at: record.readerIndex)))
    }
    #expect(assembler.heldBytes == 0)
    return xids
  }

  @Test("small replies to calls that arrived together are sent as one buffer")
  func together() throws {
    let sent = try Self.sent(ScriptedService(), Self.calls(1...20))
    #expect(sent.count == 1)
    #expect(try Self.xids(sent) == Array(1...20))
  }

  @Test("writes to a corked connection are flushed at the end of the event loop's tick")
  func corked() throws {
    let handler = RPCChannelHandler(
      service: ScriptedService(), limits: RPCConnectionLimits(), logger: quiet, firstXid: 1)
    let channel = EmbeddedChannel(handler: handler)
    try channel.connect(to: SocketAddress(unixDomainSocketPath: "/x")).wait()
    let connection = try #require(handler.connection)
    for xid: UInt32 in 1...2 {
      connection.cork()
      connection.reply(xid: xid, .success)
    }
    #expect(try channel.readOutbound(as: ByteBuffer.self) == nil)
    channel.embeddedEventLoop.run()
    let sent = try #require(try channel.readOutbound(as: ByteBuffer.self))
    #expect(try Self.xids([sent]) == [1, 2])
  }

  @Test("a large reply stays in order among small ones")
  func order() throws {
    let large = ByteBuffer(repeating: 1, count: 1 << 20)
    let service = ScriptedService { call, connection in
      connection.reply(xid: call.xid, .success, results: call.xid == 3 ? [large] : [])
    }
    #expect(try Self.xids(try Self.sent(service, Self.calls(1...5))) == Array(1...5))
  }

  @Test("small replies that exceed one buffer are sent in several")
  func limit() throws {
    let answer = ByteBuffer(repeating: 1, count: 4096)
    let service = ScriptedService { call, connection in
      connection.reply(xid: call.xid, .success, results: [answer])
    }
    let sent = try Self.sent(service, Self.calls(1...90))
    #expect(sent.count == 2)
    #expect(sent.allSatisfy { $0.readableBytes <= SpareBuffer.limitBytes })
    #expect(try Self.xids(sent) == Array(1...90))
  }
}
