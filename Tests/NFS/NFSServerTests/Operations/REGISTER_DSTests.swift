import NFSServer
import NFSState
import NFSv4
import Support
import Testing
import XDR

@Suite struct REGISTER_DSTests {
  private let server = TestServer()

  @Test("an unauthenticated caller cannot register")
  func unproven() throws {
    let peer = try TestClient(server)
    let arguments = REGISTER_DS4args.test(addresses: ["10.0.0.1.8.1"])
    #expect(status { try peer.run(REGISTER_DS.self, arguments) } == .NFS4ERR_PERM)
    #expect(server.operations.withState { $0.devices.servers.isEmpty })
  }

  @Test("a caller cannot register until it has bound a backchannel")
  func noBackchannel() throws {
    let peer = try TestClient(server, back: false)
    #expect(status { try peer.register(1) } == .NFS4ERR_CB_PATH_DOWN)
    try peer.alone(
      BIND_CONN_TO_SESSION.self,
      BIND_CONN_TO_SESSION4args(
        sessid: peer.session, dir: .CDFC4_FORE_OR_BOTH, useConnInRdmaMode: false))
    #expect(status { try peer.register(1) } == .NFS4_OK)
  }

  /// REGISTER_DS with the arguments that another version might send.
  private enum Foreign<Arguments: XDRCodable & Sendable>: NfsOperation {
    typealias Resok = REGISTER_DS4resok
    static var opnum: NfsOpnum4 { .OP_REGISTER_DS }
  }

  /// The known arguments, followed by extra bytes.
  private struct Longer: XDRCodable, Sendable {
    let known: REGISTER_DS4args

    init(_ known: REGISTER_DS4args) { self.known = known }

    init(from decoder: inout XDRDecoder) throws(XDRError) {
      known = try REGISTER_DS4args(from: &decoder)
      _ = try decoder.uint32()
    }

    func encode(to encoder: inout XDREncoder) {
      known.encode(to: &encoder)
      encoder.uint32(7)
    }
  }

  @Test("arguments of another version fail with NFS4ERR_BADXDR")
  func otherVersion() throws {
    let peer = try TestClient(server)
    server.prove(peer.connection)
    #expect(status { try peer.run(Foreign<Void4>.self, Void4()) } == .NFS4ERR_BADXDR)
    let longer = Longer(.test(addresses: ["10.0.0.9.8.1"]))
    #expect(status { try peer.run(Foreign<Longer>.self, longer) } == .NFS4ERR_BADXDR)
    #expect(server.operations.withState { $0.devices.servers.isEmpty })
  }

  @Test("the reply gives the locality that the MDS configures, or else the peer's own")
  func place() throws {
    let server = TestServer { $0.locality = { _ in Locality(zone: "a", rack: "1") } }
    let peer = try TestClient(server)
    server.prove(peer.connection)
    var arguments = REGISTER_DS4args.test(addresses: ["10.0.0.1.8.1"])
    arguments.zone = Array("b".utf8)
    arguments.node = Array("n".utf8)
    let answer = try peer.run(REGISTER_DS.self, arguments)
    let place = [answer.zone, answer.rack, answer.node].map { String(decoding: $0, as: UTF8.self) }
    #expect(place == ["a", "1", "n"])
  }

  @Test("a server with layouts disabled refuses data servers")
  func noLayouts() throws {
    let peer = try TestClient(TestServer { $0.grantsLayouts = false })
    #expect(status { try peer.register(1) } == .NFS4ERR_NOTSUPP)
  }

  @Test(
    "an address that no client could connect to is invalid",
    arguments: [
      [], ["10.0.0.1"], ["host.8.1"], ["10.0.0.1.0.0"], ["0.0.0.0.8.1"],
      ["224.0.0.1.8.1"], ["255.255.255.255.8.1"], ["ff02::1.8.1"],
      ["10.0.0.1.8.1", "10.0.0.256.8.1"],
    ])
  func badAddresses(addresses: [String]) throws {
    let peer = try TestClient(server)
    server.prove(peer.connection)
    let arguments = REGISTER_DS4args.test(addresses: addresses)
    #expect(status { try peer.run(REGISTER_DS.self, arguments) } == .NFS4ERR_INVAL)
  }

  @Test("a loopback address is accepted only from the MDS's own host")
  func loopback() throws {
    for isRemote in [true, false] {
      let peer = try TestClient(
        server, "peer \(isRemote)", address: isRemote ? [10, 0, 0, 7] : [127, 0, 0, 1])
      server.prove(peer.connection)
      let arguments = REGISTER_DS4args.test(addresses: ["127.0.0.1.8.1"])
      #expect(
        status { try peer.run(REGISTER_DS.self, arguments) }
          == (isRemote ? .NFS4ERR_INVAL : .NFS4_OK))
    }
  }

  @Test("a host that no export admits cannot register")
  func forbiddenAddress() throws {
    let peer = try TestClient(server, address: [10, 9, 9, 9])
    server.tree.refusedAddress.withLock { $0 = [10, 9, 9, 9] }
    #expect(status { try peer.register(1) } == .NFS4ERR_ACCESS)
    server.tree.refusedAddress.withLock { $0 = nil }
    #expect(status { try peer.register(1) } == .NFS4_OK)
  }

  @Test("a registration beyond the limit fails with NFS4ERR_DELAY")
  func limit() throws {
    var limits = StateLimits()
    limits.dataServers = 1
    var state = MetadataState<Int>(instance: 1, limits: limits)
    func register(_ client: Clientid4, _ host: String) throws(Nfsstat4) {
      _ = try state.register(
        clientid: client, name: "", addresses: [.tcp(host)], hosts: [],
        locality: Locality(), now: .zero)
    }
    try register(1, "10.0.0.1.8.1")
    #expect(throws: Nfsstat4.NFS4ERR_DELAY) { try register(2, "10.0.0.2.8.1") }
    // Registering again does not count against the limit.
    try register(1, "10.0.0.3.8.1")
    #expect(state.devices.servers.count == 1)
  }

  @Test("undefined flags fail with NFS4ERR_INVAL")
  func flags() throws {
    let peer = try TestClient(server)
    server.prove(peer.connection)
    for raw: UInt32 in [0x4, 0x5, 0x8000_0000] {
      let arguments = REGISTER_DS4args.test(
        addresses: ["10.0.0.1.8.1"], flags: DsregFlags4(rawValue: raw))
      #expect(status { try peer.run(REGISTER_DS.self, arguments) } == .NFS4ERR_INVAL)
    }
    let arguments = REGISTER_DS4args.test(
      addresses: ["10.0.0.1.8.1"], flags: [.READ_ONLY, .HAS_CACHE])
    #expect(throws: Never.self) { try peer.run(REGISTER_DS.self, arguments) }
  }

  @Test("the MDS reports each data server's registration time and state")
  func loads() throws {
    let peer = try server.addPeer()
    let idle = try TestClient(server, "idle")
    try idle.register(10)
    let since = server.now
    server.pass(.seconds(20))
    let client = try TestClient(server, address: [10, 0, 0, 9])
    for name in ["one", "two"] {
      let file = server.tree.add(name)
      let open = try client.open(file).stateid
      let layout = try client.layout(file, open).routed()
      if name == "one" { try peer.proxyOpen(layout, open, for: client) }
    }
    server.operations.withState { state in
      for server in state.devices.servers.values {
        let isPeer = server.clientid == peer.clientid
        #expect(server.registered == since)
        #expect(state.layouts.countsByDataServer[server.id] ?? 0 == (isPeer ? 2 : 0))
        #expect(state.index.clients.grantCount(of: server) == (isPeer ? 1 : 0))
      }
    }
  }

  @Test("a data server is drained when its current process dies, not an earlier one")
  func restarted() throws {
    try server.addPeer()
    func isDraining(afterDeathOf boot: UInt64) -> Bool? {
      server.operations.withState { state in
        _ = state.memberIsGone(MemberID(7), boot: boot, now: server.now)
        return state.devices.servers.values.first?.isDraining
      }
    }
    #expect(isDraining(afterDeathOf: 2) == false)
    #expect(isDraining(afterDeathOf: 1) == true)
  }

  @Test("a data server must support both minor versions", arguments: [0, 0b010, 0b100] as [UInt32])
  func minorVersions(mask: UInt32) throws {
    let peer = try TestClient(server)
    server.prove(peer.connection)
    let arguments = REGISTER_DS4args.test(addresses: ["10.0.0.1.8.1"], minorversions: mask)
    #expect(
      status { try peer.run(REGISTER_DS.self, arguments) } == .NFS4ERR_MINOR_VERS_MISMATCH)
  }

  @Test("a second registration replaces the first, and layouts of the first are recalled")
  func again() throws {
    let peer = try TestClient(server, "peer")
    let first = try peer.register(9)
    #expect(first.leaseTime == TestServer.leaseSeconds)
    let client = try TestClient(server)
    let file = server.tree.add("file")
    let layout = try client.layout(file, try client.open(file).stateid)
    _ = server.directives()
    let second = try peer.register(9)
    #expect(second.stateid.other != first.stateid.other)
    #expect(server.operations.withState { $0.devices.servers.count } == 1)
    guard case .recallLayout(let recalled) = server.directives().first else {
      Issue.record("no recall")
      return
    }
    // The recall increments the stateid's seqid.
    #expect(recalled.stateid == Stateid4(seqid: 2, other: layout.stateid.other))
  }

  @Test("an address belongs to its latest registrant, and the previous one's readers are fenced")
  func takeover() throws {
    let previous = try TestClient(server, "previous")
    try previous.register(9)
    let client = try TestClient(server, back: false)
    let file = server.tree.add("file")
    let open = try client.open(file).stateid
    try previous.proxyOpen(try client.layout(file, open).routed(), open, for: client)
    _ = server.directives()
    let latter = try TestClient(server, "latter")
    try latter.register(9)
    #expect(
      server.operations.withState { $0.devices.servers.values.map(\.clientid) } == [latter.clientid]
    )
    let revoked = server.directives().contains {
      guard case .revokeGrants(let revocation) = $0 else { return false }
      return revocation.server == previous.clientid && revocation.reader == client.clientid
    }
    #expect(revoked)
    #expect(server.operations.withState { $0.grants.count } == 0)
  }

  @Test("a peer cannot register an address from which another data server is connected")
  func foreignAddress() throws {
    let local = try TestClient(server, "own", address: [10, 0, 0, 9])
    try local.register(9)
    let other = try TestClient(server, "other", address: [10, 0, 0, 8])
    #expect(status { try other.register(9) } == .NFS4ERR_INVAL)
    #expect(status { try other.register(["10.0.0.9.8.2"]) } == .NFS4_OK, "another port")
    try other.register(8)
    #expect(server.operations.withState { $0.devices.servers.count } == 2)
    // Once that data server has disconnected, the address can be taken over.
    server.sessions.withTable { _ = $0.connectionClosed(local.connection) }
    _ = server.operations.selector.checkConnections()
    try other.register(9)
    #expect(
      server.operations.withState { $0.devices.servers.values.map(\.clientid) } == [other.clientid])
  }

  @Test("a new data server causes layout recalls only for the clients that it is nearer to")
  func nearer() throws {
    try TestClient(server, "far").register(200)
    let near = try TestClient(server, "near client", address: [10, 0, 0, 9])
    let elsewhere = try TestClient(server, "other client", address: [10, 0, 0, 8])
    let file = server.tree.add("file")
    for client in [near, elsewhere] {
      try client.layout(file, try client.open(file).stateid)
    }
    _ = server.directives()
    try TestClient(server, "near").register(9)
    let recalled = server.directives().compactMap { directive -> Clientid4? in
      if case .recallLayout(let layout) = directive { return layout.clientid }
      return nil
    }
    #expect(recalled == [near.clientid])
  }
}
