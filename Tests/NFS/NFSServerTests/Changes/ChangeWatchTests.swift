import NFSServer
import NFSv4
import Testing

/// Tests changes made directly on the file system, for which the server polls about once a second.
@Suite struct ChangeWatchTests {
  @Test("the first poll after a change revokes the state granted on the previous version")
  func noticed() throws {
    let server = TestServer()
    let watch = ChangeWatch(operations: server.operations, sessions: server.sessions)
    let peer = try server.addPeer(uid: 0)
    let reader = try TestClient(server, "reader")
    let (changed, same) = (server.tree.add("changed"), server.tree.add("same"))
    for file in [changed, same] {
      let open = try reader.open(file).stateid
      try peer.proxyOpen(try reader.layout(file, open).routed(), open, for: reader)
    }
    _ = server.directives()
    #expect(watch.check())
    #expect(server.directives().isEmpty)

    server.tree.rewrite(changed)
    #expect(watch.check())
    let said = server.directives()
    #expect(said.map(\.kind) == ["layout", "grants", "delegation", "delegation"])
    for directive in said {
      switch directive {
      case .recallLayout(let layout): #expect(layout.file == changed.handle)
      case .recallDelegation(let delegation): #expect(delegation.file == changed.handle)
      default: break
      }
    }
    #expect(watch.check())
    #expect(server.directives().isEmpty)
  }

  @Test("no client sees a new version while data servers may still serve the old one")
  func told() throws {
    let server = TestServer()
    let peer = try server.addPeer(uid: 0)
    let reader = try TestClient(server, "reader")
    let other = try TestClient(server, "other")
    let file = server.tree.add("file")
    let root = try server.tree.root()
    let open = try reader.open(file).stateid
    try peer.proxyOpen(try reader.layout(file, open).routed(), open, for: reader)
    _ = server.directives()
    let mask = Bitmap4.bits(FATTR4.CHANGE, FATTR4.SIZE, FATTR4.FILEHANDLE, FATTR4.RDATTR_ERROR)
    func told() -> Nfsstat4 {
      status { try other.run(GETATTR.self, GETATTR4args(attrRequest: mask), on: file) }
    }
    func listed() throws -> FileAttributes {
      let arguments = READDIR4args(
        cookie: 0, cookieverf: 0, dircount: 0, maxcount: 8192, attrRequest: mask)
      let entry = try other.run(READDIR.self, arguments, on: root).entries.first
      return try FileAttributes(decoding: try #require(entry).attrs)
    }
    #expect(told() == .NFS4_OK)
    #expect(try listed().change != nil)
    #expect(server.directives().isEmpty)

    server.tree.rewrite(file)
    #expect(told() == .NFS4ERR_DELAY)
    #expect(try listed().change == nil)
    #expect(try listed().rdattrError == .NFS4ERR_DELAY)
    let differs = NVERIFY4args(objAttributes: Fattr4(.size(1000)))
    #expect(status { try other.run(NVERIFY.self, differs, on: file) } == .NFS4ERR_DELAY)
    let said = server.directives()
    #expect(said.map(\.kind) == ["layout", "grants", "delegation", "delegation"])
    #expect(told() == .NFS4ERR_DELAY)

    #expect(server.cleared().isEmpty)
    server.acknowledge(said)
    // Waiting requests are woken.
    #expect(server.cleared().contains(file.handle))
    #expect(told() == .NFS4_OK)
    #expect(try listed().change != nil)
  }
}
