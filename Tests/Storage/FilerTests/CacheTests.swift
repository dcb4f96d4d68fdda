import Glibc
import NFSv4
import Testing
import VFS

@testable import Exports
@testable import Filer
@testable import ScriptedFilers
@testable import TestBackends
@testable import TestTree

/// What the MDS infers from a filer's earlier replies.
@Suite struct CacheTests {
  private static let filers = [BackendKind.nfsv4, .nfsv3]

  @Test("a rename moves what another machine has just put under the name", arguments: filers)
  func replacedSource(backend: BackendKind) async throws {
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

  @Test("removed files whose number is reused are not kept as its other handles", arguments: filers)
  func reusedNumbers(backend: BackendKind) async throws {
    try await backend.run { mds in
      mds.filer?.withTree { $0.reusedFileid = 99 }
      for _ in 0..<3 {
        try mds.create("f", "one")
        try mds.remove("f")
      }
      #expect(try mds.tree.otherHandles(of: mds.create("f").object).isEmpty)
      for _ in 0..<100 {
        try mds.filer?.withTree { tree in
          try tree.remove(bytes("f"), in: ScriptedTree.root)
          _ = try tree.create(bytes("f"), .NF4REG, FileAttributes(), in: ScriptedTree.root)
        }
        #expect(try mds.tree.openToRead(bytes("f"), in: mds.walk(""), for: rootCaller) != nil)
      }
      #expect(try mds.tree.otherHandles(of: mds.walk("f")).count < 50)
    }
  }

  @Test("no ended version is stored for changes within one tick", arguments: filers)
  func changesWithinTick(backend: BackendKind) async throws {
    try await backend.run { mds in
      mds.filer?.withTree { ($0.clock, $0.reusedFileid) = (.wholeSeconds, 99) }
      let file = try #require(try mds.create("f").file)
      for step in 0..<20 {
        try mds.write("\(step % 10)", to: file)
        try mds.create("\(step)")
      }
      #expect(try mds.tree.tableSizes.first { $0.name == "ended_versions" }?.entries == 0)
    }
  }

  enum Sequel: CaseIterable { case nothing, read, hiddenWrite }

  @Test(
    "a writer's change attribute lasts, unless a client may have other contents under it",
    arguments: Sequel.allCases)
  func ownWrite(then sequel: Sequel) async throws {
    try await BackendKind.nfsv4.run { mds in
      let created = try mds.create("f")
      let file = try #require(created.file)
      try mds.write("one", to: file)
      let written = try mds.tree.version(of: created.object)
      mds.filer?.withTree { $0.clock = .stopped }
      switch sequel {
      case .nothing: break
      case .read: #expect(try mds.read(file) == "one")
      case .hiddenWrite: try mds.write("two", to: file)
      }
      let wasEarly = try !mds.tree.version(of: created.object).isSettled
      try mds.waitUntil("the file settles") { try mds.tree.version(of: created.object).isSettled }
      let hasLasted = try mds.tree.version(of: created.object).change == written.change
      #expect(hasLasted == (sequel == .nothing) || sequel == .read && !wasEarly)
    }
  }

  @Test("a write that alters no attribute ends a version that was shared before an eviction")
  func unalteredAfterEviction() async throws {
    try await BackendKind.nfsv3.run { mds in
      func settledVersion() throws -> ContentVersion {
        try mds.waitUntil("the file settles") { try mds.tree.version(of: mds.walk("f")).isSettled }
        return try mds.tree.version(of: mds.walk("f"))
      }
      // The file is newer than this run of the MDS.
      _ = try mds.walk("")
      mds.filer?.withTree { $0.clock = .wholeSeconds }
      try mds.place("f", "one")
      mds.filer?.withTree { $0.clock = .stopped }
      let shared = try settledVersion()
      if let object = try mds.walk("f").filer { object.export.objects.evict(object) }
      try mds.write("two", to: mds.open("f"))
      #expect(try settledVersion().change != shared.change)
    }
  }

  /// Adds an object at a filer whose clock has just been set back by ten minutes, or has always
  /// been a day behind, and runs `read`.
  /// If the clock's tick has not ended by then, `change` follows and alters no timestamp.
  private func withinTick<Value>(
    _ mds: BackendFixture, _ node: ScriptedTree.Node, isCoarse: Bool = false,
    isFarBehind: Bool = false, read: () throws -> Value, change: (inout ScriptedTree, Int) -> Void
  ) throws -> Value {
    let filer = try #require(mds.filer)
    if !isFarBehind {
      try mds.place("earlier", "")
      _ = try mds.walk("earlier")
    }
    var node = node
    let seconds = Int64(time(nil)) - (isFarBehind ? 86_400 : 600)
    node.changed = Nfstime4(seconds: seconds, nseconds: isCoarse ? 0 : 1)
    let tickEnd = ContinuousClock.now + .milliseconds(isCoarse ? 2000 : 16)
    let index = filer.withTree { tree in
      let index = tree.add("new", node)
      if isFarBehind { tree.nodes[ScriptedTree.root].changed = node.changed }
      return index
    }
    defer { if ContinuousClock.now < tickEnd { filer.withTree { change(&$0, index) } } }
    return try read()
  }

  @Test(
    "peers miss no change after an NFSv3 filer's clock is set back", arguments: [false, true],
    [false, true])
  func contentsAfterSetBack(isCoarse: Bool, isFarBehind: Bool) async throws {
    try await BackendKind.nfsv3.run { mds in
      func read() throws -> String? {
        let object = try mds.walk("new")
        let version = try mds.tree.version(of: object)
        return version.isSettled ? try mds.readForPeer(object, version) : nil
      }
      var shared = try withinTick(
        mds, .init(data: bytes("one")), isCoarse: isCoarse, isFarBehind: isFarBehind, read: read
      ) {
        $0.nodes[$1].content = bytes("two")
      }
      try mds.waitUntil("peers get the file") {
        shared = try shared ?? read()
        return shared != nil
      }
      #expect(shared == mds.stored("new"))
    }
  }

  @Test("no name stays missing after an NFSv3 filer's clock is set back")
  func namesAfterSetBack() async throws {
    try await BackendKind.nfsv3.run { mds in
      func isFound() -> Bool { (try? mds.walk("new/f")) != nil }
      _ = try withinTick(mds, .init(type: .NF4DIR), read: isFound) { $0.add("f", in: $1) }
      #expect(isFound() == (mds.stored("new/f") != nil))
    }
  }

  @Test("a removed file leaves no name behind, although it is still open", arguments: filers)
  func openAtRemoval(backend: BackendKind) async throws {
    try await backend.run { mds in
      try mds.make("d")
      let file = try mds.create("d/f").file
      try mds.remove("d/f")
      try mds.remove("d")
      #expect(mds.storedNames.isEmpty)
      withExtendedLifetime(file) {}
    }
  }

  @Test("a file without a name is not opened at an NFSv3 filer, where nothing would keep it")
  func removedWithNFSv3() async throws {
    try await BackendKind.nfsv3.run { mds in
      try mds.maintain()
      let file = try mds.create("f").object
      try mds.filer?.withTree { $0.change(try #require($0.index(of: "f"))) { $0.linkCount = 0 } }
      try mds.tree.prepareToOpen([(file.handle, rootCaller)])
      let result = status {
        try mds.tree.open(file, access: .read, ownerOverride: true, for: rootCaller)
      }
      #expect(result == .NFS4ERR_STALE)
    }
  }

  @Test("an open file stays readable although its mode forbids a delegation")
  func refusedDelegation() async throws {
    try await BackendKind.nfsv4.run { mds in
      mds.v4?.with { ($0.delegatesTimestamps, $0.tree.clock) = (true, .stopped) }
      mds.definition.filerMayDelegate = true
      let created = try mds.create("f", "one", mode: 0, as: alice)
      let first = try mds.tree.version(of: created.object)
      #expect(try first.isSettled && mds.read(#require(created.file)) == "one")
      try mds.waitUntil("the unprotected version has ended") {
        try mds.tree.version(of: created.object).change != first.change
      }
    }
  }
}
