import NFSv4
import Testing

@Suite struct TEST_STATEIDTests {
  @Test("each stateid gets its own status")
  func replies() throws {
    let server = TestServer()
    let client = try TestClient(server)
    let other = try TestClient(server, "other")
    try server.addPeer()
    let file = server.tree.add("file")
    try client.open(file)
    let open = try client.open(file)
    let layout = try client.layout(file, open.stateid)
    let delegation = try #require(
      try other.open(server.tree.add("another")).delegationStateid)
    let old = Stateid4(seqid: 1, other: open.stateid.other)
    let later = Stateid4(seqid: 3, other: open.stateid.other)
    let latest = Stateid4(seqid: 0, other: open.stateid.other)
    let resok = try client.run(
      TEST_STATEID.self,
      TEST_STATEID4args(stateids: [
        open.stateid, latest, old, later, layout.stateid, delegation, .anonymous, .readBypass,
      ]))
    #expect(
      resok.statusCodes == [
        .NFS4_OK, .NFS4_OK, .NFS4ERR_OLD_STATEID, .NFS4ERR_BAD_STATEID, .NFS4_OK,
        .NFS4ERR_BAD_STATEID, .NFS4ERR_BAD_STATEID, .NFS4ERR_BAD_STATEID,
      ])
    #expect(try client.run(TEST_STATEID.self, TEST_STATEID4args(stateids: [])).statusCodes == [])
  }
  @Test("a thousand stateids get a thousand statuses, in order")
  func many() throws {
    let server = TestServer()
    let client = try TestClient(server)
    let file = server.tree.add("file")
    let opens = try (0..<1000).map { try client.open(file, owner: "\($0)").stateid }
    for open in opens where open.other.high % 3 == 0 { try client.close(file, open) }
    let replies = try client.run(TEST_STATEID.self, TEST_STATEID4args(stateids: opens)).statusCodes
    #expect(replies == opens.map { $0.other.high % 3 == 0 ? .NFS4ERR_BAD_STATEID : .NFS4_OK })
  }
}
