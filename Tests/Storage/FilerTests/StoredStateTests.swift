import NFSv4
import NIOCore
import Testing

@testable import Exports
@testable import Filer
@testable import ScriptedFilers
@testable import TestBackends
@testable import TestTree

/// What an export keeps across reloads, restarts and upgrades.
@Suite struct StoredStateTests {
  @Test(
    "a hidden name of version 0.2.0 is removed when its file is closed",
    arguments: BackendKind.filers)
  func hiddenName(backend: BackendKind) async throws {
    try await backend.run { mds in
      try mds.place(".nfs1f", "one")
      let objects = try ["", ".nfs1f"].map { try #require(mds.walk($0).filer) }
      let (directory, file) = (objects[0].remote.bytes, objects[1].remote.bytes)
      let sample = """
        [\(Array(file.readableBytesView)),{"directory":\(Array(directory.readableBytesView)),\
        "name":[46,110,102,115,49,102],"uid":1000,"gid":1000,"gids":[]}]
        """
      let document = "filer-hidden-" + String(mds.definition.exportID, radix: 16)
      try mds.tree.store.replace(document, with: Array(sample.utf8))
      mds.stop()
      var open = try Optional(mds.open(".nfs1f"))
      try mds.maintain()
      #expect(mds.storedNames == [".nfs1f"])
      withExtendedLifetime(open.take()) {}
      try mds.waitUntil("the name and its record are gone") {
        try mds.maintain()
        return try mds.storedNames.isEmpty && mds.tree.store.read(document) == nil
      }
    }
  }

  @Test("the document of ended versions keeps its format and its counts")
  func endedVersions() async throws {
    struct Document: Decodable, Equatable {
      let counts: [UInt64: UInt64]
      let period: UInt64
    }
    try await BackendKind.nfsv4.run { mds in
      try mds.place("f", "one")
      let seen: FilerStatus = try #require(mds.walk("f").filer).lastSeen.status
      let store: any StateStore = try mds.tree.store
      let sample: String = #"{"counts":[7,1,\#(seen.fingerprint),2],"period":3}"#
      try store.replace("sample", with: Array(sample.utf8))
      let versions = try FilerVersions(
        watcher: nil, store: store, document: "sample", problems: mds.tree.problems)
      versions.end(seen)
      #expect(versions.save())
      let expected = Document(counts: [7: 1, seen.fingerprint: 3], period: 3)
      #expect(try store.readJSON(Document.self, from: "sample") == expected)
      _ = versions.watch(with: nil)
      #expect(try store.readJSON(Document.self, from: "sample")?.period == 4)
    }
  }

  @Test(
    "a reload that names the filer differently keeps the open files", arguments: [BackendKind.nfsv4]
  )
  func otherName(backend: BackendKind) async throws {
    try await backend.run { mds in
      let file = try #require(mds.create("f", "one").file)
      try mds.remove("f")
      mds.definition.filer?.host = "localhost"
      mds.definition.crossesMounts.toggle()
      #expect(try mds.tree.reload([mds.definition]).withdrawn == 0)
      #expect(try mds.tree.serves([mds.definition]) && mds.read(file) == "one")
    }
  }

  @Test("a reload with settings that do not work keeps the previous ones, and says so")
  func unusedSettings() async throws {
    try await BackendKind.nfsv4.run { mds in
      let file = try #require(mds.create("f", "one").file)
      mds.definition.filer?.tls = .init(ca: "/missing", certificate: nil, key: nil)
      #expect(try mds.tree.reload([mds.definition]).withdrawn == 0)
      #expect(try mds.read(file) == "one" && mds.problems.contains("filer_settings_unused"))
    }
  }
}
