import NFSServer
import NFSv4
import NIOCore
import Testing

/// Tests LINK (RFC 8881 §18.9), including these errors:
///
/// | error | cause |
/// |---|---|
/// | NFS4ERR_ACCESS, _ROFS | the directory is not writable |
/// | NFS4ERR_BADCHAR, _BADNAME, _INVAL, _NAMETOOLONG | a bad name |
/// | NFS4ERR_DELAY | other clients hold state that must be recalled |
/// | NFS4ERR_EXIST | the name already exists |
/// | NFS4ERR_ISDIR | the source is a directory |
/// | NFS4ERR_NOFILEHANDLE, _NOTDIR, _STALE | a bad saved or current filehandle |
/// | NFS4ERR_XDEV, _MLINK | different file systems; too many links (see the file tree's tests) |
@Suite struct LINKTests {
  private let server = TestServer()
  private let client: TestClient
  private let root: MemoryTree.Object

  init() throws {
    client = try TestClient(server)
    root = try server.tree.root()
    server.tree.change(root) { $0.mode = 0o777 }
  }

  private func refusal(
    _ object: MemoryTree.Object, as name: String = "new", in directory: MemoryTree.Object? = nil
  ) -> Nfsstat4 {
    status {
      try client.run(
        LINK.self, LINK4args(newname: Array(name.utf8)), saved: object, on: directory ?? root)
    }
  }

  @Test("LINK adds a name for the file and changes the directory's change attribute")
  func linked() throws {
    let file = server.tree.add("file")
    let change = try client.run(
      LINK.self, LINK4args(newname: Array("new".utf8)), saved: file, on: root
    ).cinfo
    #expect(change.after > change.before)
    #expect(server.tree.named("new")?.handle == file.handle)
    #expect(server.tree[file]?.linkCount == 2)
  }

  @Test("LINK rejects invalid sources, names and target directories")
  func refusals() throws {
    let file = server.tree.add("file")
    let directory = server.tree.add("dir", .NF4DIR, mode: 0o755)
    #expect(refusal(directory) == .NFS4ERR_ISDIR)
    #expect(refusal(file, in: file) == .NFS4ERR_NOTDIR)
    #expect(refusal(file, as: "file") == .NFS4ERR_EXIST)
    #expect(refusal(file, as: ".") == .NFS4ERR_BADNAME)
    #expect(refusal(file, in: directory) == .NFS4ERR_ACCESS)
    let arguments = LINK4args(newname: [1])
    #expect(status { try client.run(LINK.self, arguments, on: root) } == .NFS4ERR_NOFILEHANDLE)
    #expect(status { try client.run(LINK.self, arguments) } == .NFS4ERR_NOFILEHANDLE)
    server.tree.setReadOnly()
    #expect(refusal(file) == .NFS4ERR_ROFS)
  }

  @Test("LINK recalls other clients' delegations first")
  func held() throws {
    let other = try TestClient(server, "other")
    let file = server.tree.add("file")
    let held = try other.open(file).delegationStateid
    #expect(refusal(file) == .NFS4ERR_DELAY)
    try other.giveBack(file, held)
    #expect(refusal(file) == .NFS4_OK)
  }
}
