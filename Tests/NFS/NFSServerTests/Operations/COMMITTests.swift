import NFSv4
import Synchronization
import Testing

@Suite struct COMMITTests {
  private let server = TestServer()

  @Test(
    "only regular files are committed",
    arguments: [
      (NfsFtype4.NF4DIR, Nfsstat4.NFS4ERR_ISDIR), (.NF4LNK, .NFS4ERR_SYMLINK),
      (.NF4FIFO, .NFS4ERR_WRONG_TYPE),
      (.NF4REG, .NFS4_OK),
    ])
  func types(type: NfsFtype4, expected: Nfsstat4) throws {
    let client = try TestClient(server)
    let object = server.tree.add("object", type)
    let arguments = COMMIT4args(offset: 0, count: 0)
    #expect(status { try client.run(COMMIT.self, arguments, on: object) } == expected)
    #expect(status { try client.run(COMMIT.self, arguments) } == .NFS4ERR_NOFILEHANDLE)
  }

  @Test("COMMIT flushes the whole file for any range")
  func ranges() throws {
    let client = try TestClient(server)
    let file = server.tree.add("file", uid: 1000)
    let open = try client.open(file, access: 2).stateid
    for (offset, count) in [(0, 1), (1 << 62, .max), (.max, .max)] as [(UInt64, UInt32)] {
      try client.write(file, open, stable: .UNSTABLE4)
      #expect(server.tree[file]?.isDirty == true)
      let arguments = COMMIT4args(offset: offset, count: count)
      #expect(status { try client.run(COMMIT.self, arguments, on: file) } == .NFS4_OK)
      #expect(server.tree[file]?.isDirty == false)
    }
  }

  @Test("if the server cannot open the file, COMMIT uses an open or the caller's identity")
  func squashed() throws {
    let (client, other) = (try TestClient(server), try TestClient(server, "other"))
    other.caller.principal = sys(7)
    let file = server.tree.add("file", mode: 0o600, uid: 1000)
    server.tree.isSquashed.store(true, ordering: .relaxed)
    let arguments = COMMIT4args(offset: 0, count: 0)
    #expect(status { try client.run(COMMIT.self, arguments, on: file) } == .NFS4_OK)
    #expect(status { try other.run(COMMIT.self, arguments, on: file) } == .NFS4ERR_ACCESS)
    try client.open(file, access: 2)
    server.tree.change(file) { $0.mode = 0 }
    for client in [client, other] {
      #expect(status { try client.run(COMMIT.self, arguments, on: file) } == .NFS4_OK)
    }
  }

  @Test("an expired client's uncommitted data is flushed, or its loss changes the verifier")
  func expired() throws {
    let client = try TestClient(server)
    let file = server.tree.add("file", uid: 1000)
    let open = try client.open(file, access: 2).stateid
    let written = try client.write(file, open, stable: .UNSTABLE4)
    server.tree.change(file) { $0.isDoomed = true }
    server.pass(.seconds(Int64(TestServer.leaseSeconds) + 1))
    server.sessions.expire()
    #expect(server.droppedClients == [client.clientid])
    server.tree.forget(file)
    let arguments = COMMIT4args(offset: 0, count: 0)
    let committed = try TestClient(server).run(COMMIT.self, arguments, on: file)
    #expect(committed.writeverf != written.writeverf)
  }

  @Test("the write verifier changes when the server restarts")
  func verifier() throws {
    let arguments = COMMIT4args(offset: 0, count: 0)
    let verifiers = try ([1, 2] as [UInt32]).map { instance in
      let server = TestServer(instance: instance)
      let object = server.tree.add("file")
      return try TestClient(server).run(COMMIT.self, arguments, on: object).writeverf
    }
    #expect(verifiers[0] != verifiers[1])
  }
}
