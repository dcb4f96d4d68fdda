import NFSv4
import Testing

@Suite struct RECLAIM_COMPLETETests {
  @Test("the global form must come once, before any OPEN; the per-file-system form may repeat")
  func once() throws {
    let server = TestServer()
    let client = try TestClient(server, isThrough: false)
    let file = server.tree.add("file", mode: 0o666)
    for _ in 0..<2 {
      #expect(throws: Never.self) {
        try client.run(
          RECLAIM_COMPLETE.self, RECLAIM_COMPLETE4args(oneFs: true), on: MemoryTree.rootObject)
      }
    }
    #expect(status { try client.open(file) } == .NFS4ERR_GRACE)
    let arguments = RECLAIM_COMPLETE4args(oneFs: false)
    #expect(throws: Never.self) { try client.run(RECLAIM_COMPLETE.self, arguments) }
    #expect(status { try client.open(file) } == .NFS4_OK)
    #expect(
      status { try client.run(RECLAIM_COMPLETE.self, arguments) } == .NFS4ERR_COMPLETE_ALREADY)
  }

  @Test("RECLAIM_COMPLETE needs a session")
  func session() throws {
    let client = try TestClient(TestServer())
    let arguments = RECLAIM_COMPLETE4args(oneFs: false)
    #expect(
      status { try client.alone(RECLAIM_COMPLETE.self, arguments) } == .NFS4ERR_OP_NOT_IN_SESSION)
  }
}
