import ClusterWire
import Glibc
import Logging
import NIOCore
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
    } catch let failure as HandshakeFailure where failure.cause == .stalled {
      return .failed("the TLS handshake stalled; the daemon hangs, or the path's MTU is too small")
    } catch let failure as HandshakeFailure {
      return .failed("the TLS handshake failed: \(failure)")
    } catch let fault as ConnectionFault {
      return .failed(fault.text)
    } catch let error as IOError {
      guard ![EMFILE, ENFILE, ENOBUFS, ENOMEM].contains(error.errnoCode) else {
        return .inconclusive
      }
      return .failed(String(cString: strerror(error.errnoCode)).lowercased())
    } catch ChannelError.connectTimeout {
      return .failed("the connection attempt timed out")
    } catch RPCCallError.timedOut {
      return .failed("the connection was accepted, but no reply came")
    } catch RPCCallError.closed {
      return .failed("the connection was closed without a reply")
    } catch {
      return .failed("a different service listens there")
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
        program: BlockProtocol.program, version: BlockProtocol.version,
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
