import Dispatch
import Glibc
import Logging
import NFSv4
import Support
import TestSupport
import Testing

@testable import Exports
@testable import LocalDisk
@testable import TestTree

extension TreeFixture {
  /// Checks that neither a standby nor a leader accepts a directory.
  fileprivate func expectRefusal(
    of name: String, options: PosixTree.Options = .init(), because reason: String
  ) {
    let standby = #expect(throws: StorageError.self) {
      try PosixTree.checkPortability(
        of: self.definitions(name), store: SharedDirectory(self), options: options)
    }
    let elected = #expect(throws: StorageError.self) {
      _ = try self.leader(of: name, options: options)
    }
    let message: String = standby?.description ?? ""
    #expect(message.contains(reason))
    #expect(elected == standby)
  }
}

/// Exports that another MDS takes over. `FilerFailoverTests` covers separate machines.
@Suite(.needsRoot, .needs(.tmpfs)) struct PortabilityTests {
  @Test("a single MDS's handles and change attributes stay valid in a shared store")
  func imported() throws {
    let fixture = try TreeFixture(on: .tmpfs)
    try fixture.file("export/f")
    let single = try fixture.tree(fixture.definitions("export"))
    let file = try single.walk("data/f")
    let change = try single.change(of: file)
    for (name, bytes) in try TreeDocuments.read(inStateDirectory: fixture.state) {
      try SharedDirectory(fixture).replace(name, with: bytes)
    }
    var times: [Nfstime4?] = []
    for _ in 0..<2 {
      let tree = try fixture.leader()
      #expect(try tree.change(of: tree.object(file.handle, for: rootCaller)) == change)
      let root = try tree.exported.root()
      times.append(try tree.exported.attributes(of: root, mask: Bitmap4()).timeModify)
    }
    #expect(times[0] == times[1])
  }

  @Test("another directory is refused until the leader has reloaded with it")
  func otherDirectory() throws {
    let fixture = try TreeFixture(on: .tmpfs)
    try fixture.shell("mkdir export/a; cp -a export/a export/b")
    let leader = try fixture.leader(of: "export/a")
    fixture.expectRefusal(of: "export/b", because: "not the directory")
    try leader.exported.reload(fixture.definitions("export/b"))
    fixture.expectRefusal(of: "export/a", because: "not the directory")
    _ = try fixture.leader(of: "export/b")
  }

  @Test("a directory that was removed or replaced keeps no server from leading")
  func removedDirectory() throws {
    let fixture = try TreeFixture(on: .tmpfs)
    try fixture.shell("mkdir -p export/a/b")
    let old = try fixture.leader(of: "export/a/b").walk("data").handle
    fixture.expectRefusal(of: "export/a/typo", because: "cannot be opened")
    try fixture.shell("mv export/a export/old; mkdir -p export/a/b")
    let successor = try fixture.leader(of: "export/a/b")
    _ = try successor.walk("data")
    #expect(throws: Nfsstat4.NFS4ERR_STALE) { try successor.object(old, for: rootCaller) }
    try fixture.shell("rm -r export/a")
    try PosixTree.checkPortability(
      of: fixture.definitions("export/a/b"), store: SharedDirectory(fixture))
    #expect(try fixture.leader(of: "export/a/b").exported.unavailable.count == 1)
  }

  @Test(
    "a server does not lead if it has mounted something else on the way to an export",
    arguments: ["export/a": "cannot be opened", "export/a/b": "not the directory"])
  func otherMount(point: String, reason: String) throws {
    let fixture = try TreeFixture(on: .tmpfs)
    try fixture.shell("mkdir -p export/a/b export/empty")
    _ = try fixture.leader(of: "export/a/b")
    try fixture.shell("mount --bind export/empty \(point)")
    defer { try? fixture.shell("umount -l \(point)") }
    fixture.expectRefusal(of: "export/a/b", because: reason)
  }

  @Test("a local file system is refused on another machine, and gets a new generation at a reboot")
  func localFileSystem() throws {
    let fixture = try TreeFixture(on: .tmpfs)
    let first = try fixture.leader()
    let change = try first.change(of: first.walk("data"))
    var options = PosixTree.Options()
    options.bootID = "another boot"
    let rebooted = try fixture.leader(options: options)
    #expect(try rebooted.change(of: rebooted.walk("data")) > change)
    options.bootID = "a third boot"
    options.hostName = "a clone"
    fixture.expectRefusal(of: "export", options: options, because: "local file system")
  }

  @Test("the path index and unsupported types are refused, also by a reload", .needs(.ramfs))
  func unportable() throws {
    let (fixture, other) = (try TreeFixture(on: .tmpfs), try TreeFixture(on: .ramfs))
    fixture.expectRefusal(of: "export", options: Mode.indexed.options, because: "index")
    other.expectRefusal(of: "export", because: "ramfs")
    let leader = try fixture.leader()
    let exports =
      fixture.definitions("export") + [ExportDefinition(path: other.export, pseudo: "/b")]
    try leader.exported.reload(exports)
    let successor = try PosixTree(
      exports: exports, stateDirectory: fixture.state, store: SharedDirectory(fixture),
      logger: Logger(label: "test") { _ in SwiftLogNoOpLogHandler() })
    for tree in [leader, successor] {
      #expect(tree.exported.unavailable.map(\.pseudo) == ["/b"])
    }
  }

  @Test("a nested mount is served only as its own export")
  func nestedMount() throws {
    let fixture = try TreeFixture(on: .tmpfs)
    try fixture.directory("export/below")
    let below = try #require(TestMount("tmpfs", on: fixture.path("export/below")))
    defer { below.unmount() }
    let tree = try fixture.leader()
    let status = tree.status { () throws(Nfsstat4) in try tree.walk("data/below") }
    #expect(status == .NFS4ERR_ACCESS)
    #expect(tree.problems.active.map(\.kind) == ["nested_mount_refused"])
    let local = ExportDefinition(path: below.path, pseudo: "/data/below")
    try tree.exported.reload(fixture.definitions("export") + [local])
    _ = try tree.walk("data/below")
  }

  @Test(
    "a document that cannot be read from a shared store is not treated as missing",
    arguments: ["filehandle.key", "export-roots.json", "exports.json", "generations.json"])
  func unreadable(name: String) throws {
    let fixture = try TreeFixture(on: .tmpfs)
    var store = SharedDirectory(fixture)
    store.admits = { $0 != name }
    let failing = store
    #expect(throws: StorageError.self) { _ = try fixture.leader(store: failing) }
  }

  @Test("a filehandle key that was deleted from a shared store is not replaced")
  func deletedKey() throws {
    let fixture = try TreeFixture(on: .tmpfs)
    _ = try fixture.leader()
    try SharedDirectory(fixture).remove(FilehandleKey.document)
    #expect(throws: StorageError.self) { _ = try fixture.leader() }
  }
}
