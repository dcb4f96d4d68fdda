import NFSServer
import NFSv4
import Testing

/// Tests that a change that is certain to fail recalls nothing from the file's readers.
@Suite struct RefusedChangeTests {
  private let server = TestServer()
  private let other: TestClient
  private let file: MemoryTree.Object
  private let root: MemoryTree.Object

  init() throws {
    file = server.tree.add("file", mode: 0o644, uid: 1000)
    root = try server.tree.root()
    try server.addPeer()
    let reader = try TestClient(server, "reader")
    let open = try reader.open(file)
    _ = try #require(open.delegationStateid)
    _ = try reader.layout(file, open.stateid)
    other = try TestClient(server, "other", uid: 4242)
    _ = server.directives()
  }

  /// Returns the status of each operation that changes the file.
  private func replies() -> [Nfsstat4] {
    let name = Array("file".utf8)
    let changes: [() throws -> Void] = [
      { try self.other.setattr(self.file, .mode(0o777)) },
      { try self.other.setattr(self.file, .size(0)) },
      { try self.other.run(REMOVE.self, REMOVE4args(target: name), on: self.root) },
      {
        var results = try self.other.compound {
          $0.append(PUTFH.self, PUTFH4args(object: self.root.handle))
          $0.append(SAVEFH.self, Void4())
          $0.append(RENAME.self, RENAME4args(oldname: name, newname: Array("new".utf8)))
        }
        _ = try results.next(PUTFH.self)
        _ = try results.next(SAVEFH.self)
        _ = try results.next(RENAME.self)
      },
      {
        var results = try self.other.compound {
          $0.append(PUTFH.self, PUTFH4args(object: self.file.handle))
          $0.append(SAVEFH.self, Void4())
          $0.append(PUTFH.self, PUTFH4args(object: self.root.handle))
          $0.append(LINK.self, LINK4args(newname: Array("new".utf8)))
        }
        _ = try results.next(PUTFH.self)
        _ = try results.next(SAVEFH.self)
        _ = try results.next(PUTFH.self)
        _ = try results.next(LINK.self)
      },
    ]
    return changes.map { status($0) }
  }

  @Test("a change without permission recalls nothing")
  func forbidden() {
    #expect(
      replies() == [
        .NFS4ERR_PERM, .NFS4ERR_ACCESS, .NFS4ERR_ACCESS, .NFS4ERR_ACCESS, .NFS4ERR_ACCESS,
      ])
    #expect(server.directives().isEmpty)
  }

  @Test("a change in a read-only export recalls nothing")
  func readOnly() {
    server.tree.setReadOnly()
    #expect(replies().allSatisfy { $0 == .NFS4ERR_ROFS })
    #expect(server.directives().isEmpty)
  }

  @Test("removing another user's file from a sticky directory recalls nothing")
  func sticky() throws {
    server.tree.change(root) { $0.mode = 0o1777 }
    let name = REMOVE4args(target: Array("file".utf8))
    let removal = { try self.other.run(REMOVE.self, name, on: self.root) }
    #expect(status { _ = try removal() } == .NFS4ERR_ACCESS)
    #expect(server.directives().isEmpty)
    // If the removal is permitted, the readers' state is recalled first.
    server.tree.change(root) { $0.mode = 0o777 }
    #expect(status { _ = try removal() } == .NFS4ERR_DELAY)
    #expect(server.directives().map(\.kind).contains("delegation"))
  }
}
