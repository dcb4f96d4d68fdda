import NFSv4
import NIOCore
import Testing

@Suite struct PUTFHTests {
  @Test("a forged filehandle gets BADHANDLE, and that of a removed object gets STALE")
  func refusals() throws {
    let server = TestServer()
    let client = try TestClient(server)
    let file = server.tree.add("file")
    for bytes in [[], [1, 2, 3], Array(repeating: 0, count: 128)] as [[UInt8]] {
      let arguments = PUTFH4args(object: NfsFh4(ByteBuffer(bytes: bytes)))
      #expect(status { try client.run(PUTFH.self, arguments) } == .NFS4ERR_BADHANDLE)
    }
    server.tree.remove(file)
    let arguments = PUTFH4args(object: file.handle)
    #expect(status { try client.run(PUTFH.self, arguments) } == .NFS4ERR_STALE)
  }

  @Test("a client that lost access to the export can only release its state")
  func excluded() throws {
    let server = TestServer()
    let client = try TestClient(server)
    let file = server.tree.add("file", mode: 0o666)
    let open = try client.open(file, access: 3, deny: 3).stateid
    let lock = try client.lock(file, under: open)
    server.tree.refusedAddress.withLock { $0 = client.caller.address }
    let size = GETATTR4args(attrRequest: Bitmap4(attributes: [FATTR4.SIZE]))
    #expect(status { try client.run(GETATTR.self, size, on: file) } == .NFS4ERR_ACCESS)
    #expect(status { try client.run(SAVEFH.self, Void4(), on: file) } == .NFS4ERR_STALE)
    #expect(status { try client.open(file, owner: "other") } == .NFS4ERR_ACCESS)
    try client.run(
      LOCKU.self,
      LOCKU4args(locktype: .WRITE_LT, seqid: 0, lockStateid: lock, offset: 0, length: .max),
      on: file)
    try client.close(file, open)
    try TestClient(server, "other", address: [10, 0, 0, 2]).open(file, access: 3)
  }
}
