import NIOCore
import NIOEmbedded
import NIOPosix
import ONCRPC
import TestSupport
import Testing

@testable import RPC

/// Connection security and authentication.
@Suite struct SecurityTests {
  /// Sends one call with a credential flavor to a new listener.
  /// - Returns: the reason why the call failed, or nil if it succeeded.
  private func call(flavor: UInt32) async throws -> RPCCallError? {
    let group = MultiThreadedEventLoopGroup.singleton
    let listener = try await RPCListener.bind(
      host: "127.0.0.1", port: 0, group: group, service: ScriptedService(ScriptedService.echo),
      limits: RPCConnectionLimits(), connectionLimit: 10, logger: quiet)
    let connection = try await RPCConnector.connect(
      host: "127.0.0.1", port: try #require(listener.localAddress?.port), group: group,
      service: ScriptedService(), limits: RPCConnectionLimits(), timeout: .seconds(60),
      logger: quiet)
    defer { connection.close() }
    var failure: RPCCallError?
    do {
      _ = try await connection.call(
        program: 7, version: 1, procedure: 0,
        credential: OpaqueAuth(flavor: flavor, body: ByteBuffer()), arguments: ByteBuffer(),
        timeout: .seconds(60)
      ).get()
    } catch let error as RPCCallError {
      failure = error
    }
    await listener.close()
    return failure
  }

  @Test("only AUTH_NONE and AUTH_SYS reach the service, even for the NULL procedure")
  func flavors() async throws {
    for flavor: UInt32 in [AuthFlavor.short, AuthFlavor.rpcsecGss, 3, .max] {
      #expect(try await call(flavor: flavor) == .refused(.authError(.AUTH_REJECTEDCRED)))
    }
    for flavor in [AuthFlavor.none, AuthFlavor.sys] {
      #expect(try await call(flavor: flavor) == nil)
    }
  }

  @Test(
    "plain TCP treats only source ports below 1024 as privileged",
    arguments: [(1023, true), (1024, false)])
  func reservedPort(port: Int, isReserved: Bool) throws {
    let channel = EmbeddedChannel()
    try channel.connect(to: SocketAddress(ipAddress: "10.0.0.1", port: port)).wait()
    #expect(ConnectionIdentity(of: channel, transport: .plain).hasReservedPort == isReserved)
  }
}
