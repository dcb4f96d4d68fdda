import Glibc
import NFSv4
import NIOCore
import NIOPosix
import NIOSSL
import ONCRPC

extension RawConnection {
  /// Connects with TLS and accepts any certificate. A failed handshake closes the connection.
  /// - Parameter startTLS: whether to send the AUTH_TLS probe first, as an NFS client does.
  /// - Throws: ``Failure`` if the server cannot be reached or refuses the probe.
  public convenience init(
    to address: String, port: UInt16 = 2049, tls: NIOSSLContext, startTLS: Bool = false,
    fromReservedPort: Bool = true
  ) throws {
    let plain = try RawConnection(to: address, port: port, fromReservedPort: fromReservedPort)
    if startTLS {
      let authTLS = OpaqueAuth(flavor: 7, body: ByteBuffer())
      _ = try plain.results(
        of: RPCCall(
          xid: 1, prog: NFS4.program, vers: NFS4.version, proc: NFS4.PROC_NULL, cred: authTLS,
          arguments: ByteBuffer()))
    }
    let socket = withExtendedLifetime(plain) { fcntl(plain.descriptor, F_DUPFD_CLOEXEC, 0) }
    let descriptor = try TLSTunnel.open(over: socket, tls, isServer: false)
    self.init(descriptor: descriptor, address: address)
    setTimeout(.seconds(20))
  }

  /// Returns the TLS configuration of a caller that has no certificate.
  /// - Throws: `NIOSSLError` if the TLS library rejects it.
  public static func anonymousTLS() throws -> NIOSSLContext {
    var configuration = TLSConfiguration.makeClientConfiguration()
    configuration.certificateVerification = .noHostnameVerification
    configuration.trustRoots = .certificates([])
    configuration.applicationProtocols = ["sunrpc"]
    return try NIOSSLContext(configuration: configuration)
  }
}

/// Runs TLS between a TCP socket and a local socket pair, so that blocking code can use it.
public enum TLSTunnel {
  /// The type of a stream socket that child processes do not inherit.
  public static let streamType = Int32(SOCK_STREAM.rawValue | SOCK_CLOEXEC.rawValue)
  /// The thread inherits its first caller's network namespace, so it must not create sockets.
  private static let group = MultiThreadedEventLoopGroup(numberOfThreads: 1)

  /// Takes ownership of a connected socket.
  /// - Returns: a blocking socket that carries the clear text.
  /// - Throws: if the socket pair or the TLS handler cannot be created.
  public static func open(over socket: Int32, _ tls: NIOSSLContext, isServer: Bool) throws -> Int32
  {
    var ends: [Int32] = [-1, -1]
    guard socketpair(AF_UNIX, streamType, 0, &ends) == 0 else {
      throw RawConnection.Failure("socketpair failed with errno \(errno)")
    }
    let local = try ClientBootstrap(group: group).withConnectedSocket(ends[1]).wait()
    _ = try ClientBootstrap(group: group).channelInitializer { remote in
      remote.eventLoop.makeCompletedFuture {
        let accept: NIOSSLCustomVerificationCallback = { $1.succeed(.certificateVerified) }
        let handler: NIOSSLHandler
        if isServer {
          handler = NIOSSLServerHandler(context: tls, customVerificationCallback: accept)
        } else {
          handler = try NIOSSLClientHandler(
            context: tls, serverHostname: nil, customVerificationCallback: accept)
        }
        try remote.pipeline.syncOperations.addHandlers(handler, Forwarder(to: local))
        try local.pipeline.syncOperations.addHandler(Forwarder(to: remote))
      }
    }.withConnectedSocket(socket).wait()
    return ends[0]
  }

  private final class Forwarder: ChannelInboundHandler {
    typealias InboundIn = ByteBuffer

    private let target: any Channel

    init(to target: any Channel) { self.target = target }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
      target.writeAndFlush(unwrapInboundIn(data), promise: nil)
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
      context.close(promise: nil)
    }

    func channelInactive(context: ChannelHandlerContext) {
      // The empty write completes when everything before it has been sent.
      target.writeAndFlush(ByteBuffer()).whenComplete { [target] _ in target.close(promise: nil) }
    }
  }
}
