import NFSServer
import NFSv4
import Testing

@Suite struct DELEGRETURNTests {
  private let server = TestServer()

  @Test("DELEGRETURN rejects an open stateid and other clients' or files' delegations")
  func badStateids() throws {
    let client = try TestClient(server)
    let other = try TestClient(server, "other")
    let (file, another) = (server.tree.add("file"), server.tree.add("another"))
    let open = try client.open(file)
    let delegation = try #require(open.delegationStateid)
    for (who, stateid, object) in [
      (other, delegation, file), (client, delegation, another), (client, open.stateid, file),
    ] {
      let arguments = DELEGRETURN4args(delegStateid: stateid)
      #expect(
        status { try who.run(DELEGRETURN.self, arguments, on: object) } == .NFS4ERR_BAD_STATEID)
    }
    #expect(server.operations.withState { $0.delegations.count } == 1)
  }

  @Test("a delegation can be returned only once")
  func once() throws {
    let client = try TestClient(server)
    let file = server.tree.add("file")
    let arguments = DELEGRETURN4args(
      delegStateid: try #require(try client.open(file).delegationStateid))
    try client.run(DELEGRETURN.self, arguments, on: file)
    #expect(
      status { try client.run(DELEGRETURN.self, arguments, on: file) } == .NFS4ERR_BAD_STATEID)
  }

  @Test("returning a peer's or a reader's delegation ends the grants that depend on it")
  func grants() throws {
    let peer = try server.addPeer()
    let client = try TestClient(server)
    let file = server.tree.add("file")
    let open = try client.open(file)
    let layout = try client.layout(file, open.stateid)
    let routed = try layout.routed()
    let local = try #require(open.delegationStateid)
    let one = try peer.proxyOpen(routed, open.stateid, for: client)
    let other = try peer.proxyOpen(routed, local, for: client)
    _ = server.directives()
    try client.giveBack(file, local)
    guard case .revokeGrants(let revoked) = server.directives().first else {
      Issue.record("no revocation")
      return
    }
    #expect(revoked.stateids == [other.proxyStateid])
    try peer.giveBack(file, one.delegation)
    guard case .revokeGrants(let rest) = server.directives().first else {
      Issue.record("no revocation")
      return
    }
    #expect(rest.stateids == [one.proxyStateid])
  }
}
