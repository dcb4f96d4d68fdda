import NFSServer
import NFSState
import NFSv4
import Testing

@Suite struct CLOSETests {
  private let server = TestServer()

  @Test("an unknown stateid, or one of another client or file, gets NFS4ERR_BAD_STATEID")
  func badStateids() throws {
    let client = try TestClient(server)
    let other = try TestClient(server, "other")
    let (file, another) = (server.tree.add("file"), server.tree.add("another"))
    let open = try client.open(file).stateid
    let made = Stateid4(seqid: 0, other: StateidOther(high: 1, low: 2))
    #expect(status { try client.close(file, made) } == .NFS4ERR_BAD_STATEID)
    #expect(status { try other.close(file, open) } == .NFS4ERR_BAD_STATEID)
    #expect(status { try client.close(another, open) } == .NFS4ERR_BAD_STATEID)
    #expect(status { try client.close(file, .current) } == .NFS4ERR_BAD_STATEID)
    #expect(server.operations.withState { $0.opens.count } == 1)
  }

  @Test("an earlier seqid gets OLD_STATEID, a later one BAD_STATEID, and 0 means current")
  func seqids() throws {
    let client = try TestClient(server)
    let file = server.tree.add("file")
    try client.open(file)
    var stateid = try client.open(file).stateid
    #expect(stateid.seqid == 2)
    for (seqid, expected) in [(1, Nfsstat4.NFS4ERR_OLD_STATEID), (3, .NFS4ERR_BAD_STATEID)] {
      stateid.seqid = UInt32(seqid)
      #expect(status { try client.close(file, stateid) } == expected)
    }
    stateid.seqid = 0
    #expect(try client.close(file, stateid).openStateid == .invalid)
    #expect(status { try client.close(file, stateid) } == .NFS4ERR_BAD_STATEID)
    #expect(server.operations.withState { $0.opens.count } == 0)
  }

  @Test("CLOSE detects lost writes, so that a later COMMIT cannot report them as stored")
  func lost() throws {
    let client = try TestClient(server)
    let file = server.tree.add("file", uid: 1000)
    let open = try client.open(file, access: 2).stateid
    let written = try client.write(file, open, stable: .UNSTABLE4)
    #expect(written.committed == .UNSTABLE4)
    server.tree.change(file) { $0.isDoomed = true }
    #expect(try client.close(file, open).openStateid == .invalid)
    server.tree.forget(file)
    let arguments = COMMIT4args(offset: 0, count: 0)
    #expect(try client.run(COMMIT.self, arguments, on: file).writeverf != written.writeverf)
  }

  @Test("the last CLOSE revokes the open's grants and ends the layout")
  func grants() throws {
    let peer = try server.addPeer()
    let client = try TestClient(server, back: false)
    let file = server.tree.add("file")
    let open = try client.open(file).stateid
    let layout = try client.layout(file, open)
    let granted = try peer.proxyOpen(try layout.routed(), open, for: client)
    _ = server.directives()
    try client.close(file, open)
    let directives = server.directives()
    guard case .revokeGrants(let revocation) = directives.first else {
      Issue.record("no revocation: \(directives)")
      return
    }
    #expect(directives.count == 1)
    #expect(revocation.server == peer.clientid && revocation.reader == client.clientid)
    #expect(revocation.stateids == [granted.proxyStateid])
    #expect(self.server.operations.withState { $0.layouts.count } == 0)
    #expect(self.server.operations.withState { $0.grants.count } == 0)
  }

  @Test("a layout lasts until its client has neither an open nor a delegation", arguments: 0..<3)
  func layoutLifetime(last: Int) throws {
    try server.addPeer()
    let (client, other) = (try TestClient(server), try TestClient(server, "other"))
    let file = server.tree.add("file")
    let (first, second) = (try client.open(file), try client.open(file, owner: "second"))
    try client.layout(file, first.stateid)
    try other.layout(file, try other.open(file).stateid)
    for step in 1...3 {
      #expect(server.operations.withState { $0.layouts.count } == 2)
      switch (last + step) % 3 {
      case 0: try client.close(file, first.stateid)
      case 1: try client.close(file, second.stateid)
      default: try client.giveBack(file, first.delegationStateid)
      }
    }
    let handle = file.handle
    let kept = other.clientid
    #expect(server.operations.withState { $0.layouts.count } == 1)
    #expect(server.operations.withState { $0.layouts.layout(of: handle, heldBy: kept) } != nil)
  }
}
