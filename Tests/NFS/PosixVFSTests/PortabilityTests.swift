import Dispatch
import Glibc
import Logging
import NFSv4
import Support
import TestSupport
import Testing

@testable import PosixVFS
@testable import TestTree

extension TreeFixture {
  /// Checks that neither a standby nor a leader accepts a directory.
  fileprivate func expectRefusal(
    of name: String, options: PosixTree.Options = .init(), because reason: String
  ) {
    let standby = #expect(throws: PosixTreeError.self) {
      try PosixTree.checkPortability(
        of: self.definitions(name), store: SharedDirectory(self), options: options)
    }
    let elected = #expect(throws: PosixTreeError.self) {
      _ = try self.leader(of: name, options: options)
    }
    let message: String = standby?.description ?? ""
    #expect(message.contains(reason))
    #expect(elected == standby)
  }
}

/// Exports that another MDS takes over. `FilerFailoverTests` covers separate machines.
@Suite(.needsRoot, .needs(.tmpfs)) struct PortabilityTests {
  @Test("another cluster is found if it exports a directory above or below, by any path")
  func overlap() throws {
    let fixture = try TreeFixture(on: .tmpfs)
    try fixture.shell(
      "mkdir -p export/a/b/c export/ab point; ln -s export/a/b link; mount --bind export/a/b point")
    defer { try? fixture.shell("umount --lazy point") }
    _ = try fixture.leader(of: "export/a")
    let unrelated = ["export", "export/a", "export/a/b", "export/ab", "link", "point/c"].filter {
      PosixTree.firstExport(of: fixture.definitions($0), servedFrom: SharedDirectory(fixture))
        == nil
    }
    #expect(unrelated == ["export/ab"])
  }

  @Test("a filer is recognized by its address under another name")
  func filerAlias() throws {
    let fixture = try TreeFixture(on: .tmpfs)
    let export = fixture.definitions("export")[0]
    let root = try Linux.open(path: export.path, flags: Linux.pathFlag)
    var first = try PortableRoot(root, of: export, options: PosixTree.Options())
    var second = first
    second.fileSystem = "nfs4 from alias"
    #expect(!first.overlaps(second))
    (first.filer, second.filer) = ("192.0.2.1", "192.0.2.1")
    #expect(first.overlaps(second))
  }

  @Test(
    "a directory has the same place however its file system is mounted",
    arguments: [
      "/ /m/b rw - nfs4 [::1]:/a/b", "/ /m rw - ceph u@id.fs=/a", "/a /m rw - gfs2 /dev/x",
    ])
  func place(line: String) {
    let mount = MountInfo(line: "1 0 0:9 \(line) rw".utf8, detailed: 1)
    #expect(mount?.place(of: "/m/b/c") == ["a", "b", "c"])
  }

  @Test("a single MDS's handles and change attributes stay valid in a shared store")
  func imported() throws {
    let fixture = try TreeFixture(on: .tmpfs)
    try fixture.file("export/f")
    let single = try fixture.tree(fixture.definitions("export"))
    let file = try single.walk("data/f")
    let change = try single.change(of: file)
    for (name, bytes) in try PosixTree.documents(inStateDirectory: fixture.state) {
      try SharedDirectory(fixture).replace(name, with: bytes)
    }
    var times: [Nfstime4?] = []
    for _ in 0..<2 {
      let tree = try fixture.leader()
      #expect(try tree.change(of: tree.object(file.handle, for: rootCaller)) == change)
      times.append(try tree.attributes(of: tree.root(), mask: Bitmap4()).timeModify)
    }
    #expect(times[0] == times[1])
  }

  @Test("another directory is refused until the leader has reloaded with it")
  func otherDirectory() throws {
    let fixture = try TreeFixture(on: .tmpfs)
    try fixture.shell("mkdir export/a; cp -a export/a export/b")
    let leader = try fixture.leader(of: "export/a")
    fixture.expectRefusal(of: "export/b", because: "not the directory")
    try leader.registry.reload(fixture.definitions("export/b"))
    fixture.expectRefusal(of: "export/a", because: "not the directory")
    _ = try fixture.leader(of: "export/b")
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
    #expect(throws: PosixTreeError.self) {
      _ = try leader.registry.reload(other.definitions("export"))
    }
    #expect(leader.registry.serves(fixture.definitions("export")))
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
    try tree.registry.reload(fixture.definitions("export") + [local])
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
    #expect(throws: PosixTreeError.self) { _ = try fixture.leader(store: failing) }
  }

  @Test("a filehandle key that was deleted from a shared store is not replaced")
  func deletedKey() throws {
    let fixture = try TreeFixture(on: .tmpfs)
    _ = try fixture.leader()
    try SharedDirectory(fixture).remove(FilehandleKey.document)
    #expect(throws: PosixTreeError.self) { _ = try fixture.leader() }
  }
}
