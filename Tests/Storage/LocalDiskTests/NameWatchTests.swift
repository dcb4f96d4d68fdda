import Foundation
import Glibc
import NFSv4
import TestSupport
import Testing

@testable import Exports
@testable import Linux
@testable import LocalDisk
@testable import TestTree

@Suite struct NameWatchTests {
  /// An export with the directory `d`, which contains the file `old`.
  private struct Scene {
    let fixture: TreeFixture
    let tree: PosixTree
    let object: PosixObject
    let directory: PosixObject.File

    init(on kind: FileSystemKind = .local, watchLimit: Int = 100) throws {
      fixture = try TreeFixture(on: kind)
      try fixture.directory("export/d")
      try fixture.file("export/d/old")
      var options = PosixTree.Options()
      options.watchedDirectoryLimit = watchLimit
      tree = try fixture.tree(
        [ExportDefinition(path: fixture.export, pseudo: "/", squash: .none, isWritable: true)],
        options)
      object = try tree.walk("d")
      let file = object.backing
      directory = file
    }

    func path(_ name: String) -> String { fixture.path("export/d/" + name) }

    /// Makes a subdirectory as the server does, and runs `meanwhile` before that has ended.
    @discardableResult
    func change(_ name: String = "mine", meanwhile: () -> Void = {}) throws -> ChangeInfo4 {
      try tree.changes.changing([.create(bytes(name))], in: directory) {
        mkdir(path(name), 0o755)
        meanwhile()
      }.change
    }
  }

  @Test(
    "each undisturbed change of names is atomic, and starts where the previous one ended",
    arguments: FileSystemKind.available)
  func alone(kind: FileSystemKind) throws {
    let scene = try Scene(on: kind)
    let (tree, directory) = (scene.tree, scene.object)
    func rename(_ name: String, to new: String, in target: PosixObject) throws -> ChangeInfo4 {
      let result = try tree.mutator.rename(
        bytes(name), in: directory, to: bytes(new), in: target, expecting: .anything,
        replacing: .anything, for: rootCaller)
      #expect(result.target.atomic)
      return result.source
    }
    var last = try tree.change(of: directory)
    let file = try tree.make("a", "text", in: directory)
    let changes = [
      file.directoryChange,
      try tree.mutator.link(file.object, as: bytes("b"), in: directory, for: rootCaller),
      try tree.mutator.makeNode(
        .dir, named: bytes("c"), in: directory, attributes: modeOnly(0o2755), for: rootCaller
      ).directoryChange,
      try rename("a", to: "old", in: directory), try rename("b", to: "b", in: tree.root()),
      try tree.mutator.remove(bytes("c"), in: directory, expecting: .anything, for: rootCaller),
    ]
    for change in changes {
      #expect(change.atomic && change.before == last && change.after > last)
      last = change.after
    }
    tree.changes.names.expire(uptime: HostClock.uptime + NameWatch.idleSeconds)
    #expect(tree.changes.names.count == 0)
    #expect(try tree.change(of: directory) == last)
  }

  @Test("a change is not atomic if another change to the directory overlaps it")
  func overlapped() throws {
    let scene = try Scene()
    #expect(try scene.change("a") { chmod(scene.path("old"), 0o600) }.atomic)
    #expect(try !scene.change("b") { unlink(scene.path("old")) }.atomic)
    #expect(try !scene.change("c") { chmod(scene.path("."), 0o700) }.atomic)
    let replaced = try scene.change("d") {
      rmdir(scene.path("d"))
      mkdir(scene.path("d"), 0o755)
    }
    #expect(!replaced.atomic)
    var inner: ChangeInfo4?
    let outer = try scene.change("e") { inner = try? scene.change("f") }
    #expect(!outer.atomic && inner?.atomic == false)
    let inspector = try PosixInspector(scene.object, in: scene.tree)
    #expect(try !scene.change("g") { inspector.advanceChange() }.atomic)
    #expect(try scene.change("h").atomic)
  }

  @Test("a rename is not atomic if inotify merges a local rename with it")
  func merged() throws {
    let scene = try Scene()
    try scene.fixture.file("export/other")
    let result = try scene.tree.mutator.moving(
      Linux.status(of: bytes("old"), in: scene.directory.descriptor),
      from: (bytes("old"), scene.directory), to: (bytes("new"), scene.directory)
    ) {
      rename(scene.path("old"), scene.path("new"))
      rename(scene.path("../other"), scene.path("new"))
    }
    #expect(!result.source.atomic && !result.target.atomic)
  }

  @Test(
    "a local change in the same tick gives the directory a higher change attribute",
    arguments: FileSystemKind.available)
  func late(kind: FileSystemKind) throws {
    let scene = try Scene(on: kind)
    for round in 0..<60 {
      let claimed = try scene.change()
      rmdir(scene.path("mine"))
      if round % 3 == 0 { scene.tree.changes.names.expire(uptime: .max) }
      let next =
        try round % 2 == 0 ? scene.tree.change(of: scene.object) : scene.change("\(round)").before
      #expect(claimed.atomic && next > claimed.after)
    }
  }

  @Test("lost events give the directory a higher change attribute")
  func overflow() throws {
    let scene = try Scene()
    let claimed = try scene.change()
    let limit = Linux.line(at: "/proc/sys/fs/inotify/max_queued_events").flatMap { Int($0) }
    let paths = [scene.path("old"), scene.path("mine")]
    func flood() { for index in 0...(limit ?? 0) { chmod(paths[index % 2], 0o700) } }
    flood()
    #expect(try scene.tree.change(of: scene.object) > claimed.after)
    #expect(try !scene.change("a", meanwhile: flood).atomic)
    #expect(try scene.change("b").atomic)
  }

  @Test("a directory that loses its watch at the limit gets a higher change attribute")
  func limit() throws {
    let scene = try Scene(watchLimit: 1)
    #expect(scene.tree.changes.names.count == 0)
    let claimed = try scene.change()
    #expect(try scene.tree.make("f").directoryChange.atomic)
    #expect(scene.tree.changes.names.count == 1)
    #expect(try scene.tree.change(of: scene.object) > claimed.after)
  }

  @Test("the next run gives a changed directory a higher change attribute")
  func restart() throws {
    let scene = try Scene()
    let claimed = try scene.change()
    let next = try scene.fixture.tree()
    #expect(try next.change(of: next.walk("d")) > claimed.after)
  }

  @Test("a concurrent local change is never hidden", arguments: FileSystemKind.available)
  func race(kind: FileSystemKind) throws {
    let scene = try Scene(on: kind)
    for round in 0..<scaled(100, full: 400) {
      let cached = try scene.tree.change(of: scene.object)
      let path = scene.path("local\(round)")
      let local = TestThread {
        usleep(UInt32(round % 100) * 3)
        symlink("old", path)
      }
      let change = try scene.change("\(round)")
      local.join()
      let keepsNames = change.atomic && change.before == cached
      // Before the first round, the directory has no watch.
      #expect(try round == 0 || !keepsNames || scene.tree.change(of: scene.object) > change.after)
    }
  }
}
