import NFSServer
import NFSv4
import ONCRPC
import Support
import Testing

@Suite struct PROXY_DELEGATETests {
  private let server = TestServer()
  private let peer, client: TestClient
  private let file: MemoryTree.Object
  private var count: Int { server.operations.withState { $0.delegations.count } }

  init() throws {
    peer = try TestClient(server, "peer")
    server.prove(peer.connection)
    client = try TestClient(server, relay: 7)
    file = server.tree.add("file")
  }

  @discardableResult
  private func send(for other: TestClient? = nil, _ edit: (inout PROXY_DELEGATE4args) -> Void)
    throws -> PROXY_DELEGATE4resok
  {
    var arguments = PROXY_DELEGATE4args(clientid: (other ?? client).clientid)
    edit(&arguments)
    return try peer.run(PROXY_DELEGATE.self, arguments)
  }

  @discardableResult
  private func obtain(for other: TestClient? = nil, change: Changeid4? = nil) throws -> Stateid4? {
    let current = try server.tree.version(of: file).change
    return try send(for: other) {
      $0.reader = AuthsysParms(uid: 1000, gid: 1000).credential
      $0.files = [.init(file.handle, change: change ?? current)]
    }.stateids[0]
  }

  private func recalled() -> [Stateid4] {
    server.directives().compactMap {
      if case .recallDelegation(let held) = $0, held.clientid == client.clientid {
        held.stateid
      } else {
        nil
      }
    }
  }

  @Test("the client can use and return the delegation as its own")
  func own() throws {
    let stateid = try #require(try obtain())
    try client.run(READ.self, READ4args(stateid: stateid, offset: 0, count: 1), on: file)
    try client.giveBack(file, stateid)
    #expect(count == 0)
  }

  @Test("it never names a delegation that the client may have already", arguments: [false, true])
  func once(isProxied: Bool) throws {
    try #require(try (isProxied ? obtain() : client.open(file).delegationStateid) != nil)
    #expect(try obtain() == nil)
  }

  @Test("it declines another version, an unreadable file and a client without a backchannel")
  func declined() throws {
    #expect(try obtain(change: 12345) == nil)
    #expect(try obtain(for: TestClient(server, "deaf", back: false, relay: 7)) == nil)
    server.tree.change(file) { $0.mode = 0o600 }
    #expect(try obtain() == nil && count == 0)
  }

  @Test("even the client's own change recalls it", arguments: [false, true])
  func conflict(isOwn: Bool) throws {
    server.tree.change(file) { $0.mode = 0o666 }
    let stateid = try #require(try obtain())
    let writer = try isOwn ? client : TestClient(server, "writer")
    #expect(status { try writer.open(file, access: OPEN4.SHARE_ACCESS_WRITE) } == .NFS4ERR_DELAY)
    #expect(recalled() == [stateid])
    try send { $0.returned = [stateid.other] }
    #expect(status { try writer.open(file, access: OPEN4.SHARE_ACCESS_WRITE) } == .NFS4_OK)
  }

  @Test("a peer that has lost track gets all recalled again, but none that an OPEN has granted")
  func recallAll() throws {
    let stateid = try #require(try obtain())
    let ordinary = try #require(try client.open(server.tree.add("other")).delegationStateid)
    try send { $0.recalled = [stateid.other, ordinary.other] }
    #expect(recalled() == [stateid])
    try send {
      $0.recallsAll = true
      $0.returned = [ordinary.other]
    }
    #expect(recalled() == [stateid] && count == 2)
  }

  @Test("a revoked delegation that the client never knew is freed after two further leases")
  func revoked() throws {
    let stateid = try #require(try obtain())
    try send { $0.recalled = [stateid.other] }
    var flags: [Seq4Status] = []
    for _ in 0..<5 {
      server.pass(.seconds(Int64(TestServer.leaseSeconds) * 3 / 4))
      _ = try client.flags()
      server.operations.advanceTime()
      flags.append(try client.flags())
    }
    #expect(flags == [[]] + Array(repeating: .RECALLABLE_STATE_REVOKED, count: 3) + [[]])
  }

  @Test("only a peer may send it, and only for the clients that it relays")
  func foreign() throws {
    let stateid = try #require(try obtain())
    for other in [try TestClient(server, "direct"), try TestClient(server, "far", relay: 8)] {
      #expect(status { try obtain(for: other) } == .NFS4ERR_STALE_CLIENTID)
      var arguments = PROXY_DELEGATE4args(clientid: client.clientid)
      arguments.returned = [stateid.other]
      #expect(status { try other.run(PROXY_DELEGATE.self, arguments) } == .NFS4ERR_PERM)
    }
    try send(for: TestClient(server, "neighbour", relay: 7)) { $0.returned = [stateid.other] }
    #expect(count == 1)
  }
}
