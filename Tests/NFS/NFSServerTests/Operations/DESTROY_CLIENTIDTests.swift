import NFSv4
import Testing

@Suite struct DESTROY_CLIENTIDTests {
  @Test("an unknown client ID fails with NFS4ERR_STALE_CLIENTID")
  func unknown() throws {
    let client = try TestClient(TestServer())
    let arguments = DESTROY_CLIENTID4args(clientid: 42)
    #expect(
      status { try client.alone(DESTROY_CLIENTID.self, arguments) } == .NFS4ERR_STALE_CLIENTID)
  }

  @Test("a client with sessions or state fails with NFS4ERR_CLIENTID_BUSY")
  func busy() throws {
    let server = TestServer()
    let client = try TestClient(server, back: false)
    let arguments = DESTROY_CLIENTID4args(clientid: client.clientid)
    #expect(status { try client.alone(DESTROY_CLIENTID.self, arguments) } == .NFS4ERR_CLIENTID_BUSY)
    try client.open(server.tree.add("file"))
    _ = try client.alone(
      DESTROY_SESSION.self, DESTROY_SESSION4args(sessionid: client.session))
    #expect(status { try client.alone(DESTROY_CLIENTID.self, arguments) } == .NFS4ERR_CLIENTID_BUSY)
    #expect(server.droppedClients.isEmpty)
  }

  @Test("an unregistered data server can be destroyed along with its grants and delegations")
  func dataServer() throws {
    let server = TestServer()
    let peer = try TestClient(server, "peer", uid: 0)
    let registration = try peer.register(9)
    let client = try TestClient(server)
    let file = server.tree.add("file")
    let open = try client.open(file).stateid
    try peer.proxyOpen(try client.layout(file, open).routed(), open, for: client)
    let arguments = DESTROY_CLIENTID4args(clientid: peer.clientid)
    _ = try peer.run(UNREGISTER_DS.self, UNREGISTER_DS4args(stateid: registration.stateid))
    _ = try peer.alone(DESTROY_SESSION.self, DESTROY_SESSION4args(sessionid: peer.session))
    _ = try peer.alone(DESTROY_CLIENTID.self, arguments)
    #expect(server.droppedClients == [peer.clientid])
    #expect(server.operations.withState { $0.grants.count } == 0)
  }

  @Test("a client without sessions or state is destroyed")
  func gone() throws {
    let server = TestServer()
    let client = try TestClient(server)
    _ = try client.alone(
      DESTROY_SESSION.self, DESTROY_SESSION4args(sessionid: client.session))
    _ = try client.alone(
      DESTROY_CLIENTID.self, DESTROY_CLIENTID4args(clientid: client.clientid))
    #expect(server.droppedClients == [client.clientid])
    #expect(server.sessions.withTable { $0.clientCount } == 0)
  }
}
