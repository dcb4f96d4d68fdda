import Exports
import Foundation
import NFSv4
import NIOCore
import Support
import Testing
import VFS

@testable import ScriptedFilers
@testable import TestBackends
@testable import TestTree

/// How old the state is that the MDS acts on, for peers and while its filer is out of reach.
@Suite struct OutageTests {
  private static let filers = [BackendKind.nfsv4, .nfsv3]
  private static let bob = caller(1001, 1001, [])

  /// Cuts the link once the cached attributes are older than a second, and repeats an open as a
  /// client does until the MDS has noticed.
  private func cutOff(_ mds: BackendFixture) throws {
    try mds.place("f", "old")
    // The second lookup asks for the rights to the directory, as a client does.
    #expect(try mds.read("f", as: alice) == "old" && mds.read("f", as: alice) == "old")
    Thread.sleep(forTimeInterval: 1.1)
    mds.filer?.setCutOff(true)
    try mds.waitUntil("the outage is noticed") {
      _ = try? mds.open("f", .read, as: alice)
      return try mds.tree.unresponsiveIDs.count == 1
    }
  }

  @Test("a file can be opened during an outage, but not changed or locked", arguments: filers)
  func cached(backend: BackendKind) async throws {
    try await backend.run { mds in
      mds.definition.revalidateTime = .seconds(3600)
      try cutOff(mds)
      let file = try mds.open("f", .read, as: alice)
      #expect(try mds.tree.version(of: file).size == 3)
      #expect(status { try mds.remove("f", as: alice) } == .NFS4ERR_DELAY)
      #expect(status { try mds.locking.makeLockHolder(on: file, owner: 1) } == .NFS4ERR_DELAY)
      #expect(
        status { try mds.tree.revalidate(mds.walk("f", as: alice), maxAge: .seconds(1)) }
          == .NFS4ERR_DELAY)
    }
  }

  @Test("nothing else holds a thread during an outage", arguments: filers)
  func refusals(backend: BackendKind) async throws {
    try await backend.run { mds in
      mds.definition.revalidateTime = .seconds(3600)
      try mds.place("locked", "old")
      let holder = try mds.locking.makeLockHolder(on: mds.open("locked", .read), owner: 1)
      try cutOff(mds)
      let meter = try #require(mds.tree.exports[0].filerTraffic?.meter)
      let waitTime = meter.waitTime
      let range = LockRange(offset: 0, count: 1)
      #expect(status { try holder.lock(range, isExclusive: false) } == .NFS4ERR_DELAY)
      let root = try mds.walk("", as: alice)
      #expect(status { try DirectoryInspector(root, in: mds.tree) } == .NFS4ERR_DELAY)
      #expect(meter.waitTime == waitTime)
    }
  }

  @Test("what was refreshed is not served during a later outage", arguments: filers)
  func refreshed(backend: BackendKind) async throws {
    try await backend.run { mds in
      mds.definition.revalidateTime = .seconds(3600)
      mds.filer?.withTree { tree in
        for name in ["d", "e"] { tree.add("g", .init(), in: tree.add(name, .init(type: .NF4DIR))) }
      }
      let (below, beside, tree) = try (mds.walk("d/g"), mds.walk("e/g"), mds.tree)
      try cutOff(mds)
      tree.shared.invalidate(mds.definition.pseudo + "/d", seenBefore: MonotonicClock.now())
      #expect(status { try tree.revalidate(below, maxAge: .seconds(3600)) } == .NFS4ERR_DELAY)
      try tree.revalidate(beside, maxAge: .seconds(3600))
    }
  }

  @Test("the end of an outage is noticed although no call needs the filer", arguments: filers)
  func end(backend: BackendKind) async throws {
    try await backend.run { mds in
      mds.definition.revalidateTime = .seconds(3600)
      try cutOff(mds)
      try mds.place("f", "newer")
      mds.filer?.setCutOff(false)
      try mds.waitUntil("the filer is back") {
        try mds.maintain()
        return try mds.tree.unresponsiveIDs.isEmpty
      }
      #expect(try mds.attributes("f").size == 5)
    }
  }

  @Test(
    "state beyond revalidate_seconds is not served, and no unknown user", arguments: filers,
    [4, 3600])
  func tooOld(backend: BackendKind, seconds: Int) async throws {
    try await backend.run { mds in
      mds.definition.revalidateTime = .seconds(seconds)
      try cutOff(mds)
      try mds.place("f", "old", mode: 0)
      // The file was last seen over three seconds ago.
      Thread.sleep(forTimeInterval: 1)
      DispatchQueue.global().asyncAfter(deadline: .now() + 1) { [filer = mds.filer] in
        filer?.setCutOff(false)
      }
      var result: Nfsstat4?
      try mds.waitUntil("the open has a result") {
        result = status { try mds.open("f", .read, as: seconds == 4 ? alice : Self.bob) }
        return result != .NFS4ERR_DELAY
      }
      #expect(result == .NFS4ERR_ACCESS)
    }
  }

  @Test("a version that was written after its directory was closed is private", arguments: filers)
  func closedDirectory(backend: BackendKind) async throws {
    try await backend.run { mds in
      mds.definition.revalidateTime = .seconds(3600)
      mds.filer?.withTree { $0.add("f", .init(), in: $0.add("d", .init(type: .NF4DIR))) }
      let file = try mds.walk("d/f")
      func isPublic() throws -> Bool {
        let shared = try mds.tree.shared
        return try shared.servingPeer { try shared.publicPath(of: file) { nil } } != nil
      }
      #expect(try isPublic())
      try mds.filer?.withTree { tree in
        tree.change(try #require(tree.index(of: "d"))) { $0.mode = 0o700 }
        tree.change(try #require(tree.index(of: "d/f"))) { $0.content = [1] }
      }
      try mds.waitUntil("the new version has settled") {
        let version = try mds.tree.version(of: file)
        return version.size == 1 && version.isSettled
      }
      #expect(try !isPublic())
    }
  }
}
