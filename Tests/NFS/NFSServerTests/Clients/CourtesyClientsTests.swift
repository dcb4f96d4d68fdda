import NFSServer
import NFSSessions
import NFSv4
import Support
import Testing

@Suite struct CourtesyClientsTests {
  private let server = TestServer(limits: SessionLimits(clients: 8))
  private let away: TestClient
  private let other: TestClient
  private let file: MemoryTree.Object

  init() throws {
    away = try TestClient(server, "away")
    other = try TestClient(server, "other")
    file = server.tree.add("file", mode: 0o666)
  }

  /// Lets time pass, in which only `other` renews its lease.
  private func pass(_ time: Duration = .seconds(91)) throws {
    server.pass(time)
    _ = try other.flags()
    server.operations.advanceTime()
  }

  private func lock(by client: TestClient, _ type: NfsLockType4 = .WRITE_LT) -> Nfsstat4 {
    status { try client.lock(file, under: client.open(file, access: 3).stateid, type) }
  }

  @Test("a client that returns still has its lock", arguments: [false, true])
  func returns(isRelayed: Bool) throws {
    let client = try TestClient(server, relay: isRelayed ? 7 : nil)
    #expect(lock(by: client) == .NFS4_OK)
    try pass()
    #expect(server.sessions.withTable { $0.courtesyCount } == 1)
    #expect(try client.flags() == [])
    #expect(lock(by: other) == .NFS4ERR_DENIED)
  }

  @Test("only a conflicting lock drops the holders, which cannot reclaim")
  func conflict() throws {
    let second = try TestClient(server)
    for client in [away, second] { #expect(lock(by: client, .READ_LT) == .NFS4_OK) }
    try pass()
    #expect(lock(by: other, .READ_LT) == .NFS4_OK && server.droppedClients.isEmpty)
    #expect(lock(by: other) == .NFS4_OK)
    for client in [away, second] {
      #expect(status { _ = try client.flags() } == .NFS4ERR_BADSESSION)
    }
    #expect(server.operations.recovery.standing.recorded == 1)
  }

  @Test("LOCKT reports no conflict, even after the server has stalled")
  func lockTest() throws {
    #expect(lock(by: away) == .NFS4_OK)
    try pass()
    server.sessions.withTable { $0.renewAll(now: server.now) }
    #expect(status { try other.test(file) } == .NFS4_OK)
    #expect(server.droppedClients == [away.clientid])
  }

  @Test("a client that already waits for the lock is notified when the lease ends")
  func waiter() throws {
    #expect(lock(by: away) == .NFS4_OK)
    try pass(.seconds(80))
    #expect(lock(by: other, .WRITEW_LT) == .NFS4ERR_DENIED)
    try pass(.seconds(11))
    #expect(server.directives().map(\.kind) == ["notice"])
  }

  @Test("a share reservation yields to an OPEN and to a WRITE", arguments: [false, true])
  func shares(opens: Bool) throws {
    try away.open(file, access: 3, deny: 2)
    try pass()
    try other.open(file)
    #expect(server.droppedClients.isEmpty)
    if opens { try other.open(file, access: 2) } else { try other.write(file) }
    #expect(server.droppedClients == [away.clientid])
  }

  @Test("a delegation yields to a writer without a delay")
  func delegation() throws {
    try away.open(file)
    try pass()
    #expect(server.operations.withState { $0.delegations.count } == 1)
    try other.write(file)
    #expect(server.droppedClients == [away.clientid])
  }

  @Test("a client with an outstanding recall gets no courtesy")
  func recalled() throws {
    try away.open(file)
    try pass(.seconds(80))
    #expect(status { try other.write(file) } == .NFS4ERR_DELAY)
    try pass(.seconds(11))
    #expect(server.droppedClients == [away.clientid])
  }

  @Test("a data server and a client without state get no courtesy")
  func excluded() throws {
    let peer = try server.addPeer()
    try pass()
    #expect(Set(server.droppedClients) == [away.clientid, peer.clientid])
  }

  @Test("courtesy ends at its time limit", arguments: [false, true])
  func timeLimit(isWriter: Bool) throws {
    try away.open(file, access: isWriter ? 3 : 1)
    try pass(isWriter ? SessionLimits.exclusiveCourtesyTime : SessionLimits.courtesyTime)
    #expect(server.droppedClients.isEmpty)
    try pass()
    #expect(server.operations.withState { $0.isEmpty })
  }

  @Test("the oldest courtesy client is dropped above a quarter of the limit on clients")
  func countLimit() throws {
    try away.open(file)
    try pass()
    for name in ["a", "b"] { try TestClient(server, name).open(file) }
    try pass()
    #expect(server.droppedClients == [away.clientid])
  }

  @Test("courtesy ends when another client's open reaches the limit on state")
  func pressure() throws {
    let small = TestServer { $0.rememberedLimit = 40 }
    let first = try TestClient(small)
    let file = small.tree.add("file", mode: 0o666)
    try first.open(file, access: 3)
    small.pass(.seconds(91))
    small.operations.advanceTime()
    #expect(small.droppedClients.isEmpty)
    let second = try TestClient(small, "second")
    for owner in 0..<40 { _ = try? second.open(file, owner: "\(owner)") }
    small.operations.advanceTime()
    #expect(small.droppedClients == [first.clientid])
  }

  @Test("another principal may take the name of a courtesy client")
  func name() throws {
    try away.open(file)
    try pass()
    _ = try TestClient(server, "away", uid: 1001)
    #expect(server.droppedClients == [away.clientid])
  }
}
