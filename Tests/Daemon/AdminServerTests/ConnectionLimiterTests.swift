import NIOCore
import NIOEmbedded
import Testing

@testable import AdminServer

@Suite struct ConnectionLimiterTests {
  private func channel(in limiter: ConnectionLimiter) throws -> EmbeddedChannel {
    let channel = EmbeddedChannel()
    try channel.connect(to: SocketAddress(ipAddress: "127.0.0.1", port: 1)).wait()
    limiter.enter(channel)
    return channel
  }

  @Test("at the limit, a new connection evicts the one that has been idle longest")
  func idle() throws {
    let limiter = ConnectionLimiter(limit: 3)
    let channels = try (0..<3).map { _ in try channel(in: limiter) }
    limiter.record(channels[0], isIdle: false)
    limiter.record(channels[1], isIdle: false)
    limiter.record(channels[1], isIdle: true)
    let late = try channel(in: limiter)
    #expect(channels.map(\.isActive) == [true, true, false])
    #expect(late.isActive)
    let later = try channel(in: limiter)
    #expect(channels.map(\.isActive) == [true, false, false])
    #expect(late.isActive && later.isActive)
  }

  @Test("if no connection is idle, the one that has been stalled longest is evicted")
  func busy() throws {
    let limiter = ConnectionLimiter(limit: 3)
    let channels = try (0..<3).map { _ in try channel(in: limiter) }
    for channel in channels { limiter.record(channel, isIdle: false) }
    limiter.record(channels[0], isIdle: false)
    let late = try channel(in: limiter)
    #expect(channels.map(\.isActive) == [true, false, true])
    #expect(late.isActive)
    limiter.leave(late)
    #expect(try channel(in: limiter).isActive)
    #expect(channels.map(\.isActive) == [true, false, true])
  }
}
