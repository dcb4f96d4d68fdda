import AdminAPI
import NIOCore
import NIOEmbedded
import Support
import Synchronization
import Testing

@Suite struct UploadMeterTests {
  /// Sends 1000 segments on a backlogged connection whose shortest round trip took a millisecond.
  private func upload(resent: UInt32, roundTripMs: UInt32) throws -> UploadSummary.Transfer {
    let loop = EmbeddedEventLoop()
    let base = EmbeddedChannel(loop: loop)
    defer { _ = try? base.finish() }
    let channel = ScriptedSocket(base)
    let meter = UploadMeter()
    meter.willSend(1_000_000, to: 1, on: channel)
    channel.set(.segmentBytes, to: 1000)
    channel.set(.acknowledgedBytes, to: 1_000_000)
    channel.set(.busyMicroseconds, to: 100_000)
    channel.set(.retransmissions, to: resent)
    channel.set(.leastRoundTripMicroseconds, to: 1000)
    channel.set(.roundTripMicroseconds, to: roundTripMs * 1000)
    channel.set(.unsentBytes, to: 1000)
    loop.advanceTime(by: .seconds(1))
    // The meter polls until the connection is idle.
    channel.set(.unsentBytes, to: 0)
    loop.advanceTime(by: .seconds(1))
    let transfers: [UploadSummary.Transfer] = meter.takeSummary(slow: [])?.transfers ?? []
    return try #require(transfers.first)
  }

  @Test("retransmissions of 2% or more count as packet loss unless round trips show a full queue")
  func loss() throws {
    let lossy = try upload(resent: 20, roundTripMs: 1)
    #expect(lossy.lossPercent == 2)
    let queued = try upload(resent: 20, roundTripMs: 50)
    #expect(queued.lossPercent == nil)
    let healthy = try upload(resent: 19, roundTripMs: 1)
    #expect(healthy.lossPercent == nil)
  }
}

/// A channel without a socket, whose TCP_INFO the test sets.
private final class ScriptedSocket: Channel, SocketOptionProvider, Sendable {
  /// Indices of 32-bit words in Linux's `struct tcp_info`, on a little-endian machine.
  enum Field: Int {
    case segmentBytes = 4
    case roundTripMicroseconds = 17
    case retransmissions = 25
    case acknowledgedBytes = 30
    case unsentBytes = 36
    case leastRoundTripMicroseconds = 37
    case busyMicroseconds = 42
  }

  private let base: any Channel
  private let info = Mutex<[UInt32]>([UInt32](repeating: 0, count: 64))

  init(_ base: any Channel) { self.base = base }

  func set(_ field: Field, to value: UInt32) {
    info.withLock { $0[field.rawValue] = value }
  }

  func unsafeGetSocketOption<Value: Sendable>(level: SocketOptionLevel, name: SocketOptionName)
    -> EventLoopFuture<Value>
  {
    let words: [UInt32] = info.withLock { $0 }
    let option: Any = SIMD64<UInt32>(words)
    guard let value = option as? Value else { return unsupported() }
    return eventLoop.makeSucceededFuture(value)
  }

  func unsafeGetSocketOption<Value: Sendable>(
    level: NIOBSDSocket.OptionLevel, name: NIOBSDSocket.Option
  ) -> EventLoopFuture<Value> { unsupported() }

  func unsafeSetSocketOption<Value: Sendable>(
    level: SocketOptionLevel, name: SocketOptionName, value: Value
  ) -> EventLoopFuture<Void> { unsupported() }

  func unsafeSetSocketOption<Value: Sendable>(
    level: NIOBSDSocket.OptionLevel, name: NIOBSDSocket.Option, value: Value
  ) -> EventLoopFuture<Void> { unsupported() }

  func setOption<Option: ChannelOption>(_ option: Option, value: Option.Value)
    -> EventLoopFuture<Void>
  {
    base.setOption(option, value: value)
  }

  func getOption<Option: ChannelOption>(_ option: Option) -> EventLoopFuture<Option.Value> {
    base.getOption(option)
  }

  var eventLoop: any EventLoop { base.eventLoop }
  var allocator: ByteBufferAllocator { base.allocator }
  var closeFuture: EventLoopFuture<Void> { base.closeFuture }
  var pipeline: ChannelPipeline { base.pipeline }
  var localAddress: SocketAddress? { nil }
  var remoteAddress: SocketAddress? { nil }
  var parent: (any Channel)? { nil }
  var isWritable: Bool { base.isWritable }
  var isActive: Bool { base.isActive }
  // swift-format-ignore: NoLeadingUnderscores
  var _channelCore: any ChannelCore { base._channelCore }

  private func unsupported<Value>() -> EventLoopFuture<Value> {
    eventLoop.makeFailedFuture(ChannelError.operationUnsupported)
  }
}
