import NFSServer
import NFSState
import NFSv4
import NIOCore
import Testing

@Suite struct LAYOUTCOMMITTests {
  private func arguments(
    _ stateid: Stateid4, offset: UInt64 = 0, length: UInt64 = .max, last: UInt64? = nil,
    nseconds: UInt32 = 0, type: Layouttype4 = .NFSV4_1_FILES, reclaim: Bool = false
  ) -> LAYOUTCOMMIT4args {
    LAYOUTCOMMIT4args(
      offset: offset, length: length, reclaim: reclaim, stateid: stateid, lastWriteOffset: last,
      timeModify: Nfstime4(seconds: 1, nseconds: nseconds),
      layoutupdate: Layoutupdate4(type: type, body: ByteBuffer()))
  }

  private func commit(
    _ client: TestClient, _ arguments: LAYOUTCOMMIT4args, _ object: MemoryTree.Object
  ) -> Nfsstat4 {
    status { try client.run(LAYOUTCOMMIT.self, arguments, on: object) }
  }

  @Test("LAYOUTCOMMIT of a read layout fails with BADIOMODE and changes nothing")
  func held() throws {
    let server = TestServer()
    try server.addPeer()
    let client = try TestClient(server)
    let file = server.tree.add("file")
    let layout = try client.layout(file, try client.open(file).stateid).stateid
    let before = try #require(server.tree[file])
    #expect(commit(client, arguments(layout, last: 4711), file) == .NFS4ERR_BADIOMODE)
    let after = try #require(server.tree[file])
    #expect(after.change == before.change && after.content == before.content)
    #expect(try client.layout(file, layout).stateid == Stateid4(seqid: 2, other: layout.other))
  }

  @Test("a stateid other than the client's layout for the file fails with BADLAYOUT")
  func notHeld() throws {
    let server = TestServer()
    try server.addPeer()
    let (client, other) = (try TestClient(server), try TestClient(server, "other"))
    let (file, another) = (server.tree.add("file"), server.tree.add("another"))
    let open = try client.open(file).stateid
    let layout = try client.layout(file, open).stateid
    let later = Stateid4(seqid: 2, other: layout.other)
    for stateid: Stateid4 in [open, later, .anonymous, .current] {
      #expect(commit(client, arguments(stateid), file) == .NFS4ERR_BADLAYOUT)
    }
    #expect(commit(client, arguments(layout), another) == .NFS4ERR_BADLAYOUT)
    #expect(commit(other, arguments(layout), file) == .NFS4ERR_BADLAYOUT)
  }

  @Test("each kind of invalid argument fails with its own status")
  func malformed() throws {
    let server = TestServer()
    try server.addPeer()
    let client = try TestClient(server)
    let file = server.tree.add("file")
    let layout = try client.layout(file, try client.open(file).stateid).stateid
    let cases: [(LAYOUTCOMMIT4args, Nfsstat4)] = [
      (arguments(layout, type: .FLEX_FILES), .NFS4ERR_UNKNOWN_LAYOUTTYPE),
      (arguments(layout, offset: .max - 9, length: 10), .NFS4ERR_INVAL),
      (arguments(layout, offset: 10, length: 10, last: 9), .NFS4ERR_INVAL),
      (arguments(layout, offset: 10, length: 10, last: 20), .NFS4ERR_INVAL),
      (arguments(layout, offset: 10, length: 10, last: 19), .NFS4ERR_BADIOMODE),
      (arguments(layout, last: .max), .NFS4ERR_INVAL),
      (arguments(layout, nseconds: 1_000_000_000), .NFS4ERR_INVAL),
    ]
    for (arguments, expected) in cases { #expect(commit(client, arguments, file) == expected) }
    let objects: [(NfsFtype4, Nfsstat4)] = [
      (.NF4DIR, .NFS4ERR_ISDIR), (.NF4LNK, .NFS4ERR_SYMLINK), (.NF4FIFO, .NFS4ERR_INVAL),
    ]
    for (type, expected) in objects {
      let object = server.tree.add("\(type)", type)
      #expect(commit(client, arguments(layout), object) == expected)
    }
  }

  @Test("a reclaim fails with RECLAIM_BAD during the grace period and NO_GRACE after it")
  func reclaim() throws {
    let disk = TestDisk()
    let before = TestServer(past: TestPast(store: disk.commit))
    try TestClient(before).open(before.tree.add("file"))
    let server = disk.startServer()
    let file = server.tree.add("file")
    let client = try TestClient(server)
    let previous = Stateid4(seqid: 1, other: StateidOther(high: 1, low: 1))
    #expect(commit(client, arguments(previous, reclaim: true), file) == .NFS4ERR_RECLAIM_BAD)
    try client.completeReclaim()
    #expect(commit(client, arguments(previous, reclaim: true), file) == .NFS4ERR_NO_GRACE)
  }
}
