import Dispatch
import Glibc
import NFSv4
import Support
import Testing
import VFS

@testable import Exports
@testable import LocalDisk
@testable import TestTree

/// Tests adding, removing and changing exports while clients use them.
@Suite struct ReloadingTests {
  private let fixture: TreeFixture

  init() throws {
    fixture = try TreeFixture()
    try fixture.directory("other")
    try fixture.file("other/inside", "theirs")
    try fixture.file("export/f", "ours")
  }

  private func export(
    _ pseudo: String, _ directory: String = "export", isWritable: Bool = false,
    _ isAllowed: @escaping @Sendable (HostAddress) -> Bool = { _ in true }
  ) -> ExportDefinition {
    ExportDefinition(
      path: fixture.path(directory), pseudo: pseudo, squash: .none, isWritable: isWritable,
      isClientAllowed: isAllowed)
  }

  private func text(of file: PosixFile, _ tree: PosixTree) throws -> String {
    var bytes = [UInt8](repeating: 0, count: 100)
    let count = try bytes.withUnsafeMutableBytes { try tree.read(file, at: 0, into: $0) }
    return String(decoding: bytes[..<count], as: UTF8.self)
  }

  @Test("an unchanged export keeps its handles and open files when other exports change")
  func staying() throws {
    let tree = try fixture.tree([export("/a"), export("/gone", "other")])
    let object = try tree.walk("a/f")
    let file = try tree.open(object, for: rootCaller)
    let change = try tree.exported.attributes(of: try tree.exported.root(), mask: Bitmap4()).change
    #expect(try tree.exported.reload([export("/new/b", "other"), export("/a")]) == (1, 1))
    #expect(try tree.object(object.handle, for: rootCaller) === object)
    #expect(try text(of: file, tree) == "ours")
    #expect(try tree.exported.names(try tree.exported.root()) == ["a", "new"])
    #expect(try tree.content(try tree.walk("new/b/inside")) == "theirs")
    #expect(
      try tree.exported.attributes(of: try tree.exported.root(), mask: Bitmap4()).change != change)
  }

  @Test(
    "a mount over an export's path is detected, and served after the next reload",
    .needs(.tmpfs))
  func mountedOver() throws {
    let exports = [export("/a"), export("/b", "other")]
    let tree = try fixture.tree(exports)
    #expect(tree.exported.serves(exports))
    let mount = try #require(TestMount("tmpfs", on: fixture.path("other")))
    #expect(!tree.exported.serves(exports))
    #expect(try tree.names(try tree.walk("b")) == ["inside"])
    #expect(try tree.exported.reload(exports) == (1, 1))
    #expect(try tree.names(try tree.walk("b")) == [])
    #expect(tree.exported.serves(exports))
    withExtendedLifetime(mount) {}
  }

  @Test("handles of a removed export get NFS4ERR_STALE, even while its files are open")
  func withdrawn() throws {
    let tree = try fixture.tree([export("/a"), export("/b", "other")])
    let root = try tree.walk("b").handle
    let object = try tree.walk("b/inside")
    let file = try tree.open(object, for: rootCaller)
    #expect(try tree.exported.reload([export("/a")]) == (0, 1))
    for handle in [root, object.handle] {
      #expect(
        tree.status { () throws(Nfsstat4) in try tree.object(handle, for: rootCaller) }
          == .NFS4ERR_STALE)
    }
    #expect(tree.status { () throws(Nfsstat4) in try tree.walk("b") } == .NFS4ERR_NOENT)
    // The handles become valid again when the export returns, even if a file stayed open.
    #expect(try tree.exported.reload([export("/a"), export("/b", "other")]) == (1, 0))
    #expect(try tree.content(try tree.object(object.handle, for: rootCaller)) == "theirs")
    let found = try tree.walk("b/inside")
    #expect(try tree.object(found.handle, for: rootCaller) === found)
    withExtendedLifetime(file) {}
  }

  @Test("handles become stale when an export is pointed at another directory")
  func otherDirectory() throws {
    let tree = try fixture.tree([export("/a"), export("/b", "other")])
    let (root, object) = (try tree.walk("b").handle, try tree.walk("b/inside"))
    let file = try tree.open(object, for: rootCaller)
    try fixture.directory("third")
    let moved = [export("/a"), export("/b", "third")]
    #expect(try tree.exported.reload(moved) == (1, 1))
    let later = try fixture.tree(moved)
    for tree in [tree, later] {
      for handle in [root, object.handle] {
        #expect(
          tree.status { () throws(Nfsstat4) in try tree.object(handle, for: rootCaller) }
            == .NFS4ERR_STALE)
      }
      #expect(try tree.names(try tree.walk("b")) == [])
    }
    let new = try tree.walk("b").handle
    #expect(try later.walk("b").handle == new)
    // This also holds when the previous directory is exported again: excluded clients must not be
    // able to wait for that.
    try later.exported.reload([export("/b", "other")])
    #expect(try later.content(try later.walk("b/inside")) == "theirs")
    for handle in [new, object.handle] {
      #expect(
        later.status { () throws(Nfsstat4) in try later.object(handle, for: rootCaller) }
          == .NFS4ERR_STALE)
    }
    withExtendedLifetime(file) {}
  }

  @Test("a renamed directory that is exported under its new path keeps its handles")
  func renamedDirectory() throws {
    let tree = try fixture.tree([export("/b", "other")])
    let object = try tree.walk("b/inside")
    let file = try tree.open(object, for: rootCaller)
    rename(fixture.path("other"), fixture.path("renamed"))
    try tree.exported.reload([export("/b", "renamed")])
    // This also holds while a file is open.
    #expect(try tree.cachedObject(object.handle, for: rootCaller) == nil)
    #expect(try text(of: file, tree) == "theirs")
    #expect(try tree.content(try tree.object(object.handle, for: rootCaller)) == "theirs")
  }

  @Test("changes to allowed clients and write access apply as soon as they are reloaded")
  func rules() throws {
    let tree = try fixture.tree([export("/")])
    let object = try tree.walk("f")
    #expect(tree.writer.isReadOnly(object, for: rootCaller))
    try tree.exported.reload([export("/", isWritable: true)])
    let file = try tree.open(object, access: .write, ownerOverride: false, for: rootCaller)
    try tree.put("more", at: 4, to: file)
    #expect(fixture.content("f") == "oursmore")
    try tree.exported.reload([export("/")])
    // A file that was opened for writing earlier can no longer be written.
    #expect(
      tree.status { () throws(Nfsstat4) in try tree.put("x", at: 0, to: file) } == .NFS4ERR_ROFS)
    try tree.exported.reload([export("/") { $0 == [10, 0, 0, 1] }])
    #expect(
      tree.status { () throws(Nfsstat4) in try tree.object(object.handle, for: rootCaller) }
        == .NFS4ERR_ACCESS)
    let friend = caller(0, 0, address: [10, 0, 0, 1])
    #expect(try tree.object(object.handle, for: friend) === object)
  }

  @Test(
    "an open file follows a new mapping of its user, and a new mode unless the user owns it",
    .needsRoot)
  func openFiles() throws {
    try fixture.file("export/secret", mode: 0o600)
    try fixture.file("export/shared", mode: 0o666, uid: 1000)
    var definition = export("/", isWritable: true)
    definition.match = nil
    let tree = try fixture.tree([definition])
    let opens = try [("secret", rootCaller), ("shared", alice), ("shared", bob)].map { name, user in
      let object = try tree.walk(name)
      return (
        try tree.open(object, access: [.read, .write], ownerOverride: false, for: user), object,
        user
      )
    }
    func usable(_ access: FileAccess) throws -> [Bool] {
      try opens.map { try tree.mayUse($0, of: $1, access, for: $2) }
    }
    #expect(try usable(.write) == [true, true, true])
    definition.clients[0].squash = .root
    try tree.exported.reload([definition])
    #expect(try usable(.read) == [false, true, true])
    chmod(fixture.path("export/shared"), 0o004)
    #expect(try [usable(.read), usable(.write)] == [[false, true, true], [false, true, false]])
  }

  @Test("each change increases the change attribute in an export that became writable")
  func becomingWritable() throws {
    for kind in FileSystemKind.available {
      let fixture = try TreeFixture(on: kind)
      try fixture.file("export/f")
      let definition = ExportDefinition(path: fixture.export, pseudo: "/", squash: .none)
      let tree = try fixture.tree([definition])
      let object = try tree.walk("f")
      var last = try tree.change(of: object)
      var writable = definition
      writable.clients[0].access = .readWrite
      try tree.exported.reload([writable])
      let file = try tree.open(object, access: .write, ownerOverride: false, for: rootCaller)
      for round in 0..<50 {
        try tree.put("x", at: UInt64(round), to: file)
        let change = try tree.change(of: object)
        #expect(change > last, "\(kind)")
        last = change
      }
    }
  }

  @Test("a missing directory holds up no other export, at a reload or at a start")
  func missingDirectory() throws {
    let tree = try fixture.tree([export("/a"), export("/b", "other")]).exported
    let (kept, lost) = (try tree.walk("a/f").handle, try tree.walk("b/inside").handle)
    try fixture.shell("mv other moved")
    let exports = [export("/a") { $0 == [10, 0, 0, 1] }, export("/b", "other")]
    let friend = caller(0, 0, address: [10, 0, 0, 1])
    try tree.reload(exports)
    for tree in [tree, try fixture.tree(exports).exported] {
      #expect(throws: Nfsstat4.NFS4ERR_ACCESS) { try tree.object(kept, for: rootCaller) }
      #expect(throws: Nfsstat4.NFS4ERR_STALE) { try tree.object(lost, for: friend) }
      #expect(throws: Nfsstat4.NFS4ERR_NOENT) { try tree.walk("b", for: friend) }
      #expect(try tree.names(try tree.root(), for: friend) == ["a"])
      #expect(tree.problems.active.map(\.kind) == ["export_unavailable"])
    }

    let change = try tree.change(of: tree.root())
    try fixture.shell("mv moved other")
    let started = DispatchSemaphore(value: 0)
    tree.startWaitingExports { started.signal() }
    try #require(started.wait(timeout: .now() + 120) == .success)
    #expect(try tree.content(try tree.object(lost, for: rootCaller)) == "theirs")
    #expect(try tree.change(of: tree.root()) != change)
    #expect(tree.problems.active.isEmpty)
  }

  @Test("a reload with a malformed pseudo path keeps the current exports")
  func impossible() throws {
    let tree = try fixture.tree([export("/a")]).exported
    let handle = try tree.walk("a/f").handle
    let wrong = ExportDefinition(path: "/", pseudo: "/b/../a")
    #expect(throws: StorageError.self) { try tree.reload([wrong]) }
    #expect(try tree.object(handle, for: rootCaller).handle == handle)
    #expect(try tree.names(try tree.root()) == ["a"])
  }

  @Test("a client's next change does not hide that an export was added to its directory")
  func notAtomic() throws {
    let tree = try fixture.tree([export("/", isWritable: true)])
    #expect(try tree.make("a").directoryChange.atomic)
    try tree.exported.reload([export("/", isWritable: true), export("/x", "other")])
    #expect(try !tree.make("b").directoryChange.atomic)
  }

  @Test("a root export's change attribute changes when exports below it are added or removed")
  func overlay() throws {
    let tree = try fixture.tree([export("/")])
    let before = try #require(
      try tree.attributes(of: try tree.root(), mask: Bitmap4()).change)
    try tree.exported.reload([export("/"), export("/x", "other")])
    let after = try #require(try tree.attributes(of: try tree.root(), mask: Bitmap4()).change)
    #expect(after > before)
    #expect(try tree.names(try tree.root()) == ["f", "x"])
    try tree.exported.reload([export("/")])
    #expect(try #require(try tree.attributes(of: try tree.root(), mask: Bitmap4()).change) > after)
    #expect(try tree.names(try tree.root()) == ["f"])
  }
}
