import Glibc
import Testing

@testable import Exports
@testable import LocalDisk
@testable import TestTree

@Suite struct ExportAliasesTests {
  @Test("a file in two exports has two handles that are aliases", arguments: Mode.allCases)
  func nestedExports(mode: Mode) throws {
    let fixture = try TreeFixture()
    for name in ["d", "apart"] { try fixture.directory("export/" + name) }
    try fixture.file("export/d/f")
    let definitions = [("", "/a"), ("/d", "/b"), ("/apart", "/c")].map {
      ExportDefinition(path: fixture.export + $0.0, pseudo: $0.1, squash: .none)
    }
    let tree = try fixture.tree(definitions, mode.options)
    let (outer, inner) = (try tree.walk("a/d/f"), try tree.walk("b/f"))
    #expect(outer.handle != inner.handle)
    #expect(tree.otherHandles(of: outer).contains(inner.handle))
    #expect(tree.otherHandles(of: inner) == [outer.handle])
    #expect(try tree.otherHandles(of: tree.walk("c")).count == 1)

    try tree.exported.reload([definitions[0]])
    #expect(try tree.otherHandles(of: tree.walk("a/d/f")).isEmpty)
  }

  @Test(
    "a file has an alias in each export of its file system that has a name for it",
    arguments: Mode.allCases)
  func names(mode: Mode) throws {
    let fixture = try TreeFixture()
    for name in ["a", "b", "c"] { try fixture.directory("export/" + name) }
    for name in ["linked", "moved", "plain"] { try fixture.file("export/a/" + name) }
    let linked = fixture.path("export/b/linked")
    try #require(link(fixture.path("export/a/linked"), linked) == 0)
    let definitions = ["a", "b", "c"].map {
      ExportDefinition(path: fixture.export + "/" + $0, pseudo: "/" + $0, squash: .none)
    }
    let tree = try fixture.tree(definitions, mode.options)
    let (one, other) = (try tree.walk("a/linked"), try tree.walk("b/linked"))
    #expect(tree.otherHandles(of: one).contains(other.handle))
    #expect(tree.otherHandles(of: other).contains(one.handle))
    #expect(try tree.otherHandles(of: tree.walk("a/plain")).isEmpty)

    let moved = try tree.walk("a/moved")
    let open = try tree.open(moved, for: rootCaller)
    try #require(
      rename(fixture.path("export/a/moved"), fixture.path("export/b/moved")) == 0)
    let found = try tree.walk("b/moved")
    #expect(tree.otherHandles(of: found) == [moved.handle])
    withExtendedLifetime(open) {}
  }

  @Test(
    "a file that is mounted in two places has aliases", .needs(.tmpfs), arguments: [false, true])
  func boundMounts(afterStart: Bool) throws {
    let fixture = try TreeFixture()
    for name in ["d", "again"] { try fixture.directory("export/" + name) }
    try fixture.file("export/d/f")
    let target = fixture.path("export/again")
    let running = afterStart ? try fixture.tree() : nil
    try #require(mount(fixture.path("export/d"), target, nil, UInt(MS_BIND), nil) == 0)
    defer { umount2(target, Int32(MNT_DETACH)) }
    _ = running?.monitor.checkFileSystems()
    let tree = try running ?? fixture.tree()
    let (one, other) = (try tree.walk("d/f"), try tree.walk("again/f"))
    #expect(tree.otherHandles(of: one) == [other.handle])
    #expect(tree.otherHandles(of: other) == [one.handle])
  }
}
