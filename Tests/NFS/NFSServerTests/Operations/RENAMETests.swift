import NFSServer
import NFSv4
import NIOCore
import Testing

/// Tests RENAME (RFC 8881 §18.26), including these errors:
///
/// | error | cause |
/// |---|---|
/// | NFS4ERR_ACCESS, _ROFS | a directory is not writable |
/// | NFS4ERR_BADCHAR, _BADNAME, _INVAL, _NAMETOOLONG | a bad name |
/// | NFS4ERR_DELAY | state must be recalled, or a name now refers to another file |
/// | NFS4ERR_EXIST | the target has another type or is a non-empty directory |
/// | NFS4ERR_NOENT | the source does not exist |
/// | NFS4ERR_NOFILEHANDLE, _NOTDIR, _STALE | a bad saved or current filehandle |
/// | NFS4ERR_XDEV | different file systems (see the file tree's tests) |
@Suite struct RENAMETests {
  private let server = TestServer()
  private let client: TestClient
  private let root: MemoryTree.Object

  init() throws {
    client = try TestClient(server)
    root = try server.tree.root()
    server.tree.change(root) { $0.mode = 0o777 }
  }

  @discardableResult
  private func rename(
    _ name: String, _ newName: String, from source: MemoryTree.Object? = nil,
    to target: MemoryTree.Object? = nil
  ) throws -> RENAME4resok {
    try client.run(
      RENAME.self, RENAME4args(oldname: Array(name.utf8), newname: Array(newName.utf8)),
      saved: source ?? root, on: target ?? root)
  }

  @Test("RENAME replaces the target and changes both directories")
  func renamed() throws {
    let directory = server.tree.add("dir", .NF4DIR, mode: 0o777)
    let file = server.tree.add("file")
    server.tree.add("old", in: directory.id)
    let change = try rename("file", "old", to: directory)
    #expect(change.sourceCinfo.after > change.sourceCinfo.before)
    #expect(change.targetCinfo.after > change.targetCinfo.before)
    #expect(server.tree.named("file") == nil)
    #expect(server.tree.named("old", in: directory.id)?.handle == file.handle)
  }

  @Test("RENAME rejects a target of another type and a missing source")
  func refusals() throws {
    let full = server.tree.add("full", .NF4DIR, mode: 0o777)
    server.tree.add("entry", in: full.id)
    server.tree.add("dir", .NF4DIR)
    let file = server.tree.add("file")
    #expect(status { try rename("file", "dir") } == .NFS4ERR_EXIST)
    #expect(status { try rename("dir", "file") } == .NFS4ERR_EXIST)
    #expect(status { try rename("dir", "full") } == .NFS4ERR_EXIST)
    #expect(status { try rename("none", "new") } == .NFS4ERR_NOENT)
    #expect(status { try rename("file", "..") } == .NFS4ERR_BADNAME)
    #expect(status { try rename("file", "new", to: file) } == .NFS4ERR_NOTDIR)
    #expect(status { try rename("file", "new", from: file) } == .NFS4ERR_NOTDIR)
    let arguments = RENAME4args(oldname: [1], newname: [2])
    #expect(status { try client.run(RENAME.self, arguments) } == .NFS4ERR_NOFILEHANDLE)
    #expect(status { try client.run(RENAME.self, arguments, on: root) } == .NFS4ERR_NOFILEHANDLE)
    server.tree.change(full) { $0.mode = 0o755 }
    #expect(status { try rename("file", "new", to: full) } == .NFS4ERR_ACCESS)
    server.tree.setReadOnly()
    #expect(status { try rename("file", "new") } == .NFS4ERR_ROFS)
  }

  @Test("RENAME recalls the delegations of source and target in parallel first")
  func held() throws {
    let other = try TestClient(server, "other")
    let (file, old) = (server.tree.add("file"), server.tree.add("old"))
    let held = try [file, old].map { try other.open($0).delegationStateid }
    #expect(status { try rename("file", "old") } == .NFS4ERR_DELAY)
    #expect(server.directives().map(\.kind) == ["delegation", "delegation"])
    try other.giveBack(file, held[0])
    #expect(status { try rename("file", "old") } == .NFS4ERR_DELAY)
    #expect(server.tree.named("file") != nil)
    try other.giveBack(old, held[1])
    try rename("file", "old")
    // No pending change remains that would block new delegations.
    server.tree.change(file) { $0.isSettled = true }
    server.pass(.seconds(20))
    server.tick()
    #expect(try other.open(file, owner: "again").delegationStateid != nil)
  }

  @Test("a target that appears concurrently is not replaced before its own recall")
  func appeared() throws {
    server.tree.add("file")
    server.tree.interlude.withLock { $0 = { [server] in server.tree.add("new") } }
    #expect(status { try rename("file", "new") } == .NFS4ERR_DELAY)
    #expect(throws: Never.self) { try rename("file", "new") }
  }

  @Test("both names are validated before the source is looked up")
  func namesFirst() {
    #expect(status { try rename("missing", "") } == .NFS4ERR_INVAL)
    #expect(status { try rename("missing", "..") } == .NFS4ERR_BADNAME)
  }
}
