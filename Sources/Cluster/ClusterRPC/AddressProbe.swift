import ClusterWire
import Glibc
import Logging
import NIOCore
import NIOPosix
import RPC
import Support

/// Finds out which member listens at a TCP address.
///
/// Every probe opens a new connection, because a stateful firewall lets established connections
/// continue after it has started to block new ones.
public enum AddressProbe {
  /// The result of one probe.
  public enum Outcome: Hashable, Sendable {
    /// A p2pnfs daemon replied. The caller checks whether it is the expected one.
    case replied(IDENTIFY1res)
    /// No p2pnfs daemon replied, for the given reason.
    case failed(String)
    /// This host lacked the resources to try, so nothing is known about the address.
    case inconclusive
  }

  /// The timeout for connecting, and again for each reply. It allows for two lost SYN packets,
  /// which Linux retransmits after 1 and 3 seconds.
  static let timeoutSeconds: Int64 = 4

  /// Connects with mutual TLS, calls IDENTIFY and disconnects. The member ID in the result is that
  /// of the remote certificate.
  public static func identify(
    host: String, port: Int, security: any ConnectionSecurity, group: any EventLoopGroup,
    logger: Logger
  ) async -> Outcome {
    do {
      let connection = try await RPCConnector.connect(
        host: host, port: port, group: group, service: NoCalls(),
        limits: RPCConnectionLimits(recordBytes: 4096), timeout: .seconds(timeoutSeconds),
        security: security, logger: logger)
      defer { connection.close() }
      let reply = try await identify(on: connection, timeout: .seconds(timeoutSeconds))
      let member = connection.identity.member?.id ?? reply.member
      return .replied(IDENTIFY1res(member: member, boot: reply.boot))
    } catch {
      return outcome(of: error)
    }
  }

  /// Opens a TCP connection to a numeric address and resets it, which costs both ends little. It
  /// allows for one lost SYN packet.
  /// - Returns: nil if the connection was accepted.
  public static func connect(host: String, port: Int, group: any EventLoopGroup) async -> Outcome? {
    do {
      let channel = try await ClientBootstrap(group: group).connectTimeout(.seconds(2))
        .connect(to: SocketAddress(ipAddress: host, port: port)).get()
      _ = (channel as? any SocketOptionProvider)?.setSoLinger(linger(l_onoff: 1, l_linger: 0))
      channel.close(promise: nil)
      return nil
    } catch {
      return outcome(of: error)
    }
  }

  private static func outcome(of error: any Error) -> Outcome {
    switch error {
    case let failure as HandshakeFailure where failure.cause == .stalled:
      .failed("the TLS handshake stalled; the daemon hangs, or the path's MTU is too small")
    case let failure as HandshakeFailure: .failed("the TLS handshake failed: \(failure)")
    case let fault as ConnectionFault: .failed(fault.text)
    case let error as IOError where [EMFILE, ENFILE, ENOBUFS, ENOMEM].contains(error.errnoCode):
      .inconclusive
    case let error as IOError: .failed(String(cString: strerror(error.errnoCode)).lowercased())
    case ChannelError.connectTimeout: .failed("the connection attempt timed out")
    case RPCCallError.timedOut: .failed("the connection was accepted, but no reply came")
    case RPCCallError.closed: .failed("the connection was closed without a reply")
    default: .failed("a different service listens there")
    }
  }

  /// Calls IDENTIFY twice, the second time with padding. A path that drops only full-size packets
  /// passes every small test and then stalls the first READ.
  /// - Throws: ``ConnectionFault/largePacketsDropped`` if only the second call times out.
  static func identify(
    on connection: RPCConnection, timeout: TimeAmount
  ) async throws -> IDENTIFY1res {
    func call(paddingBytes: Int) async throws -> ByteBuffer {
      try await connection.call(
        program: BlockProtocol.program, version: BlockProtocol.baseVersion,
        procedure: BlockProtocol.Procedure.IDENTIFY.rawValue,
        arguments: ByteBuffer(repeating: 0, count: paddingBytes), timeout: timeout
      ).get()
    }
    let identity = try IDENTIFY1res(xdr: try await call(paddingBytes: 0))
    do {
      _ = try await call(paddingBytes: IDENTIFY1res.paddingBytes)
    } catch RPCCallError.timedOut {
      throw ConnectionFault.largePacketsDropped
    }
    return identity
  }
}
