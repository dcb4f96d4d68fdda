import Backends
import NFSv4
import Testing
import VFS

@testable import Filer
@testable import ScriptedFilers
@testable import TestBackends
@testable import TestTree

/// What the MDS infers from a filer's earlier replies.
@Suite struct CacheTests {
  private static let filers = [Backend.nfsv4, .nfsv3]

  @Test("a rename moves what another machine has just put under the name", arguments: filers)
  func replacedSource(backend: Backend) async throws {
    try await backend.run { mds in
      try mds.create("a", "old")
      #expect(try mds.read("a") == "old" && mds.read("a") == "old")
      try mds.filer?.withTree { tree in
        try tree.rename(bytes("a"), in: ScriptedTree.root, to: bytes("x"), in: ScriptedTree.root)
      }
      try mds.place("a", "new")
      try mds.rename("a", to: "b")
      #expect(try mds.read("b") == "new")
    }
  }
}
