import NFSv4
import Support
import Testing
import VFS

@testable import Exports
@testable import LocalDisk
@testable import TestTree

@Suite struct DirectPathTests {
  private func exports(_ fixture: TreeFixture, metadata: Bool = true) -> [ExportDefinition] {
    var export = ExportDefinition(
      path: fixture.export, pseudo: "/a/env", isClientAllowed: { $0.last != 8 })
    export.servesMetadata = metadata
    export.isPeerAllowed = { $0.last != 9 }
    return [export, ExportDefinition(path: fixture.export, pseudo: "/a/rw", isWritable: true)]
  }

  @Test("an export with serve.metadata has an unlisted second path that is not referred")
  func secondPath() throws {
    let fixture = try TreeFixture()
    let tree = try fixture.tree(exports(fixture)).exported
    let (root, parent) = (try tree.walk("a/env"), try tree.walk(".direct/a"))
    #expect(try tree.walk(".direct/a/env").handle == root.handle)
    #expect(try tree.walk("a").handle != parent.handle)
    #expect(try tree.names(tree.root()) == ["a"])
    #expect(try tree.names(parent) == ["env"])
    #expect(
      tree.referralPaths(of: root, foundIn: try tree.walk("a"), for: rootCaller)
        == ReferralPaths(path: ["a", "env"], directPath: [".direct", "a", "env"]))
    #expect(tree.referralPaths(of: root, foundIn: parent, for: rootCaller) == nil)
    #expect(
      tree.referralPaths(of: try tree.walk("a/rw"), foundIn: try tree.walk("a"), for: rootCaller)
        == nil)
  }

  @Test("only admitted peers may serve metadata, and a reload changes the setting")
  func peers() throws {
    let fixture = try TreeFixture()
    let tree = try fixture.tree(exports(fixture)).exported
    let id = try tree.walk("a/env").exportID
    let hosts: [HostAddress] = [[10, 0, 0, 7], [10, 0, 0, 8], [10, 0, 0, 9]]
    #expect(hosts.map { tree.metadataExports(forPeerAt: $0) } == [[id], [], []])
    try tree.reload(exports(fixture, metadata: false))
    #expect(tree.metadataExports(forPeerAt: hosts[0]).isEmpty)
    #expect(throws: Nfsstat4.NFS4ERR_NOENT) { try tree.walk(".direct") }
  }
}
