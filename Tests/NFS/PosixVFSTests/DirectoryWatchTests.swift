import Testing

@testable import PosixVFS
@testable import TestTree

@Suite struct DirectoryWatchTests {
  @Test("a new name is reported on every local file system", arguments: FileSystemKind.available)
  func reported(kind: FileSystemKind) throws {
    let fixture = try TreeFixture(on: kind)
    let tree = try fixture.tree([ExportDefinition(path: fixture.export, pseudo: "/env")])
    let watch = InodeWatch(for: .changesInDirectories)
    let added = try #require(try watch.add(tree.paths.object(atPath: "/env"), token: 7))
    try fixture.file("export/new")
    #expect(watch.takeChanged()[7]?.contains(Array("new".utf8)) == true)
    withExtendedLifetime(added) {}
  }
}
