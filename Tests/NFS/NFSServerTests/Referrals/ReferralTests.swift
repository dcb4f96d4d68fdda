import NFSServer
import NFSv4
import Support
import Testing

@Suite struct ReferralTests {
  /// 10.0.0.2 and 10.0.0.3 are one node. All hosts are in one rack.
  private let server = TestServer(policy: { policy in
    policy.locality = { Locality(rack: "r", node: [2, 3].contains($0.last) ? "a" : nil) }
  })
  private let root: MemoryTree.Object
  private static let direct = FsLocations4.Location(
    servers: ["10.0.0.100"], rootpath: [".direct", "env"])

  init() {
    root = server.tree.add("env", .NF4DIR, mode: 0o755)
    server.tree.servesMetadata.withLock { $0 = true }
  }

  private func client(_ host: UInt8, follows: Bool = true) throws -> TestClient {
    try TestClient(
      server, "client \(host) \(follows)", address: [10, 0, 0, host],
      flags: follows ? .SUPP_MOVED_REFER : [])
  }

  /// Returns a peer that connects from 10.0.0.`host` and has its lease.
  @discardableResult
  private func peer(
    _ host: UInt8, at address: String? = nil, state: PROXY_SYNC4args.State = .accepting,
    name: String = ""
  ) throws -> (client: TestClient, registration: Stateid4) {
    let peer = try TestClient(
      server, "peer", address: [10, 0, 0, host], flags: .SUPP_MOVED_REFER)
    let registration = try peer.register([address ?? "10.0.0.\(host).8.1"]).stateid
    var arguments = PROXY_SYNC4args(epoch: 0, position: 0, state: state)
    arguments.host = Array(name.utf8)
    for _ in 0..<2 {
      let log = try peer.run(PROXY_SYNC.self, arguments)
      arguments.epoch = log.epoch
      arguments.position = log.position
    }
    return (peer, registration)
  }

  /// Looks up the export and runs an operation on it.
  private func afterLookup<Op: NfsOperation>(
    _ client: TestClient, _ operation: Op.Type, _ arguments: Op.Arguments
  ) throws -> Op.Resok {
    var results = try client.compound {
      $0.append(PUTROOTFH.self, Void4())
      $0.append(LOOKUP.self, LOOKUP4args(objname: Array("env".utf8)))
      $0.append(operation, arguments)
    }
    _ = (try results.next(PUTROOTFH.self), try results.next(LOOKUP.self))
    return try results.next(operation)
  }

  private func getfh(_ client: TestClient) -> Nfsstat4 {
    status { _ = try afterLookup(client, GETFH.self, Void4()) }
  }

  private func attributes(_ client: TestClient, _ numbers: Int...) throws -> FileAttributes {
    let arguments = GETATTR4args(attrRequest: Bitmap4(attributes: numbers))
    return try FileAttributes(
      decoding: try afterLookup(client, GETATTR.self, arguments).objAttributes)
  }

  @Test("a client on the peer's node is sent to the peer, then to the MDS", arguments: [2, 3])
  func referred(host: Int) throws {
    try peer(2)
    let client = try client(UInt8(host))
    #expect(getfh(client) == .NFS4ERR_MOVED)
    let found = try attributes(client, FATTR4.FS_LOCATIONS, FATTR4.FSID, FATTR4.SIZE)
    let atPeer = FsLocations4.Location(servers: ["10.0.0.2"], rootpath: ["env"])
    #expect(found.fsLocations == FsLocations4(fsRoot: ["env"], locations: [atPeer, Self.direct]))
    #expect(found.fsid != nil && found.size == nil)
    #expect(server.operations.counters.referralCount == 1)
  }

  @Test("an absent file system refuses operations, but its filehandles remain usable")
  func absent() throws {
    try peer(2)
    let client = try client(2)
    #expect(status { _ = try attributes(client, FATTR4.FSID) } == .NFS4ERR_MOVED)
    #expect(status { _ = try afterLookup(client, SAVEFH.self, Void4()) } == .NFS4ERR_MOVED)
    #expect(status { _ = try afterLookup(client, PUTROOTFH.self, Void4()) } == .NFS4_OK)
    #expect(try client.run(GETFH.self, Void4(), on: root).object == root.handle)
  }

  @Test("clients on other nodes, and those that do not follow referrals, are not referred")
  func otherClients() throws {
    try peer(2)
    #expect(getfh(try client(4)) == .NFS4_OK)
    #expect(getfh(try client(2, follows: false)) == .NFS4_OK)
  }

  @Test("a client that only shares the peer's source address, as behind NAT, is not referred")
  func sharedSource() throws {
    try peer(4, at: "10.0.0.5.8.1")
    #expect(getfh(try client(4)) == .NFS4_OK)
    #expect(getfh(try client(5)) == .NFS4ERR_MOVED)
  }

  @Test("a peer that accepts no mounts gets none")
  func notAccepting() throws {
    try peer(2, state: .serving)
    #expect(getfh(try client(2)) == .NFS4_OK)
  }

  @Test(
    "only a client on the peer's own host is sent to the mount address",
    arguments: [
      ("Linux NFSv4.2 node", 2, true), ("Linux NFSv4.1 unique/node", 2, true),
      ("Linux NFSv4.2 node (xprtsec=tls)", 2, true),
      ("Linux NFSv4.2 guest-node", 2, false), ("Linux NFSv4.2 node", 3, false),
    ])
  func mountAddress(owner: String, host: Int, isLocal: Bool) throws {
    try peer(2, name: "node")
    let client = try TestClient(
      server, owner, address: [10, 0, 0, UInt8(host)], flags: .SUPP_MOVED_REFER)
    let address = server.operations.referrer.mountAddress.map(String.init).joined(separator: ".")
    let servers = try attributes(client, FATTR4.FS_LOCATIONS).fsLocations?.locations
      .flatMap(\.servers)
    #expect(servers == (isLocal ? [address] : []) + ["10.0.0.2", "10.0.0.100"])
  }

  @Test("a mount waits for the known peer of its node, and is referred when that arrives")
  func latePeer() throws {
    server.host.joined.withLock { $0 = [[10, 0, 0, 2]] }
    let client = try client(3)
    #expect(getfh(client) == .NFS4ERR_DELAY)
    server.pass(.seconds(9))
    #expect(getfh(client) == .NFS4ERR_DELAY)
    try peer(2)
    #expect(getfh(client) == .NFS4ERR_MOVED && server.unreferredReasons == [])
  }

  @Test("a mount waits for the successor of a peer that has lost its connection")
  func crashedPeer() throws {
    server.host.joined.withLock { $0 = [[10, 0, 0, 2]] }
    let crashed = try peer(2, state: .serving, name: "true").client
    let client = try client(2)
    #expect(getfh(client) == .NFS4ERR_MOVED)
    server.sessions.withTable { _ = $0.connectionClosed(crashed.connection) }
    #expect(getfh(client) == .NFS4ERR_DELAY)
  }

  @Test("a peer that connects late gets the whole time again to open its port")
  func slowPeer() throws {
    server.host.joined.withLock { $0 = [[10, 0, 0, 2]] }
    let client = try client(2)
    #expect(getfh(client) == .NFS4ERR_DELAY)
    server.pass(.seconds(9))
    try peer(2, state: .serving)
    for _ in 0..<2 {
      #expect(getfh(client) == .NFS4ERR_DELAY)
      server.pass(.seconds(5))
    }
    #expect(getfh(client) == .NFS4_OK && server.unreferredReasons == [.peerNotAccepting])
  }

  @Test("a mount waits once for a peer that stays away", arguments: [false, true])
  func missingPeer(isRunning: Bool) throws {
    server.host.joined.withLock { $0 = [[10, 0, 0, 2]] }
    if isRunning { try peer(2, state: .serving) }
    let client = try client(2)
    #expect(getfh(client) == .NFS4ERR_DELAY)
    server.pass(.seconds(isRunning ? 2 : 10))
    #expect(getfh(client) == .NFS4_OK && getfh(client) == .NFS4_OK)
    #expect(server.unreferredReasons == [isRunning ? .peerNotAccepting : .peerAbsent])
  }

  @Test("a mount at the MDS is reported until it is referred or its client is gone")
  func unreferred() throws {
    let (first, second) = (try client(2), try client(4))
    #expect(getfh(first) == .NFS4_OK && getfh(second) == .NFS4_OK)
    #expect(server.unreferredReasons == [.noPeer, .noPeer])
    try peer(2)
    #expect(getfh(first) == .NFS4ERR_MOVED && server.unreferredReasons == [.noPeer])
    server.pass(.seconds(100_000))
    server.operations.advanceTime()
    #expect(server.unreferredReasons == [])
  }

  @Test("a peer that advertises another port gets mounts if it also accepts them on 2049")
  func otherPort() throws {
    try peer(2, at: "10.0.0.2.8.2")
    #expect(getfh(try client(2)) == .NFS4ERR_MOVED)
  }

  @Test("a call that a peer relays is not referred")
  func relayed() throws {
    #expect(getfh(try peer(2).client) == .NFS4ERR_MOVED)
    let client = try TestClient(server, address: [10, 0, 0, 2], flags: .SUPP_MOVED_REFER, relay: 7)
    #expect(getfh(client) == .NFS4_OK)
  }

  @Test("a client with a mount of an absent peer is referred to it until that mount's lease ends")
  func mounted() throws {
    let relayed = try TestClient(server, "client 2 true", address: [10, 0, 0, 2], relay: 7)
    try relayed.open(server.tree.add("held"))
    let servers = try attributes(client(2), FATTR4.FS_LOCATIONS).fsLocations?.locations
    #expect(servers?.flatMap(\.servers) == ["127.80.0.1", "10.0.0.100"])
    server.pass(.seconds(91))
    server.operations.advanceTime()
    #expect(!server.droppedClients.contains(relayed.clientid))
    #expect(getfh(try client(2)) == .NFS4_OK)
  }

  @Test(
    "a mount from an earlier boot, or one that another node claims, causes no referral",
    arguments: [(2, 2, false), (1, 4, false), (1, 3, true)])
  func notMounted(verifier: Int, host: Int, isReferred: Bool) throws {
    _ = try TestClient(
      server, "client 2 true", verifier: Verifier4(verifier), address: [10, 0, 0, UInt8(host)],
      relay: 7)
    #expect(getfh(try client(2)) == (isReferred ? .NFS4ERR_MOVED : .NFS4_OK))
  }

  @Test("if the peer leaves after a referral, the MDS is the only location")
  func peerLeaves() throws {
    let peer = try peer(2)
    let client = try client(2)
    #expect(getfh(client) == .NFS4ERR_MOVED)
    try peer.client.run(UNREGISTER_DS.self, UNREGISTER_DS4args(stateid: peer.registration))
    #expect(try attributes(client, FATTR4.FS_LOCATIONS).fsLocations?.locations == [Self.direct])
    #expect(getfh(client) == .NFS4_OK)
  }
}
