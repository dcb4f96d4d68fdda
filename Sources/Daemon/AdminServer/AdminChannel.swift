import AdminAPI
import HummingbirdCore
import Logging
import NIOCore
import NIOSSL
import NIOTLS
import Telemetry

/// HTTP/1.1, over TLS if there is a certificate. Unlike Hummingbird's own TLS channel, it looks the
/// certificate up for each connection, so that it can be replaced.
struct AdminChannel: ServerChildChannel {
  let http: HTTP1Channel
  /// The source of the certificate, or nil for a listener that never uses TLS.
  let access: AdminAccess?

  func setup(channel: any Channel, logger: Logger) -> EventLoopFuture<HTTP1Channel.Value> {
    let secured: EventLoopFuture<Void> = channel.eventLoop.makeCompletedFuture {
      guard let tls = access?.current.tls else { return }
      let pipeline = channel.pipeline.syncOperations
      try pipeline.addHandler(NIOSSLServerHandler(context: tls.context))
      try pipeline.addHandler(HandshakeAudit(remote: channel.remoteAddress, logger: logger))
    }
    return secured.flatMap { http.setup(channel: channel, logger: logger) }
  }

  func handle(value: HTTP1Channel.Value, logger: Logger) async {
    await http.handle(value: value, logger: logger)
  }
}

/// Audits a failed or stalled TLS handshake.
private final class HandshakeAudit: ChannelInboundHandler {
  typealias InboundIn = ByteBuffer
  private let caller: String
  private let logger: Logger
  private var isPending = true

  init(remote: SocketAddress?, logger: Logger) {
    caller = remote?.ipAddress ?? "unknown"
    self.logger = logger
  }

  func errorCaught(context: ChannelHandlerContext, error: any Error) {
    if case NIOSSLError.handshakeFailed(let cause) = error { report("\(cause)") }
    context.fireErrorCaught(error)
  }

  func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
    if case .handshakeCompleted? = event as? TLSUserEvent { isPending = false }
    context.fireUserInboundEventTriggered(event)
  }

  func channelInactive(context: ChannelHandlerContext) {
    report("the handshake stalled")
    context.fireChannelInactive()
  }

  private func report(_ reason: String) {
    guard isPending else { return }
    isPending = false
    logger.audit(
      .adminRefused, caller: caller, object: "TLS handshake", details: ["reason": "\(reason)"])
  }
}
