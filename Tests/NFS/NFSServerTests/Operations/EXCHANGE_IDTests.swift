import NFSServer
import NFSSessions
import NFSv4
import NIOCore
import Support
import Testing
import VFS

@Suite struct EXCHANGE_IDTests {
  @Test("flags that no client may send are refused")
  func badFlags() {
    var table = TestTable()
    for flags: Exchgid4Flags in [.CONFIRMED_R, .SUPP_FENCE_OPS, Exchgid4Flags(rawValue: 0x8)] {
      #expect(throws: Nfsstat4.NFS4ERR_INVAL) { try table.exchange(flags: flags) }
    }
    #expect(table.table.clientCount == 0)
  }

  @Test("each invalid update of a client record fails with its own status")
  func badUpdates() throws {
    var table = TestTable()
    #expect(throws: Nfsstat4.NFS4ERR_NOENT) { try table.exchange(flags: .UPD_CONFIRMED_REC_A) }
    _ = try table.exchange()
    #expect(throws: Nfsstat4.NFS4ERR_NOENT) { try table.exchange(flags: .UPD_CONFIRMED_REC_A) }
    _ = try table.client()
    #expect(throws: Nfsstat4.NFS4ERR_NOT_SAME) {
      try table.exchange(verifier: 2, flags: .UPD_CONFIRMED_REC_A)
    }
    #expect(throws: Nfsstat4.NFS4ERR_PERM) {
      try table.exchange(uid: 7, flags: .UPD_CONFIRMED_REC_A)
    }
    #expect(try table.exchange(flags: .UPD_CONFIRMED_REC_A).flags.contains(.CONFIRMED_R))
  }

  @Test("state protection is refused")
  func stateProtection() {
    var table = TestTable()
    let ops = StateProtectOps4(mustEnforce: Bitmap4(), mustAllow: Bitmap4())
    let owner = ClientOwner4(verifier: 1, ownerid: [1])
    var arguments = EXCHANGE_ID4args.test(owner)
    arguments.stateProtect = .machCred(ops)
    #expect(throws: Nfsstat4.NFS4ERR_INVAL) {
      try table.table.exchangeId(
        arguments, principal: .none, address: [], now: .zero, isPrivileged: true)
    }
    arguments.stateProtect = .ssv(
      SsvSpParms4(ops: ops, hashAlgs: [], encrAlgs: [], window: 1, numGssHandles: 1))
    #expect(throws: Nfsstat4.NFS4ERR_INVAL) {
      try table.table.exchangeId(
        arguments, principal: .none, address: [], now: .zero, isPrivileged: true)
    }
    arguments.stateProtect = .ssv(
      SsvSpParms4(ops: ops, hashAlgs: [[1]], encrAlgs: [[2]], window: 1, numGssHandles: 1))
    #expect(throws: Nfsstat4.NFS4ERR_ENCR_ALG_UNSUPP) {
      try table.table.exchangeId(
        arguments, principal: .none, address: [], now: .zero, isPrivileged: true)
    }
  }

  @Test("each EXCHANGE_ID by a new owner returns a different unconfirmed client ID")
  func newOwner() throws {
    var table = TestTable()
    let one = try table.exchange()
    let other = try table.exchange()
    #expect(one.clientid != other.clientid)
    #expect(!other.flags.contains(.CONFIRMED_R))
    #expect(other.flags.contains(.USE_PNFS_MDS))
    #expect(other.sequenceid == 1)
    #expect(table.table.clientCount == 1)
    let dropped16 = table.table.takeDropped()
    #expect(dropped16.isEmpty)
    #expect(one.clientid >> 32 == 0x0a0b_0c0d)
  }

  @Test("the same instance of a confirmed client gets its own client ID back")
  func sameInstance() throws {
    var table = TestTable()
    let session = try table.client()
    let again = try table.exchange()
    #expect(again.flags.contains(.CONFIRMED_R))
    #expect(table.table.client(again.clientid)?.sessions == [session.sessionid])
    let dropped17 = table.table.takeDropped()
    #expect(dropped17.isEmpty)
  }

  @Test("a restarted client's old state is kept exactly until its first new session")
  func restart() throws {
    var table = TestTable()
    let old = try table.client()
    let oldID = try #require(table.table.confirmedClients.first?.clientid)
    let new = try table.exchange(verifier: 2)
    #expect(new.clientid != oldID)
    #expect(!new.flags.contains(.CONFIRMED_R))
    let dropped18 = table.table.takeDropped()
    #expect(dropped18.isEmpty)
    #expect(table.table.client(oldID) != nil)
    _ = try table.create(.test(new.clientid, sequence: new.sequenceid))
    let dropped19 = table.table.takeDropped()
    #expect(dropped19.map(\.clientid) == [oldID])
    #expect(table.table.client(oldID) == nil)
    #expect(throws: Nfsstat4.NFS4ERR_BADSESSION) {
      try table.destroy(old)
    }
  }

  @Test("an old instance that returns before the new one is confirmed keeps its state")
  func restartTakenBack() throws {
    var table = TestTable()
    _ = try table.client()
    let new = try table.exchange(verifier: 2)
    #expect(try table.exchange(verifier: 1).flags.contains(.CONFIRMED_R))
    #expect(throws: Nfsstat4.NFS4ERR_STALE_CLIENTID) {
      try table.create(.test(new.clientid, sequence: new.sequenceid))
    }
  }

  @Test("another principal cannot take an owner ID that is in use")
  func collision() throws {
    var table = TestTable()
    _ = try table.client(uid: 1)
    for verifier: Verifier4 in [1, 2] {
      #expect(throws: Nfsstat4.NFS4ERR_CLID_INUSE) {
        try table.exchange(verifier: verifier, uid: 2)
      }
    }
    let dropped20 = table.table.takeDropped()
    #expect(dropped20.isEmpty)
  }

  @Test("another principal can take an owner ID that has no sessions")
  func nameWithoutSessions() throws {
    var table = TestTable()
    let session = try table.client(uid: 1)
    try table.destroy(session)
    #expect(try !table.exchange(uid: 2).flags.contains(.CONFIRMED_R))
    let dropped21 = table.table.takeDropped()
    #expect(dropped21.count == 1)
  }

  @Test("another principal cannot take an owner ID that has state but no sessions")
  func nameWithState() throws {
    let server = TestServer()
    let client = try TestClient(server, uid: 1)
    let open = try client.open(server.tree.add("file")).stateid
    try client.alone(DESTROY_SESSION.self, DESTROY_SESSION4args(sessionid: client.session))
    #expect(status { _ = try TestClient(server, uid: 2) } == .NFS4ERR_CLID_INUSE)
    // The original client can return and still has its state.
    let same = try TestClient(server, uid: 1)
    let test = TEST_STATEID4args(stateids: [open])
    #expect(try same.run(TEST_STATEID.self, test).statusCodes == [.NFS4_OK])
  }

  @Test("unconfirmed records of two principals with one owner ID do not conflict")
  func unconfirmedCollision() throws {
    var table = TestTable()
    _ = try table.exchange(uid: 1)
    #expect(throws: Never.self) { try table.exchange(uid: 2) }
    #expect(table.table.clientCount == 1)
  }

  /// Returns a table with the given limits on clients.
  private func table(clients: Int = 65_536, perAddress: Int = 1024) -> TestTable {
    var limits = SessionLimits()
    limits.clients = clients
    limits.clientsPerAddress = perAddress
    return TestTable(limits: limits)
  }

  @Test("at the limit, the oldest unconfirmed client is evicted")
  func unconfirmedMakeRoom() throws {
    var table = table(clients: 3)
    _ = try table.client("busy")
    let oldest = try table.exchange("oldest")
    let younger = try table.exchange("younger")
    let newcomer = try table.exchange("newcomer")
    #expect(table.table.clientCount == 3)
    #expect(throws: Nfsstat4.NFS4ERR_STALE_CLIENTID) {
      try table.create(.test(oldest.clientid, sequence: 1))
    }
    for identity in [younger, newcomer] {
      #expect(throws: Never.self) { try table.create(.test(identity.clientid, sequence: 1)) }
    }
    let dropped = table.table.takeDropped()
    #expect(dropped.isEmpty)
  }

  @Test("if all are confirmed, the longest-idle client without session or state is evicted")
  func idleMakeRoom() throws {
    var table = table(clients: 3)
    var names: [Clientid4: String] = [:]
    for name in ["a", "b", "c"] {
      let session = try table.client(name)
      names[session.sessionid.high] = name
      if name != "a" {
        try table.destroy(session)
      }
    }
    _ = try table.exchange("d") { names[$0] == "b" }
    let dropped = table.table.takeDropped()
    #expect(dropped.map { names[$0.clientid] } == ["c"])
    // "d" is now confirmed, and "b" still holds state.
    _ = try table.client("d")
    #expect(throws: Nfsstat4.NFS4ERR_DELAY) { try table.exchange("e") { names[$0] == "b" } }
    #expect(throws: Never.self) { try table.exchange("a") }
    #expect(throws: Never.self) { try table.exchange("e") }
    #expect(table.table.clientCount == 3)
  }

  @Test("a host at its limit evicts its own clients and does not block other hosts")
  func oneAddress() throws {
    var table = table(clients: 8, perAddress: 4)
    for number in 0..<100 { _ = try table.exchange("flood \(number)") }
    #expect(table.table.clientCount == 4)
    for number in 0..<4 { _ = try table.client("flood \(number)") }
    #expect(throws: Nfsstat4.NFS4ERR_DELAY) { try table.exchange("one too many") }
    for number in 0..<4 {
      #expect(throws: Never.self) {
        try table.exchange("other \(number)", address: [10, 0, 1, UInt8(number)])
      }
    }
    table.now += .seconds(91)
    table.table.expire(now: table.now)
    #expect(table.table.clientCount == 0)
    for number in 0..<4 { _ = try table.client("again \(number)") }
  }

  @Test("the hosts of one IPv6 network have a limit each")
  func ipv6() throws {
    var table = table(perAddress: 2)
    let network: [UInt8] = [0x20, 1, 0x0d, 0xb8, 0, 0, 0, 1]
    for host: UInt8 in 0..<50 {
      _ = try table.exchange(
        "\(host)", address: HostAddress(network + [0, 0, 0, 0, 0, 0, 0, host]))
    }
    #expect(table.table.clientCount == 50)
  }

  @Test("repeated EXCHANGE_IDs with the same owners leak no records")
  func repeated() throws {
    var table = table(clients: 4)
    for _ in 0..<1000 {
      _ = try table.exchange("one")
      let session = try table.client("two")
      try table.destroy(session)
    }
    #expect(table.table.clientCount == 2)
    _ = try table.exchange("three")
    _ = try table.exchange("four")
    _ = try table.exchange("five")
    #expect(table.table.clientCount == 4)
  }
}
