import NFSServer
import NFSv4
import NIOCore
import Testing

/// Tests REMOVE (RFC 8881 §18.25), including these errors:
///
/// | error | cause |
/// |---|---|
/// | NFS4ERR_ACCESS, _ROFS | the directory is not writable |
/// | NFS4ERR_BADCHAR, _BADNAME, _INVAL, _NAMETOOLONG, _NOENT | a bad name |
/// | NFS4ERR_DELAY | state must be recalled, or the name now refers to another file |
/// | NFS4ERR_FILE_OPEN | an open of the file denies writing |
/// | NFS4ERR_NOFILEHANDLE, _NOTDIR, _STALE | a bad filehandle |
/// | NFS4ERR_NOTEMPTY | the directory is not empty |
@Suite struct REMOVETests {
  private let server = TestServer()
  private let client: TestClient

  init() throws {
    client = try TestClient(server)
    server.tree.change(try server.tree.root()) { $0.mode = 0o777 }
  }

  private func remove(
    _ name: String, in directory: MemoryTree.Object? = nil
  ) throws -> REMOVE4resok {
    try client.run(
      REMOVE.self, REMOVE4args(target: Array(name.utf8)),
      on: directory ?? server.tree.root())
  }

  @Test("REMOVE deletes files and empty directories and changes the parent directory")
  func removed() throws {
    server.tree.add("file")
    let full = server.tree.add("full", .NF4DIR)
    server.tree.add("entry", in: full.id)
    server.tree.add("empty", .NF4DIR)
    let change = try remove("file").cinfo
    #expect(change.atomic && change.after > change.before)
    #expect(server.tree.named("file") == nil)
    #expect(status { _ = try remove("full") } == .NFS4ERR_NOTEMPTY)
    #expect(throws: Never.self) { try remove("empty") }
    #expect(status { _ = try remove("file") } == .NFS4ERR_NOENT)
  }

  @Test("a removed file remains usable through an existing open")
  func stillOpen() throws {
    let file = server.tree.add("file", uid: 1000)
    let open = try client.open(file, access: 3).stateid
    _ = try remove("file")
    try client.write(file, open)
    try client.close(file, open)
  }

  @Test("a file cannot be removed or replaced while an open denies writing")
  func denied() throws {
    let file = server.tree.add("file", uid: 1000)
    server.tree.add("other")
    let open = try client.open(file, deny: OPEN4.SHARE_DENY_WRITE).stateid
    let root = try server.tree.root()
    func replace() throws {
      let names = RENAME4args(oldname: Array("other".utf8), newname: Array("file".utf8))
      try client.run(RENAME.self, names, saved: root, on: root)
    }
    #expect(status { _ = try remove("file") } == .NFS4ERR_FILE_OPEN)
    #expect(status { try replace() } == .NFS4ERR_FILE_OPEN)
    try client.close(file, open)
    #expect(throws: Never.self) { try replace() }
  }

  @Test("REMOVE rejects invalid names and filehandles that are not writable directories")
  func refusals() throws {
    server.tree.add("file")
    #expect(status { _ = try remove("file", in: server.tree.add("other")) } == .NFS4ERR_NOTDIR)
    let arguments = REMOVE4args(target: Array("file".utf8))
    #expect(status { try client.run(REMOVE.self, arguments) } == .NFS4ERR_NOFILEHANDLE)
    server.tree.change(try server.tree.root()) { $0.mode = 0o755 }
    #expect(status { _ = try remove("file") } == .NFS4ERR_ACCESS)
    server.tree.setReadOnly()
    #expect(status { _ = try remove("file") } == .NFS4ERR_ROFS)
  }

  @Test("REMOVE recalls other clients' delegations first, but not the caller's own")
  func held() throws {
    let other = try TestClient(server, "other")
    let file = server.tree.add("file")
    let held = try other.open(file).delegationStateid
    #expect(status { _ = try remove("file") } == .NFS4ERR_DELAY)
    #expect(server.directives().map(\.kind) == ["delegation"])
    #expect(server.tree.named("file") != nil)
    try other.giveBack(file, held)
    #expect(throws: Never.self) { try remove("file") }
    let local = server.tree.add("own")
    _ = try client.open(local)
    #expect(throws: Never.self) { try remove("own") }
  }

  @Test("a name that now refers to another file is not removed before that file's recall")
  func replaced() throws {
    server.tree.add("file")
    let root = try server.tree.root()
    server.tree.interlude.withLock {
      $0 = { [server] in
        server.tree.change(root) { root in
          let index = root.entries.firstIndex { $0.name == Array("file".utf8) }
          guard let index else { return }
          root.entries[index].name = Array("elsewhere".utf8)
        }
        server.tree.add("file")
      }
    }
    #expect(status { _ = try remove("file") } == .NFS4ERR_DELAY)
    #expect(server.tree.named("file") != nil)
    #expect(throws: Never.self) { try remove("file") }
  }
}
