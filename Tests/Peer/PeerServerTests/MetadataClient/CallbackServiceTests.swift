import NFSv4
import Testing

@testable import PeerServer
@testable import ScriptedNFS

@Suite(.serialized, .timeLimit(.minutes(1))) struct CallbackServiceTests {
  private static let routed = ScriptedServer.routedHandle

  /// A CB_PROXY_REVOKE with incompatible arguments, as another version might send.
  private enum Foreign: NfsCbOperation {
    typealias Arguments = Void4
    typealias Resok = Void4
    static let opnum = NfsCbOpnum4.OP_CB_PROXY_REVOKE
  }

  @Test("revoking unknown grants returns NFS4_OK; malformed arguments return BADXDR")
  func strayRevocations() async throws {
    var script = ScriptedServer.Script()
    script.content = Array(repeating: 1, count: 1000)
    try await RunningPeer.with(script) { peer in
      let reader = try await StockReader(port: peer.port, group: peer.group)
      #expect(try await reader.read(Self.routed, offset: 0, count: 10).status == .NFS4_OK)
      let others = [
        CB_PROXY_REVOKE4args(
          clientid: ScriptedServer.readerID, all: false,
          stateids: [ScriptedServer.delegation]),
        CB_PROXY_REVOKE4args(
          clientid: ScriptedServer.readerID + 1, all: true, stateids: []),
      ]
      for arguments in others {
        let answer = try await peer.server.callback(CB_PROXY_REVOKE.self, arguments)
        #expect(answer == .NFS4_OK)
      }
      let answer = try await peer.server.callback(Foreign.self, Void4())
      #expect(answer == .NFS4ERR_BADXDR)
      // The existing grant is still valid.
      #expect(try await reader.read(Self.routed, offset: 0, count: 10).status == .NFS4_OK)
      #expect(peer.server.seen.withLock { $0.proxyOpens.count } == 1)
    }
  }
}
