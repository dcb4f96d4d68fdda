import HTTPTypes
import NIOCore
import NIOEmbedded
import NIOHTTPTypes
import Testing

@testable import AdminServer

@Suite struct RequestDeadlineTests {
  private static let head = HTTPRequestPart.head(
    HTTPRequest(method: .post, scheme: "http", authority: "a", path: "/"))

  private func channel() throws -> EmbeddedChannel {
    let channel = EmbeddedChannel(
      handler: RequestDeadline(
        ConnectionLimiter(limit: 1), arrival: .seconds(15), departure: .seconds(60)))
    try channel.connect(to: SocketAddress(ipAddress: "127.0.0.1", port: 1)).wait()
    return channel
  }

  /// Sends a complete request.
  private func ask(_ channel: EmbeddedChannel) throws {
    try channel.writeInbound(Self.head)
    try channel.writeInbound(HTTPRequestPart.end(nil))
  }

  @Test("a connection that sends its body at one byte per second is closed")
  func slowBody() throws {
    let channel = try channel()
    try channel.writeInbound(Self.head)
    for _ in 0..<14 {
      channel.embeddedEventLoop.advanceTime(by: .seconds(1))
      try channel.writeInbound(HTTPRequestPart.body(ByteBuffer(string: "x")))
    }
    #expect(channel.isActive)
    channel.embeddedEventLoop.advanceTime(by: .seconds(1))
    #expect(!channel.isActive)
  }

  @Test("a connection that does not read its response is closed")
  func slowReader() throws {
    let channel = try channel()
    try ask(channel)
    channel.embeddedEventLoop.advanceTime(by: .seconds(59))
    #expect(channel.isActive)
    channel.embeddedEventLoop.advanceTime(by: .seconds(1))
    #expect(!channel.isActive)
  }

  @Test("a pipelined request does not extend the response deadline")
  func pipelined() throws {
    let channel = try channel()
    try ask(channel)
    channel.embeddedEventLoop.advanceTime(by: .seconds(59))
    try ask(channel)
    #expect(channel.isActive)
    channel.embeddedEventLoop.advanceTime(by: .seconds(1))
    #expect(!channel.isActive)
  }

  @Test("pipelined requests are served up to a limit")
  func waiting() throws {
    let channel = try channel()
    for _ in 0..<RequestDeadline.waitingLimit {
      try ask(channel)
    }
    channel.embeddedEventLoop.advanceTime(by: .seconds(59))
    try channel.writeOutbound(HTTPResponsePart.end(nil))
    channel.embeddedEventLoop.advanceTime(by: .seconds(59))
    #expect(channel.isActive)
    try channel.writeInbound(Self.head)
    #expect(channel.isActive)
    try channel.writeInbound(Self.head)
    #expect(!channel.isActive)
  }

  @Test("a connection has no deadline between requests")
  func replied() throws {
    let channel = try channel()
    try ask(channel)
    try channel.writeOutbound(HTTPResponsePart.head(HTTPResponse(status: .ok)))
    try channel.writeOutbound(HTTPResponsePart.end(nil))
    channel.embeddedEventLoop.advanceTime(by: .hours(1))
    #expect(channel.isActive)
    _ = try channel.finish()
  }
}
