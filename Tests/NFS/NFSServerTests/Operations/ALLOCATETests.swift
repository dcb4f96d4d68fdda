import NFSServer
import NFSv4
import Testing

@Suite struct ALLOCATETests {
  private let server = TestServer()
  private let client: TestClient
  private let file: MemoryTree.Object

  init() throws {
    client = try TestClient(server)
    file = server.tree.add("file", uid: 1000)
  }

  private func run(
    _ offset: UInt64, _ length: UInt64, _ stateid: Stateid4 = .anonymous,
    of object: MemoryTree.Object?
  ) -> Nfsstat4 {
    status {
      try client.run(
        ALLOCATE.self, ALLOCATE4args(stateid: stateid, offset: offset, length: length),
        on: object)
    }
  }

  @Test("ALLOCATE applies only to regular files", arguments: [NfsFtype4.NF4DIR, .NF4LNK, .NF4FIFO])
  func types(type: NfsFtype4) {
    #expect(run(0, 1, of: server.tree.add("object", type)) == .NFS4ERR_WRONG_TYPE)
  }

  @Test("a conflicting share reservation is reported as NFS4ERR_OPENMODE")
  func denied() throws {
    try TestClient(server, "other").open(file, deny: OPEN4.SHARE_DENY_WRITE)
    #expect(run(0, 1, of: file) == .NFS4ERR_OPENMODE)
  }

  @Test("ALLOCATE rejects invalid ranges, filehandles, stateids and missing permission")
  func refusals() throws {
    #expect(run(0, 0, of: file) == .NFS4ERR_INVAL)
    #expect(run(.max, 1, of: file) == .NFS4ERR_INVAL)
    #expect(run(0, 1, of: nil) == .NFS4ERR_NOFILEHANDLE)
    #expect(run(0, 1, .invalid, of: file) == .NFS4ERR_BAD_STATEID)
    let open = try client.open(file)
    #expect(run(0, 1, open.stateid, of: file) == .NFS4ERR_OPENMODE)
    try client.giveBack(file, open.delegationStateid)
    client.caller.principal = sys(7)
    #expect(run(0, 1, of: file) == .NFS4ERR_ACCESS)
    client.caller.principal = sys(1000)
    server.tree.setReadOnly()
    #expect(run(0, 1, of: file) == .NFS4ERR_ROFS)
  }

  @Test("ALLOCATE with a special stateid recalls delegations first")
  func recalls() throws {
    let reader = try TestClient(server, "reader")
    let held = try #require(try reader.open(file).delegationStateid)
    #expect(run(0, 1, of: file) == .NFS4ERR_DELAY)
    try reader.giveBack(file, held)
    #expect(run(0, 1, of: file) == .NFS4_OK)
  }

  @Test("ALLOCATE extends the file to the end of the range and keeps its content")
  func extends() throws {
    let open = try client.open(file, access: 2).stateid
    #expect(run(2, 8, open, of: file) == .NFS4_OK)
    #expect(server.tree[file]?.content == Array("content".utf8) + [0, 0, 0])
  }
}
