import NIOCore
import NIOSSL
import NIOTLS
import ONCRPC
import Support

/// Finds out whether a new connection uses TLS and runs the handshake. Confined to the event loop.
///
/// The RPC handler is added afterwards, so a connection's identity never changes, and nothing that
/// arrived in clear text is taken for part of a TLS stream. The resulting pipelines are:
///
///     socket ─ [ZeroCopyWriter] ─ RPCChannelHandler
///     socket ─ TLSNegotiator ─ NIOSSLHandler ─ PlaintextSide ─ RPCChannelHandler
final class TLSNegotiator: ChannelDuplexHandler, RemovableChannelHandler {
  typealias InboundIn = ByteBuffer
  typealias InboundOut = ByteBuffer
  typealias OutboundIn = ByteBuffer
  typealias OutboundOut = ByteBuffer

  /// How long a handshake may take. A stalled one holds a connection slot for this long.
  static let timeLimit = TimeAmount.seconds(10)
  private static let decryptionStepBytes = 64 << 10
  private static let probeXid: UInt32 = 1

  private enum State {
    /// Waiting for the first bytes of an accepted connection.
    case accepting
    case connecting(TLSUse)
    /// Waiting for the reply to the AUTH_TLS probe.
    case probing
    case handshaking(TLSUse)
    /// The handshake is complete at this end. In TLS 1.3 a caller learns only afterwards that its
    /// certificate was refused.
    case unconfirmed(TLSUse)
    /// Data has arrived, or the failure has been reported.
    case finished
  }

  private let security: any ConnectionSecurity
  private let timeLimit: TimeAmount
  private let makeHandler: (ConnectionIdentity) -> RPCChannelHandler
  private var state: State
  private var context: ChannelHandlerContext?
  private var remote: SocketAddress?
  private var received = ByteBuffer()
  private var timer: Scheduled<Void>?
  /// The result of checking the remote certificate; nil if none has been checked.
  private var verdict: Result<MemberIdentity?, HandshakeFailure>?
  /// Reading pauses during the check, because TLS would buffer all that arrives meanwhile.
  private var isVerifying = false
  private var outcome: EventLoopPromise<Void>?

  /// - Parameter use: nil for an accepted connection. Otherwise call `start` once connected.
  init(
    security: any ConnectionSecurity, use: TLSUse? = nil,
    timeLimit: TimeAmount = TLSNegotiator.timeLimit,
    makeHandler: @escaping (ConnectionIdentity) -> RPCChannelHandler
  ) {
    self.security = security
    self.timeLimit = timeLimit
    self.makeHandler = makeHandler
    state = use.map(State.connecting) ?? .accepting
  }

  func handlerAdded(context: ChannelHandlerContext) {
    self.context = context
    remote = context.remoteAddress
  }

  func handlerRemoved(context: ChannelHandlerContext) {
    fail(HandshakeFailure(.protocolError, "the remote end closed the connection"), isClosure: true)
    self.context = nil
    timer?.cancel()
  }

  /// Starts the negotiation of an outgoing connection.
  /// - Parameter outcome: succeeds when the RPC handler is in place, or fails with
  ///   ``HandshakeFailure``.
  func start(_ outcome: EventLoopPromise<Void>) {
    guard let context, case .connecting(let use) = state else {
      return outcome.fail(RPCCallError.closed)
    }
    self.outcome = outcome
    remote = context.remoteAddress
    startTimer(context)
    guard use == .callServer else { return startTLS(use, context) }
    state = .probing
    context.writeAndFlush(wrapOutboundOut(TLSProbe.call(xid: Self.probeXid)), promise: nil)
  }

  func channelRead(context: ChannelHandlerContext, data: NIOAny) {
    switch state {
    case .accepting:
      received.writeImmutableBuffer(unwrapInboundIn(data))
      startTimer(context)
      chooseTransport(context)
    case .probing:
      received.writeImmutableBuffer(unwrapInboundIn(data))
      let expected = TLSProbe.reply(xid: Self.probeXid)
      guard expected.readableBytesView.starts(with: received.readableBytesView) else {
        return fail(HandshakeFailure(.unavailable, "the server does not offer RPC-with-TLS"))
      }
      guard received == expected else { return }
      received = ByteBuffer()
      startTLS(.callServer, context)
    case .connecting: context.close(promise: nil)
    case .handshaking, .unconfirmed, .finished: decrypt(unwrapInboundIn(data), context)
    }
  }

  /// Passes ciphertext to NIOSSL in pieces. It would otherwise collect megabytes of plaintext in
  /// one buffer, which it keeps and copies whole whenever a record still refers to it.
  private func decrypt(_ bytes: ByteBuffer, _ context: ChannelHandlerContext) {
    var rest = bytes
    while let piece = rest.readSlice(length: Self.decryptionStepBytes) {
      context.fireChannelRead(wrapInboundOut(piece))
      context.fireChannelReadComplete()
      guard context.channel.isActive else { return }
    }
    if rest.readableBytes > 0 { context.fireChannelRead(wrapInboundOut(rest)) }
  }

  func read(context: ChannelHandlerContext) {
    if !isVerifying { context.read() }
  }

  /// Copies short writes into smaller buffers. NIOSSL sizes every buffer for its largest flush so
  /// far, so a client that does not read could otherwise tie up a megabyte with each short reply.
  func write(context: ChannelHandlerContext, data: NIOAny, promise: EventLoopPromise<Void>?) {
    let bytes = unwrapOutboundIn(data)
    guard bytes.readableBytes < bytes.storageCapacity / 4 else {
      return context.write(data, promise: promise)
    }
    context.write(wrapOutboundOut(ByteBuffer(buffer: bytes)), promise: promise)
  }

  // MARK: Negotiation

  private func startTimer(_ context: ChannelHandlerContext) {
    guard timer == nil else { return }
    timer = context.eventLoop.assumeIsolated().scheduleTask(in: timeLimit) {
      // An incomplete first record is subject to the RPC handler's own timeout.
      if case .accepting = self.state { return self.usePlainTCP(context) }
      self.fail(HandshakeFailure(.stalled, "the handshake did not finish in time"))
    }
  }

  private func chooseTransport(_ context: ChannelHandlerContext) {
    guard let mark = received.getInteger(at: 0, as: UInt32.self) else { return }
    if mark >> 16 == TLSRecord.handshakePrefix { return startTLS(.acceptMember, context) }
    let messageBytes = TLSProbe.callBytes - 4
    guard mark == recordMark(recordBytes: messageBytes) else { return usePlainTCP(context) }
    guard let message = received.getSlice(at: 4, length: messageBytes) else { return }
    guard let xid = TLSProbe.xid(ofCall: message), security.context(for: .acceptClient) != nil
    else { return usePlainTCP(context) }
    received.moveReaderIndex(forwardBy: TLSProbe.callBytes)
    context.writeAndFlush(wrapOutboundOut(TLSProbe.reply(xid: xid)), promise: nil)
    startTLS(.acceptClient, context)
  }

  private func usePlainTCP(_ context: ChannelHandlerContext) {
    state = .finished
    addRPCHandler(ConnectionIdentity(of: context.channel, transport: .plain), context)
    passReceivedBytes(context)
    context.pipeline.syncOperations.removeHandler(context: context, promise: nil)
  }

  private func startTLS(_ use: TLSUse, _ context: ChannelHandlerContext) {
    state = .handshaking(use)
    guard let configuration = security.context(for: use) else {
      return fail(HandshakeFailure(.unavailable, "this node has no certificate yet"))
    }
    let check: NIOSSLCustomVerificationCallback = { [weak self] chain, promise in
      guard let self else { return promise.succeed(.failed) }
      verify(chain, for: use, promise)
    }
    do {
      let tls: NIOSSLHandler =
        switch use {
        case .acceptClient, .acceptMember:
          NIOSSLServerHandler(context: configuration, customVerificationCallback: check)
        case .callMember, .callServer:
          try NIOSSLClientHandler(
            context: configuration, serverHostname: nil, customVerificationCallback: check)
        }
      try context.pipeline.syncOperations.addHandler(PlaintextSide(self))
      try context.pipeline.syncOperations.addHandler(tls, position: .after(self))
      passReceivedBytes(context)
    } catch {
      failed(with: error)
    }
  }

  private func passReceivedBytes(_ context: ChannelHandlerContext) {
    let bytes = received
    received = ByteBuffer()
    if bytes.readableBytes > 0 { context.fireChannelRead(wrapInboundOut(bytes)) }
  }

  private func verify(
    _ chain: [NIOSSLCertificate], for use: TLSUse,
    _ promise: EventLoopPromise<NIOSSLVerificationResult>
  ) {
    isVerifying = true
    promise.futureResult.eventLoop
      .makeFutureWithTask { [security] in try await security.verify(chain, for: use) }
      .assumeIsolated().whenComplete { result in
        self.verdict = result.mapError {
          $0 as? HandshakeFailure ?? HandshakeFailure(.foreign, "\($0)")
        }
        self.isVerifying = false
        self.context?.read()
        guard case .success = result else { return promise.succeed(.failed) }
        promise.succeed(.certificateVerified)
      }
  }

  private func handshakeCompleted() {
    guard let context, case .handshaking(let use) = state else { return }
    // A resumed session presents no certificate, so it is anonymous.
    var identity = ConnectionIdentity(of: context.channel, transport: .tls)
    if case .success(let member) = verdict {
      if use != .callServer { identity.transport = .mtls }
      if use != .acceptClient { identity.member = member }
    }
    state = .unconfirmed(use)
    addRPCHandler(identity, context)
    outcome.take()?.succeed()
  }

  private func addRPCHandler(_ identity: ConnectionIdentity, _ context: ChannelHandlerContext) {
    timer?.cancel()
    // This fails only if the channel is already closed.
    try? context.pipeline.syncOperations.addHandler(makeHandler(identity))
  }

  // MARK: Failure

  private func failed(with error: any Error) {
    if case .failure(let refusal) = verdict { return fail(refusal) }
    // BoringSSL's description surrounds the reason with error numbers and source paths.
    let text = "\(error)"
    let reason = text.split(separator: "OPENSSL_internal:").dropFirst().first?
      .prefix { $0.isUppercase || $0.isNumber || $0 == "_" }
    let isClosure = error is IOError || error as? NIOSSLError == .uncleanShutdown
    fail(HandshakeFailure(.protocolError, reason.map(String.init) ?? text), isClosure: isClosure)
  }

  /// Reports the failure if the negotiation is still in progress, and closes the connection.
  /// - Parameter isClosure: whether the connection merely ended, which is normal after a handshake.
  private func fail(_ failure: HandshakeFailure, isClosure: Bool = false) {
    let use: TLSUse
    switch state {
    case .handshaking(let current): use = current
    case .unconfirmed(let current) where !isClosure: use = current
    case .probing: use = .callServer
    case .accepting, .connecting, .unconfirmed, .finished: return
    }
    state = .finished
    security.handshakeFailed(failure, for: use, remote: remote)
    outcome.take()?.fail(failure)
    context?.close(promise: nil)
  }

  /// Passes the events that appear above the TLS handler to the negotiator below it.
  private final class PlaintextSide: ChannelDuplexHandler {
    typealias InboundIn = ByteBuffer
    typealias OutboundIn = ByteBuffer

    private let negotiator: TLSNegotiator

    init(_ negotiator: TLSNegotiator) { self.negotiator = negotiator }

    func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
      if case .handshakeCompleted = event as? TLSUserEvent { negotiator.handshakeCompleted() }
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
      negotiator.state = .finished
      context.fireChannelRead(data)
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
      negotiator.failed(with: error)
    }

    /// Closes the socket without exchanging close_notify alerts. Fencing and revocation cannot wait
    /// for the remote end, and record marking already reveals a truncated message.
    func close(context: ChannelHandlerContext, mode: CloseMode, promise: EventLoopPromise<Void>?) {
      (negotiator.context ?? context).close(mode: mode, promise: promise)
    }
  }
}
