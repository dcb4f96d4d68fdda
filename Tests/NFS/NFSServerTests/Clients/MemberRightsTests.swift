import NFSServer
import NFSState
import NFSv4
import Support
import Testing
import VFS

@Suite struct MemberRightsTests {
  /// Each address in 10.0.0.0/24 is a node, and peers may advertise addresses in 10.0.0.0/8.
  private let server = TestServer { policy in
    policy.probesAddresses = true
    policy.locality = { Locality(node: $0[1] == 0 ? "node\($0[3])" : nil) }
    policy.mayAdvertise = { $0[0] == 10 }
  }

  private func registered() throws -> RegisteredDataServer {
    try #require(server.operations.withState { $0.devices.servers.values.first })
  }

  @Test(
    "only the member that created a client ID can use its session, its number or its owner",
    arguments: [(1, 2), (1, nil), (nil, 2)] as [(MemberID?, MemberID?)])
  func sessions(creator: MemberID?, other: MemberID?) throws {
    let victim = try TestClient(server, "victim", member: creator)
    let thief = try TestClient(server, "thief", member: other)
    let destroy = DESTROY_CLIENTID4args(clientid: victim.clientid)
    #expect(status { try thief.run(DESTROY_CLIENTID.self, destroy) } == .NFS4ERR_STALE_CLIENTID)
    #expect((try? TestClient(server, "victim", verifier: 2, member: other)) == nil)
    try victim.run(PUTROOTFH.self, Void4())
    victim.caller.member = other
    #expect(status { try victim.run(PUTROOTFH.self, Void4()) } == .NFS4ERR_BADSESSION)
  }

  @Test("a peer's owner is reserved for it before it connects", arguments: ["", " locks 1f"])
  func reservedOwner(suffix: String) throws {
    let owner = "p2pnfs peer a/000000000000001a" + suffix
    #expect((try? TestClient(server, owner, member: 2)) == nil)
    #expect((try? TestClient(server, owner)) == nil)
    _ = try TestClient(server, owner, member: 0x1a)
  }

  @Test("a data server has the member ID and the name of its certificate")
  func identity() throws {
    let peer = try TestClient(server, "peer")
    server.prove(peer.connection, member: 8)
    var arguments = REGISTER_DS4args.test(addresses: ["10.0.0.1.8.1"])
    #expect(status { try peer.run(REGISTER_DS.self, arguments) } == .NFS4ERR_PERM)
    arguments.member = 8
    arguments.name = Array("other".utf8)
    try peer.run(REGISTER_DS.self, arguments)
    #expect(try registered().name == "peer")
  }

  @Test("outside the allowed ranges a peer can advertise only its source address")
  func ranges() throws {
    let peer = try TestClient(server, "peer", address: [192, 0, 2, 1])
    server.prove(peer.connection)
    let other = REGISTER_DS4args.test(addresses: ["192.0.2.2.8.1"])
    #expect(status { try peer.run(REGISTER_DS.self, other) } == .NFS4ERR_ACCESS)
    try peer.run(REGISTER_DS.self, .test(addresses: ["192.0.2.1.8.1", "10.0.0.2.8.1"]))
  }

  @Test("an advertised address gives a peer its locality only once the peer was reached there")
  func locality() throws {
    let peer = try TestClient(server, "peer", address: [10, 1, 0, 1])
    server.prove(peer.connection)
    try peer.run(REGISTER_DS.self, .test(addresses: ["10.0.0.2.8.1"]))
    let steps: [(ProbeResult, String?)] = [
      (.noReply(""), nil), (.replied, "node2"), (.noReply(""), "node2"), (.noReply(""), "node2"),
      (.wrongMember("other"), nil),
    ]
    for (result, node) in steps {
      server.operations.selector.recordProbe(result, of: try registered().id, addressIndex: 0)
      #expect(try registered().locality.node == node)
      let isOnNode = server.operations.selector.isOnNode(
        [10, 0, 0, 2], of: try registered().member, at: [10, 1, 0, 1])
      #expect(isOnNode == (node != nil))
    }
  }

  @Test("one member cannot register more than four data servers")
  func copies() throws {
    for number in 1...5 {
      let peer = try TestClient(server, "peer\(number)")
      server.prove(peer.connection)
      let arguments = REGISTER_DS4args.test(addresses: ["10.0.0.1.8.\(number)"])
      let isDelayed = status { try peer.run(REGISTER_DS.self, arguments) } == .NFS4ERR_DELAY
      #expect(isDelayed == (number == 5))
    }
  }
}
