import ClusterWire
import Logging
import NIOCore
import NIOPosix
import NodeIdentity
import ONCRPC
import RPC
import Support
import TestPKI
import TestSupport
import Testing

@testable import ClusterRPC

/// A cluster member that sends the calls that a test specifies.
struct TestMember {
  let connection: RPCConnection

  init(port: Int) async throws {
    connection = try await Self.connect(port, as: TestPKI.shared.credentials(id: 77))
  }

  /// Opens a connection, without TLS unless there are credentials.
  static func connect(
    _ port: Int, as credentials: NodeCredentials? = nil, use: TLSUse = .callMember
  ) async throws -> RPCConnection {
    try await RPCConnector.connect(
      host: "127.0.0.1", port: port, group: .singletonMultiThreadedEventLoopGroup,
      service: NoCalls(), limits: RPCConnectionLimits(), timeout: .seconds(60),
      security: credentials, use: use, logger: quiet)
  }

  /// Calls a procedure and returns its results.
  /// - Throws: `RPCCallError`.
  func call(
    _ procedure: BlockProtocol.Procedure, _ body: ByteBuffer = ByteBuffer()
  ) async throws -> ByteBuffer {
    try await connection.callBlocks(procedure.rawValue, body)
  }
}

extension RPCConnection {
  /// Calls a procedure of the block program.
  func callBlocks(
    _ procedure: UInt32, _ arguments: ByteBuffer = ByteBuffer(),
    version: UInt32? = nil
  ) async throws -> ByteBuffer {
    let isBase = BlockProtocol.Procedure(rawValue: procedure)?.isBase == true
    let version =
      version ?? (isBase ? BlockProtocol.baseVersion : BlockProtocol.versions.upperBound)
    return try await call(
      program: BlockProtocol.program, version: version, procedure: procedure,
      arguments: arguments, timeout: .seconds(30)
    ).get()
  }
}

/// Passes member calls to `BlockCalls`, as the daemon's roles do.
struct MemberService: RPCService {
  let calls: BlockCalls

  func opened(_ connection: RPCConnection) { calls.opened(connection) }
  func received(_ call: RPCCall, on connection: RPCConnection) {
    calls.received(call, on: connection)
  }
  func closed(_ connection: RPCConnection) { calls.closed(connection) }

  /// Listens on a free port of the loopback interface, by default as member 1.
  func listen(
    as credentials: NodeCredentials? = nil
  ) async throws -> (listener: RPCListener, port: Int) {
    let listener = try await RPCListener.bind(
      host: "127.0.0.1", port: 0, group: .singletonMultiThreadedEventLoopGroup, service: self,
      limits: RPCConnectionLimits(), connectionLimit: 100,
      security: credentials ?? TestPKI.shared.credentials(id: 1), logger: quiet)
    return (listener, try #require(listener.localAddress?.port))
  }
}
