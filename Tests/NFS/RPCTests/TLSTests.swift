import Glibc
import NIOCore
import NIOEmbedded
import NodeIdentity
import ONCRPC
import Support
import TestPKI
import TestSupport
import Testing

@testable import RPC

/// TLS negotiation.
@Suite(.timeLimit(.minutes(2))) struct TLSTests {
  private let pki = TestPKI.shared

  private func identity(
    of security: NodeCredentials?, _ use: TLSUse
  ) async throws -> ConnectionIdentity {
    let server = try await Listening(ScriptedService(), security: pki.credentials(role: .mds))
    let connection = try await server.connect(security: security, use: use)
    defer { connection.close() }
    #expect(try await connection.echo(7) == ByteBuffer(integer: UInt32(7)))
    await server.listener.close()
    return try #require(await server.service.opened.first { _ in true }).identity
  }

  @Test("one port serves plain clients, TLS clients and members, and tells them apart")
  func identities() async throws {
    let callers: [(NodeCredentials?, TLSUse, TransportSecurity, String?)] = [
      (nil, .callServer, .plain, nil), (pki.anonymous(), .callServer, .tls, nil),
      (pki.client(), .callServer, .mtls, nil), (pki.anonymous(), .callMember, .tls, nil),
      (pki.credentials(name: "a"), .callMember, .mtls, "a"),
    ]
    for (credentials, use, transport, name) in callers {
      let identity = try await identity(of: credentials, use)
      #expect(identity.transport == transport && identity.member?.name == name)
    }
  }

  @Test("a caller that asks for TLS does not fall back to clear text")
  func noDowngrade() async throws {
    let server = try await Listening(ScriptedService())
    for use in [TLSUse.callServer, .callMember] {
      await #expect(throws: HandshakeFailure.self) {
        try await server.connect(security: pki.anonymous(), use: use)
      }
    }
    await server.listener.close()
  }

  private func acceptedChannel(_ security: NodeCredentials) throws -> EmbeddedChannel {
    let channel = EmbeddedChannel(
      handler: TLSNegotiator(security: security) {
        RPCChannelHandler(
          service: ScriptedService(), limits: RPCConnectionLimits(), identity: $0, logger: quiet,
          firstXid: 0)
      })
    try channel.connect(to: SocketAddress(ipAddress: "10.0.0.1", port: 1)).wait()
    return channel
  }

  @Test("a probe that arrives byte by byte gets the STARTTLS verifier")
  func probe() throws {
    let channel = try acceptedChannel(pki.credentials())
    for byte in record(9, 0, 2, 100_003, 4, 0, 7, 0, 0, 0).readableBytesView {
      try channel.writeInbound(ByteBuffer(integer: byte))
    }
    #expect(try channel.readOutbound() == record(9, 1, 0, 0, 8, 0x5354_4152, 0x5454_4c53, 0))
    _ = try channel.finish()
  }

  @Test("a stalled handshake is closed and counted once")
  func stalled() throws {
    let security = pki.credentials()
    let channel = try acceptedChannel(security)
    try channel.writeInbound(TLSProbe.call(xid: 9))
    channel.embeddedEventLoop.advanceTime(by: TLSNegotiator.timeLimit)
    #expect(!channel.isActive)
    #expect(security.failureCounts.filter { $0.value > 0 } == [.stalled: 1])
  }

  @Test("a clear-text call that follows the probe closes the connection")
  func callAfterProbe() throws {
    let channel = try acceptedChannel(pki.credentials())
    var bytes = TLSProbe.call(xid: 9)
    bytes.writeImmutableBuffer(record(10, 0, 2, 7, 1, 1, 0, 0, 0, 0))
    try channel.writeInbound(bytes)
    channel.embeddedEventLoop.run()
    #expect(!channel.isActive)
  }
}
