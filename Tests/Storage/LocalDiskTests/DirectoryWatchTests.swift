import Linux
import Testing

@testable import Exports
@testable import LocalDisk
@testable import TestTree

@Suite struct DirectoryWatchTests {
  @Test("watches stop at their share, which counts each directory once")
  func share() throws {
    let fixture = try TreeFixture()
    try fixture.directory("export/d")
    let tree = try fixture.tree([ExportDefinition(path: fixture.export, pseudo: "/env")])
    let watch = InodeWatch(for: .changesInDirectories) { 1 }
    let other = try tree.walk("/env/d")
    var held = try [1, 2].map { try watch.add(tree.walk("/env"), token: $0) }
    #expect(throws: InodeWatch.Refusal.self) { try watch.add(other, token: 3) }
    held.removeAll()
    #expect(try watch.add(other, token: 3) != nil)
  }

  @Test("a new name is reported on every local file system", arguments: FileSystemKind.available)
  func reported(kind: FileSystemKind) throws {
    let fixture = try TreeFixture(on: kind)
    let tree = try fixture.tree([ExportDefinition(path: fixture.export, pseudo: "/env")])
    let watch = InodeWatch(for: .changesInDirectories)
    let added = try #require(try watch.add(tree.walk("/env"), token: 7))
    try fixture.file("export/new")
    #expect(watch.takeChanged()[7]?.contains(Array("new".utf8)) == true)
    withExtendedLifetime(added) {}
  }
}
