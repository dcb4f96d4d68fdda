import NFSv4
import NIOCore
import Testing
import VFS

@testable import Exports
@testable import Filer
@testable import ScriptedFilers
@testable import TestBackends
@testable import TestTree

/// The filer decides for each object and user, whatever their attributes suggest.
@Suite struct RightsTests {
  /// Adds files that look alike, of which a hidden ACL denies Bob the last.
  private func addTwins(to mds: BackendFixture) {
    mds.filer?.withTree { tree in
      var node = ScriptedTree.Node(data: bytes("one"), mode: 0o644)
      for name in ["a", "b"] { tree.add(name, node) }
      node.deniedUser = 1001
      tree.add("c", node)
    }
  }

  @Test(
    "a verdict on a pack holds only if the filer gives it for every file",
    arguments: [BackendKind.limitedNFSv4, .limitedNFSv3])
  func pack(backend: BackendKind) async throws {
    try await backend.run { mds in
      addTwins(to: mds)
      let (root, files) = try (mds.walk(""), ["a", "b", "c"].map { try mds.walk($0) })
      func rights(_ files: [ExportedObject], _ caller: Caller) throws -> Bool {
        try mds.tree.shared.rights(to: files[0], with: files.map(\.handle), in: root, for: caller)
          .isReadable
      }
      func likenesses() throws -> Set<UInt64> {
        var inspector = try DirectoryInspector(root, in: mds.tree)
        for file in files { _ = try inspector.details(of: file) }
        return Set(inspector.classes.map(\.likeness))
      }
      #expect(try rights(files, alice) && likenesses().count == 1)
      #expect(status { try rights(files, bob) } == .NFS4ERR_DELAY)
      #expect(try likenesses().count == 2)
      #expect(try rights(Array(files[..<2]), bob) && !rights([files[2]], bob))
    }
  }

  @Test(
    "a file that looks public is not read for everyone if the anonymous user is denied",
    arguments: [BackendKind.limitedNFSv4, .limitedNFSv3])
  func anonymousDenied(backend: BackendKind) async throws {
    try await backend.run { mds in
      mds.filer?.withTree { tree in
        var node = ScriptedTree.Node(data: bytes("one"), mode: 0o644)
        node.deniedUser = 65534
        tree.add("f", node)
      }
      #expect(try mds.read("f", as: alice) == "one")
      let file = try mds.walk("f")
      let part = try (file, mds.tree.version(of: file), UInt64(0)..<3)
      let read = try mds.tree.shared.read([part], isPublic: true) { _ in ByteBuffer() }
      #expect(read.contents.isEmpty && read.failure == .NFS4ERR_STALE)
      #expect(try !mds.permissionClass("f").isPublic)
    }
  }
}
