import NFSServer
import NFSv4
import Support
import Testing

/// Clients whose calls a peer relays to the MDS.
@Suite struct RelayedClientTests {
  private let server = TestServer()

  @Test("a host has one client ID for its direct mounts and one for each peer")
  func owners() throws {
    let clients = try [nil, 7, 8].map { try TestClient(server, "host", relay: $0) }
    let impostor = try TestClient(server, "host (via 7)", verifier: 2)
    #expect(Set((clients + [impostor]).map(\.clientid)).count == 4)
    for client in clients { _ = try client.flags() }
  }

  @Test("a session can be used only through the peer that created it", arguments: [nil, 8])
  func foreignSession(relay: MemberID?) throws {
    let (client, other) = (
      try TestClient(server, relay: 7), try TestClient(server, "b", relay: relay)
    )
    client.caller = other.caller
    #expect(status { _ = try client.flags() } == .NFS4ERR_BADSESSION)
  }

  @Test("a relayed slot may skip sequence IDs but not go back", arguments: [nil, 7])
  func gaps(relay: MemberID?) throws {
    let client = try TestClient(server, relay: relay)
    client.raw.slots[0] += 10
    #expect(
      status { _ = try client.flags() } == (relay == nil ? .NFS4ERR_SEQ_MISORDERED : .NFS4_OK))
    client.raw.slots[0] -= 5
    #expect(status { _ = try client.flags() } == .NFS4ERR_SEQ_MISORDERED)
  }

  @Test("a relayed client cannot use the operations of the peer whose connection it has")
  func peerOperations() throws {
    let client = try TestClient(server, relay: 7)
    let sync = PROXY_SYNC4args(epoch: 0, position: 0, state: .serving)
    #expect(status { try client.run(PROXY_SYNC.self, sync) } == .NFS4ERR_PERM)
    #expect(status { try client.register(1) } == .NFS4ERR_PERM)
  }

  @Test("a relayed client is offered no layouts")
  func layouts() throws {
    try TestClient(server, "peer").register(1)
    let client = try TestClient(server, relay: 7)
    let file = server.tree.add("file")
    let mask = GETATTR4args(
      attrRequest: Bitmap4(attributes: [FATTR4.SUPPORTED_ATTRS, FATTR4.FS_LAYOUT_TYPES]))
    let reply = try client.run(GETATTR.self, mask, on: file)
    let attributes = try FileAttributes(decoding: reply.objAttributes)
    #expect(attributes.fsLayoutTypes == [])
    #expect(attributes.supportedAttrs?.contains(bit: FATTR4.MDSTHRESHOLD) == false)
    #expect(
      status { try client.layout(file, client.open(file).stateid) } == .NFS4ERR_LAYOUTUNAVAILABLE)
  }
}
