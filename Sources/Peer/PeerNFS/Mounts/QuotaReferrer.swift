import NIOCore
import NIOPosix
import ONCRPC
import XDR

/// Sends quota(1) and other clients of rpc.rquotad from the mount address to the MDS's host.
///
///     quota ── GETADDR ─▶ mount address, port 111 ── quota.rules ─▶ peer ── GETPORT ─▶ rpcbind
///           ◀─ the server's address and port ──────────────────────┘
///           ── GETQUOTA ─────────────────────────────────────────────────────────▶ rpc.rquotad
///
/// The reply of rpcbind names a host as well as a port (RFC 1833 §2.2.1). The program therefore
/// calls the server itself, and the peer lends it no authority. Confined to one event loop.
final class QuotaReferrer: ChannelInboundHandler {
  typealias InboundIn = AddressedEnvelope<ByteBuffer>

  /// The UDP port to which Configs/mounts/quota.rules diverts the calls.
  static let port = 2050
  private static let rpcbind: UInt32 = 100_000
  /// GETPORT in version 2, and GETADDR in versions 3 and 4.
  private static let lookup: UInt32 = 3
  /// The maximum number of lookups in progress. Further calls are dropped, and their senders retry.
  private static let lookupLimit = 16

  private let server: @Sendable () -> String?
  private var lookupCount = 0

  private init(server: @escaping @Sendable () -> String?) { self.server = server }

  /// - Parameter server: returns the current address of the MDS.
  static func listen(
    on host: String, loop: any EventLoop, server: @escaping @Sendable () -> String?
  ) async throws -> any Channel {
    try await DatagramBootstrap(group: loop).channelInitializer { channel in
      loop.makeCompletedFuture {
        try channel.pipeline.syncOperations.addHandler(QuotaReferrer(server: server))
      }
    }.bind(to: SocketAddress(ipAddress: host, port: port)).get()
  }

  func channelRead(context: ChannelHandlerContext, data: NIOAny) {
    let datagram = unwrapInboundIn(data)
    guard case .call(let call)? = try? RPCMessage(record: datagram.data) else { return }
    let channel = context.channel
    func reply(_ status: RPCReplyStatus, address: String? = nil) {
      var encoder = XDREncoder()
      status.encode(xid: call.xid, to: &encoder)
      if let address { encoder.opaque(address.utf8) }
      channel.writeAndFlush(
        AddressedEnvelope(remoteAddress: datagram.remoteAddress, data: encoder.finishContiguous()),
        promise: nil)
    }
    guard call.prog == Self.rpcbind else { return reply(.progUnavail) }
    guard (3...4).contains(call.vers) else { return reply(.progMismatch(low: 3, high: 4)) }
    guard call.proc == Self.lookup else { return reply(call.proc == 0 ? .success : .procUnavail) }
    var decoder = XDRDecoder(call.arguments)
    guard let (program, version) = try? decoder.uint32s() else { return reply(.garbageArgs) }
    // An empty address would make quota(1) report no limits, so a failure must be an error.
    guard let host = server(), let target = try? SocketAddress(ipAddress: host, port: 111),
      case .v4 = target
    else { return reply(.systemErr) }
    guard lookupCount < Self.lookupLimit else { return }
    lookupCount += 1
    Self.port(of: program, version, at: target, on: context.eventLoop).assumeIsolated().whenComplete
    { result in
      self.lookupCount -= 1
      guard let port = try? result.get() else { return reply(.systemErr) }
      reply(.success, address: port == 0 ? "" : "\(host).\(port >> 8).\(port & 255)")
    }
  }

  /// Asks a host's rpcbind for a program's UDP port, which is 0 if it is not registered.
  private static func port(
    of program: UInt32, _ version: UInt32, at server: SocketAddress, on loop: any EventLoop
  ) -> EventLoopFuture<UInt32> {
    DatagramBootstrap(group: loop).connect(to: server).flatMap { channel in
      var mapping = ByteBuffer()
      mapping.writeMultipleIntegers(program, version, UInt32(NIOIPProtocol.udp.rawValue), UInt32(0))
      let call = RPCCall(
        xid: .random(in: 0 ... .max), prog: rpcbind, vers: 2, proc: lookup, cred: .none,
        arguments: mapping)
      var encoder = XDREncoder()
      call.encode(to: &encoder)
      let message = encoder.finishContiguous()
      let reader = PortReader(xid: call.xid, port: loop.makePromise())
      channel.pipeline.addHandler(reader).cascadeFailure(to: reader.port)
      let sending = loop.scheduleRepeatedTask(initialDelay: .zero, delay: .seconds(1)) { _ in
        channel.writeAndFlush(message, promise: nil)
      }
      let timeout = loop.scheduleTask(in: .seconds(4)) { reader.port.fail(ChannelError.eof) }
      timeout.futureResult.cascadeFailure(to: reader.port)
      return reader.port.futureResult.always { _ in
        sending.cancel()
        timeout.cancel()
        channel.close(promise: nil)
      }
    }
  }
}

/// Waits for the reply to one GETPORT.
private final class PortReader: ChannelInboundHandler, Sendable {
  typealias InboundIn = AddressedEnvelope<ByteBuffer>
  let xid: UInt32
  let port: EventLoopPromise<UInt32>

  init(xid: UInt32, port: EventLoopPromise<UInt32>) {
    self.xid = xid
    self.port = port
  }

  func channelRead(context: ChannelHandlerContext, data: NIOAny) {
    guard case .reply(let reply)? = try? RPCMessage(record: unwrapInboundIn(data).data),
      reply.xid == xid
    else { return }
    // An MDS refuses the call if its host has no rpcbind.
    guard reply.status == .success, let number: UInt32 = reply.results.peekInteger()
    else { return port.fail(ChannelError.operationUnsupported) }
    port.succeed(number)
  }

  func errorCaught(context: ChannelHandlerContext, error: any Error) { port.fail(error) }
}
