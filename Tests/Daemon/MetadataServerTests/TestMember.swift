import ClusterWire
import Logging
import NIOCore
import NIOPosix
import NodeIdentity
import RPC
import Support
import TestPKI
import TestSupport

@testable import ClusterRPC

/// A cluster member that sends the calls that a test specifies.
struct TestMember {
  let connection: RPCConnection

  init(port: Int) async throws {
    connection = try await RPCConnector.connect(
      host: "127.0.0.1", port: port, group: .singletonMultiThreadedEventLoopGroup,
      service: NoCalls(), limits: RPCConnectionLimits(), timeout: .seconds(60),
      security: TestPKI.shared.credentials(id: 77),
      logger: quiet)
  }

  /// Calls a procedure and returns its results.
  /// - Throws: `RPCCallError`.
  func call(_ procedure: BlockProtocol.Procedure, _ body: ByteBuffer) async throws -> ByteBuffer {
    try await connection.call(
      program: BlockProtocol.program, version: BlockProtocol.version,
      procedure: procedure.rawValue, arguments: body, timeout: .seconds(30)
    ).get()
  }
}
