import Logging
import NIOCore
import ONCRPC
import RPC
import Support

/// The member that a caller expects at an address. Addresses come from gossip and from
/// configuration files, so only the certificate shows who listens there.
public enum Callee: Hashable, Sendable {
  case mds
  case member(MemberID)
  case anyMember

  func matches(_ identity: MemberIdentity) -> Bool {
    switch self {
    case .mds: identity.role == .mds
    case .member(let id): identity.id == id
    case .anyMember: true
    }
  }
}

extension RPCConnector {
  /// Opens a TLS connection to a member. `service` receives calls only from the expected member.
  /// - Throws: ``ConnectionFault/wrongMember``, `HandshakeFailure`, or the error of connecting.
  public static func connect(
    to callee: Callee, host: String, port: Int, security: any ConnectionSecurity,
    group: any EventLoopGroup, service: any RPCService = NoCalls(),
    limits: RPCConnectionLimits = RPCConnectionLimits(), timeout: TimeAmount, logger: Logger
  ) async throws -> RPCConnection {
    let guarded = CalleeFilter(callee: callee, service: service)
    // The kernel accepts a connection at once, but a handshake must wait for a busy member.
    let connection = try await connect(
      host: host, port: port, group: group, service: guarded, limits: limits, timeout: timeout,
      handshakeTimeout: .seconds(10), security: security, logger: logger)
    guard guarded.admits(connection) else {
      connection.close()
      throw ConnectionFault.wrongMember
    }
    return connection
  }
}

/// Keeps the calls of an unexpected member from reaching a service. That member could send a
/// callback before the connecting task has resumed and closed the connection.
private struct CalleeFilter: RPCService {
  let callee: Callee
  let service: any RPCService

  func admits(_ connection: RPCConnection) -> Bool {
    connection.identity.member.map(callee.matches) ?? false
  }

  func opened(_ connection: RPCConnection) {
    if admits(connection) { service.opened(connection) }
  }

  func received(_ call: RPCCall, on connection: RPCConnection) {
    if admits(connection) { service.received(call, on: connection) }
  }

  func closed(_ connection: RPCConnection) {
    if admits(connection) { service.closed(connection) }
  }
}
