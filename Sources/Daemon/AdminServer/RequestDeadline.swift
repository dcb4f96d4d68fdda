import NIOCore
import NIOHTTPTypes

/// Closes a connection whose request arrives too slowly or whose response is read too slowly, so
/// that a slow client cannot occupy a connection slot indefinitely.
///
///     idle ─ head ─▶ receiving ─ end ─▶ responding ─ end written ─▶ idle
///                       └────────────── deadline ──────┴──────────▶ closed
///
/// Pipelined requests are queued. The connection is closed if more than `waitingLimit` are pending.
final class RequestDeadline: ChannelDuplexHandler, RemovableChannelHandler {
  typealias InboundIn = HTTPRequestPart
  typealias InboundOut = HTTPRequestPart
  typealias OutboundIn = HTTPResponsePart
  typealias OutboundOut = HTTPResponsePart

  /// The maximum number of pending requests per connection. A queued request uses about a hundred
  /// times its wire size in memory.
  static let waitingLimit = 16

  private let limiter: ConnectionLimiter
  private let arrival: TimeAmount
  private let departure: TimeAmount
  private var deadline: Scheduled<Void>?
  /// The number of requests that have started to arrive and have no response yet.
  private var waiting = 0

  /// - Parameters:
  ///   - room: the limiter that all connections share.
  ///   - arrival: the timeout from the head of a request to its end.
  ///   - departure: the timeout from the end of a request to the end of its response.
  init(
    _ limiter: ConnectionLimiter, arrival: TimeAmount = .seconds(15),
    departure: TimeAmount = .seconds(60)
  ) {
    self.limiter = limiter
    self.arrival = arrival
    self.departure = departure
  }

  func channelRead(context: ChannelHandlerContext, data: NIOAny) {
    let part = unwrapInboundIn(data)
    if case .head = part { waiting += 1 }
    guard waiting <= Self.waitingLimit else { return context.close(promise: nil) }
    // Pipelined requests do not extend the deadline of the first one.
    switch part {
    case .head where waiting == 1:
      limiter.record(context.channel, isIdle: false)
      restart(arrival, context.channel)
    case .end where waiting == 1: restart(departure, context.channel)
    default: break
    }
    context.fireChannelRead(data)
  }

  func write(context: ChannelHandlerContext, data: NIOAny, promise: EventLoopPromise<Void>?) {
    guard case .end = unwrapOutboundIn(data) else { return context.write(data, promise: promise) }
    let written = promise ?? context.eventLoop.makePromise(of: Void.self)
    let local = NIOLoopBound(self, eventLoop: context.eventLoop)
    written.futureResult.whenSuccess { [channel = context.channel] in local.value.replied(channel) }
    context.write(data, promise: written)
  }

  private func replied(_ channel: any Channel) {
    waiting -= 1
    limiter.record(channel, isIdle: waiting == 0)
    if waiting > 0 { restart(departure, channel) } else { deadline?.cancel() }
  }

  func handlerAdded(context: ChannelHandlerContext) { limiter.enter(context.channel) }

  func handlerRemoved(context: ChannelHandlerContext) {
    deadline?.cancel()
    limiter.leave(context.channel)
  }

  func channelInactive(context: ChannelHandlerContext) {
    deadline?.cancel()
    context.fireChannelInactive()
  }

  private func restart(_ time: TimeAmount, _ channel: any Channel) {
    deadline?.cancel()
    deadline = channel.eventLoop.scheduleTask(in: time) { channel.close(promise: nil) }
  }
}
