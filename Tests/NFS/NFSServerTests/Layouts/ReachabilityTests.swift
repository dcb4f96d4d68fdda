import NFSServer
import NFSState
import NFSv4
import NIOCore
import Support
import Synchronization
import Testing

/// A layout of a new file, with the client that holds it.
private struct Held {
  let client: TestClient
  let file: MemoryTree.Object
  let open: Stateid4
  let layout: LAYOUTGET4resok

  init(_ client: TestClient) throws {
    self.client = client
    file = client.server.tree.add("file")
    open = try client.open(file).stateid
    layout = try client.layout(file, open)
  }

  /// Resolves the device, as a client does when it has data to fetch.
  @discardableResult
  func device() throws -> (all: [[Netaddr4]], selected: [Netaddr4]) {
    let arguments = GETDEVICEINFO4args(
      deviceId: try layout.files().deviceid, layoutType: .NFSV4_1_FILES, maxcount: 1 << 20,
      notifyTypes: Bitmap4(0b110))
    let list = try NfsvFileLayoutDsAddr4(
      xdr: try client.run(GETDEVICEINFO.self, arguments).deviceAddr.addrBody)
    return (list.multipathDsList, list.multipathDsList[Int(try #require(list.stripeIndices.first))])
  }
}

extension TestClient {
  fileprivate var getsLayout: Bool { (try? Held(self)) != nil }

  fileprivate func readAtMDS(_ file: MemoryTree.Object, _ stateid: Stateid4) throws {
    try run(READ.self, READ4args(stateid: stateid, offset: 0, count: 1), on: file)
  }

  /// Registers as a data server with a member ID of its own.
  fileprivate func register(_ addresses: [String], member: UInt64) throws -> UInt64 {
    var arguments = REGISTER_DS4args.test(addresses: addresses)
    arguments.member = member
    server.prove(connection, member: member)
    return try run(REGISTER_DS.self, arguments).deviceid.low
  }
}

@Suite struct AddressProbingTests {
  private let server = TestServer { $0.probesAddresses = true }

  /// Registers a peer that connects from 10.0.0.`host`.
  private func peer(_ host: UInt8, _ addresses: [String]? = nil) throws -> UInt64 {
    try TestClient(server, "peer\(host)", address: [10, 0, 0, host])
      .register(addresses ?? ["10.0.0.\(host).8.1"], member: UInt64(host))
  }

  private func probe(_ id: UInt64, _ result: ProbeResult, index: Int = 0) {
    server.operations.selector.recordProbe(result, of: id, addressIndex: index)
  }

  @Test("no client is sent to an address before a probe has verified it")
  func unprobed() throws {
    let id = try peer(9)
    let client = try TestClient(server)
    #expect(!client.getsLayout)
    probe(id, .replied)
    #expect(client.getsLayout)
  }

  @Test("layouts are recalled after the second missed probe, and granted again after a reply")
  func outage() throws {
    let id = try peer(9)
    probe(id, .replied)
    let held = try Held(try TestClient(server))
    probe(id, .noReply("timeout"))
    #expect(server.directives().isEmpty)
    probe(id, .noReply("timeout"))
    #expect(server.directives().map(\.kind) == ["layout"])
    #expect(!held.client.getsLayout)
    probe(id, .replied)
    #expect(try Held(held.client).layout.files().deviceid != held.layout.files().deviceid)
  }

  @Test("the device lists an unreachable data server but selects only verified addresses")
  func device() throws {
    probe(try peer(1), .noReply("timeout"))
    let id = try peer(9, ["10.9.9.9.8.1", "169.254.0.9.8.1", "10.0.0.9.8.1"])
    probe(id, .wrongMember("other"))
    for index in 1...2 { probe(id, .replied, index: index) }
    let device = try Held(try TestClient(server)).device()
    #expect(device.all.count == 2)
    #expect(device.selected == [.tcp("10.0.0.9.8.1")])
  }

  @Test("a device whose data server has become unreachable selects a different one")
  func substituted() throws {
    let (near, far) = (try peer(1), try peer(9))
    for id in [near, far] { probe(id, .replied) }
    let held = try Held(try TestClient(server))
    probe(near, .wrongMember("other"))
    #expect(try held.device().selected == [.tcp("10.0.0.9.8.1")])
  }

  @Test("a peer that advertises the address of another one does not displace it")
  func copiedAddress() throws {
    let owner = try peer(8, ["10.1.0.8.8.1"])
    probe(owner, .replied)
    _ = try peer(9, ["10.1.0.8.8.1"])
    #expect(try Held(try TestClient(server)).layout.files().deviceid.low == owner)
  }

  @Test("the device lists 256 of more data servers even if most are unreachable")
  func many() throws {
    for host: UInt8 in 2...151 {
      for network in 1...2 {
        _ = try TestClient(server, "peer\(network).\(host)", address: [10, 0, 0, host])
          .register(["10.\(network).0.\(host).8.1"], member: UInt64(host))
      }
    }
    probe(try peer(200), .replied)
    let device = try Held(try TestClient(server)).device()
    #expect(device.all.count == 256)
    #expect(device.selected == [.tcp("10.0.0.200.8.1")])
  }
}

@Suite struct ClientDistanceTests {
  /// Addresses 10.ZONE.RACK.NODE; those in zone 0 have no locality.
  private static func locality(_ address: HostAddress) -> Locality {
    guard address[1] != 0 else { return Locality() }
    return Locality(zone: "\(address[1])", rack: "\(address[2])", node: "\(address[3] / 10)")
  }

  private func server(_ maxDistance: Distance = .elsewhere) -> TestServer {
    TestServer { policy in
      policy.locality = { Self.locality($0) }
      policy.hasLocalities = { true }
      policy.maxDistance = maxDistance
    }
  }

  @Test("a client that no locality covers is sent only to a peer on its own host")
  func uncovered() throws {
    let server = server()
    _ = try TestClient(server, "far", address: [10, 1, 1, 1]).register(["10.1.1.1.8.1"], member: 1)
    let client = try TestClient(server, address: [10, 0, 0, 5])
    #expect(!client.getsLayout)
    _ = try TestClient(server, "own", address: [10, 0, 0, 5]).register(["10.0.0.5.8.1"], member: 2)
    #expect(try Held(client).device().selected == [.tcp("10.0.0.5.8.1")])
  }

  @Test(
    "the maximum distance admits the clients within it and no others",
    arguments: [(Distance.sameNode, 1), (.sameRack, 2), (.sameZone, 3), (.elsewhere, 4)])
  func maxDistance(limit: Distance, admitted: Int) throws {
    let server = server(limit)
    _ = try TestClient(server, "peer", address: [10, 1, 1, 1]).register(["10.1.1.1.8.1"], member: 1)
    let addresses: [HostAddress] = [
      [10, 1, 1, 2], [10, 1, 1, 20], [10, 1, 2, 20], [10, 2, 1, 20],
    ]
    let results = try addresses.map { try TestClient(server, "\($0)", address: $0).getsLayout }
    #expect(results == (0..<4).map { $0 < admitted })
  }

  @Test("reloaded localities move registered peers and recall the layouts of clients that move")
  func reload() throws {
    final class Racks: Sendable {
      let byHost = Mutex<[UInt8: String]>([1: "a", 2: "a", 8: "a", 9: "b"])
    }
    let racks = Racks()
    let server = TestServer { policy in
      policy.locality = { address in Locality(rack: racks.byHost.withLock { $0[address[3]] }) }
    }
    for host: UInt8 in 8...9 { try TestClient(server, "peer\(host)").register(host) }
    let moving = try Held(try TestClient(server, "moving", address: [10, 0, 1, 1]))
    _ = try Held(try TestClient(server, "staying", address: [10, 0, 1, 2]))
    racks.byHost.withLock { $0 = [1: "a", 2: "b", 8: "b", 9: "a"] }
    server.operations.selector.localitiesChanged()
    #expect(server.directives().map(\.kind) == ["layout"])
    #expect(try Held(moving.client).device().selected == [.tcp("10.0.0.9.8.1")])
  }
}

@Suite struct LayoutUsageTests {
  private static let missed = LayoutUsageEvent.missedDataServer(.tcp("10.0.0.9.8.1"))

  private let server: TestServer
  private let peer: TestClient
  private let client: TestClient

  init() throws {
    server = TestServer()
    peer = try server.addPeer(address: [10, 0, 0, 9])
    client = try TestClient(server)
  }

  private func count(_ event: LayoutUsageEvent) -> Int {
    server.layoutUsageEvents.count { $0 == event }
  }

  /// Advances time while all clients renew their leases.
  private func wait(seconds: Int) {
    server.pass(.seconds(seconds))
    let now = server.now
    server.sessions.withTable { $0.renewAll(now: now) }
    server.operations.advanceTime()
  }

  private func arrive(_ held: Held) {
    _ = try? peer.proxyOpen(held.layout.routed(), held.open, for: client)
  }

  @Test("a client that holds layouts and reads nothing is not restricted")
  func idle() throws {
    for _ in 0..<10 { _ = try Held(client) }
    wait(seconds: 3600)
    #expect(client.getsLayout && count(Self.missed) == 0)
  }

  @Test("a client that reached its data server is not restricted by a later device lookup")
  func arrives() throws {
    let held = try Held(client)
    try held.device()
    arrive(held)
    try held.device()
    try client.readAtMDS(held.file, held.open)
    wait(seconds: 60)
    #expect(client.getsLayout && count(Self.missed) == 0)
  }

  @Test("a client that resolves a device but never connects loses its remote layouts")
  func neverArrives() throws {
    try Held(client).device()
    wait(seconds: 16)
    #expect(server.directives().map(\.kind) == ["layout"])
    #expect(!client.getsLayout && count(Self.missed) == 1)
    #expect(try TestClient(server, "other", address: [10, 0, 0, 2]).getsLayout)
  }

  @Test("a client that reads at the MDS in place of its data server loses its remote layouts")
  func fallsBack() throws {
    let held = try Held(client)
    try client.readAtMDS(held.file, held.open)
    wait(seconds: 16)
    #expect(!client.getsLayout)
  }

  @Test("a restricted client is still sent to a peer on its own host")
  func local() throws {
    try Held(client).device()
    wait(seconds: 16)
    try TestClient(server, "own").register(1)
    #expect(try Held(client).device().selected == [.tcp("10.0.0.1.8.1")])
  }

  @Test("a client is not blamed while its data server misses probes")
  func serverFault() throws {
    let held = try Held(client)
    try held.device()
    let id = try held.layout.files().deviceid.low
    wait(seconds: 5)
    server.operations.selector.recordProbe(.noReply("timeout"), of: id, addressIndex: 0)
    server.operations.selector.recordProbe(.replied, of: id, addressIndex: 0)
    wait(seconds: 20)
    #expect(client.getsLayout)
  }

  @Test("a late connection to the data server ends the restriction")
  func lateArrival() throws {
    let held = try Held(client)
    try held.device()
    wait(seconds: 16)
    arrive(held)
    #expect(client.getsLayout && count(.reachedDataServer) == 1)
  }

  @Test("a restricted client gets another try with a new device, after a backoff that doubles")
  func backoff() throws {
    var devices: Set<Deviceid4> = []
    for seconds in [600, 1200] {
      let held = try Held(client)
      devices.insert(try held.layout.files().deviceid)
      try held.device()
      wait(seconds: 16)
      wait(seconds: seconds - 1)
      #expect(!client.getsLayout)
      wait(seconds: 1)
    }
    #expect(client.getsLayout && devices.count == 2)
  }

  @Test("a client that opens and reads without ever asking for a layout is reported once a minute")
  func withoutLayouts() throws {
    let file = server.tree.add("file")
    let open = try client.open(file).stateid
    #expect(count(.readsWithoutLayouts) == 0)
    for _ in 0..<10 { try client.readAtMDS(file, open) }
    #expect(count(.readsWithoutLayouts) == 1)
  }

  @Test("a client whose layout request was refused is not assumed to lack layout support")
  func refused() throws {
    let file = server.tree.add("file")
    let open = try client.open(file).stateid
    _ = try? client.layout(file, open, iomode: .LAYOUTIOMODE4_RW)
    try client.readAtMDS(file, open)
    #expect(count(.readsWithoutLayouts) == 0)
  }

  @Test("a client's layout usage records are released with the client")
  func released() throws {
    try Held(client).device()
    server.sessions.cutOff(client.clientid)
    #expect(server.operations.withState { $0.layoutUsage.isEmpty })
  }
}
