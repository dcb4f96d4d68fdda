import NFSServer
import NFSv4
import Testing

@Suite struct CallbackOutcomeTests {
  private let server = TestServer()

  @Test(
    "a data server whose revocation fails is cut off, and writes wait out its lease",
    arguments: [
      CallbackOutcome.replied(.NFS4ERR_BADXDR), .replied(.NFS4ERR_SERVERFAULT), .abandoned,
    ])
  func deafDataServer(outcome: CallbackOutcome) throws {
    let peer = try server.addPeer(uid: 0)
    let reader = try TestClient(server, "reader")
    let writer = try TestClient(server, "writer")
    let file = server.tree.add("file", mode: 0o666)
    let open = try reader.open(file)
    let routed = try reader.layout(file, open.stateid).routed()
    try peer.proxyOpen(routed, open.stateid, for: reader)
    _ = server.directives()
    #expect(status { try writer.write(file) } == .NFS4ERR_DELAY)
    for directive in server.directives() {
      switch directive {
      case .revokeGrants: server.operations.recalls.callbackCompleted(directive, outcome)
      case .recallDelegation(let delegation): try reader.giveBack(file, delegation.stateid)
      default:
        server.operations.recalls.callbackCompleted(directive, .replied(.NFS4ERR_NOMATCHING_LAYOUT))
      }
    }
    #expect(server.droppedClients == [peer.clientid])
    #expect(status { try writer.write(file) } == .NFS4ERR_DELAY)
    server.pass(.seconds(Int64(TestServer.leaseSeconds) + 1))
    server.tick()
    #expect(status { try writer.write(file) } == .NFS4_OK)
  }
}
