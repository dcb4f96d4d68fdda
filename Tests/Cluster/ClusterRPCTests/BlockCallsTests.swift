import ClusterWire
import NIOCore
import NodeIdentity
import ONCRPC
import RPC
import Support
import TestPKI
import Testing

@testable import ClusterRPC
@testable import TestMember

@Suite(.timeLimit(.minutes(1))) struct BlockCallsTests {
  /// Replies to every call with the caller's member ID.
  private struct Echo: MemberCallHandler {
    func received(_ call: MemberCall) { call.reply([ByteBuffer(integer: call.member.rawValue)]) }
    func closed(_ connection: RPCConnection) {}
  }

  /// Runs `body` with a server that accepts member calls.
  private func withCallee(_ body: (_ port: Int) async throws -> Void) async throws {
    let calls = BlockCalls(handler: Echo())
    let (listener, port) = try await MemberService(calls: calls).listen()
    try await body(port)
    await listener.close()
  }

  private func expect(
    _ status: RPCReplyStatus, _ call: () async throws -> ByteBuffer,
    sourceLocation: SourceLocation = #_sourceLocation
  ) async {
    await #expect(throws: RPCCallError.refused(status), sourceLocation: sourceLocation) {
      try await call()
    }
  }

  @Test("a wrong version fails with PROG_MISMATCH, an unknown procedure with PROC_UNAVAIL")
  func unknown() async throws {
    try await withCallee { port in
      let connection = try await TestMember.connect(port)
      await expect(.progMismatch(low: 9, high: 9)) {
        try await connection.callBlocks(0, version: 2)
      }
      await expect(.procUnavail) { try await connection.callBlocks(99) }
      #expect(try await connection.callBlocks(0).readableBytes == 0)
      connection.close()
    }
  }

  @Test("every procedure from LOCATE to PROBE fails with AUTH_TOOWEAK unless a member calls it")
  func unproven() async throws {
    try await withCallee { port in
      let callers: [(NodeCredentials?, TLSUse)] = [
        (nil, .callMember), (TestPKI.shared.anonymous(), .callMember),
        (TestPKI.shared.client(), .callServer),
      ]
      for (credentials, use) in callers {
        let connection = try await TestMember.connect(port, as: credentials, use: use)
        for procedure: UInt32 in 3...15 where procedure != 9 && procedure != 10 {
          await expect(.authError(.AUTH_TOOWEAK)) { try await connection.callBlocks(procedure) }
        }
        connection.close()
      }
    }
  }

  @Test("a handler learns the caller from its certificate")
  func caller() async throws {
    try await withCallee { port in
      let member = try await TestMember(port: port)
      #expect(try await member.call(.STATUS) == ByteBuffer(integer: UInt64(77)))
      member.connection.close()
    }
  }
}
