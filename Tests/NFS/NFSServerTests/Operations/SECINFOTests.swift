import NFSv4
import ONCRPC
import Testing

@Suite struct SECINFOTests {
  private let server = TestServer()

  @Test("SECINFO fails for a missing name or filehandle")
  func refusals() throws {
    let client = try TestClient(server)
    let arguments = SECINFO4args(name: Array("none".utf8))
    let root = try server.tree.root()
    #expect(status { try client.run(SECINFO.self, arguments, on: root) } == .NFS4ERR_NOENT)
    #expect(status { try client.run(SECINFO.self, arguments) } == .NFS4ERR_NOFILEHANDLE)
  }

  @Test("SECINFO on a symbolic link fails with NFS4ERR_NOTDIR")
  func symbolicLink() throws {
    let client = try TestClient(server)
    let link = server.tree.add("link", .NF4LNK)
    let name = SECINFO4args(name: Array("file".utf8))
    #expect(status { try client.run(SECINFO.self, name, on: link) } == .NFS4ERR_NOTDIR)
    let parent = SECINFO_NO_NAME4args(style: .SECINFO_STYLE4_PARENT)
    #expect(status { try client.run(SECINFO_NO_NAME.self, parent, on: link) } == .NFS4ERR_NOTDIR)
  }

  @Test("SECINFO returns the flavors and consumes the filehandle")
  func consumes() throws {
    let client = try TestClient(server)
    server.tree.add("file")
    var results = try client.compound {
      $0.append(PUTROOTFH.self, Void4())
      $0.append(SECINFO.self, SECINFO4args(name: Array("file".utf8)))
      $0.append(GETFH.self, Void4())
    }
    _ = try results.next(PUTROOTFH.self)
    #expect(
      try results.next(SECINFO.self).flavors == [.flavor(AuthFlavor.sys), .flavor(AuthFlavor.none)])
    #expect(status { _ = try results.next(GETFH.self) } == .NFS4ERR_NOFILEHANDLE)
  }
}
