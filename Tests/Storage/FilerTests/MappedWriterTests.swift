import Foundation
import NFSv4
import Testing
import VFS

@testable import Exports
@testable import Filer
@testable import ScriptedFilers
@testable import TestBackends
@testable import TestTree

/// A program on the filer can store to a mapped page without moving the ctime.
@Suite struct MappedWriterTests {
  private static func ago(_ seconds: Int64) -> Nfstime4 {
    Nfstime4(seconds: Int64(Date().timeIntervalSince1970) - seconds, nseconds: 1)
  }

  /// Adds the file `f`, and a newer one from which the MDS knows that `f` has settled.
  private func addFile(age: Int64, _ mds: BackendFixture) throws {
    mds.filer?.withTree { tree in
      tree.add("f", .init(data: bytes("old"), mode: 0o666, changed: Self.ago(age)))
      tree.add("newer", .init(changed: Self.ago(0)))
    }
    _ = try mds.walk("newer")
  }

  private func version(_ mds: BackendFixture) throws -> Changeid4 {
    try mds.tree.version(of: mds.walk("f")).change
  }

  /// Reads `f` for a peer, and returns its version.
  private func read(_ mds: BackendFixture) throws -> Changeid4 {
    var change: Changeid4 = 0
    try mds.waitUntil("the file was read") {
      let object = try mds.walk("f")
      let version = try mds.tree.version(of: object)
      change = version.change
      return (try? mds.readForPeer(object, version)) != nil
    }
    return change
  }

  private func isSuspected(_ mds: BackendFixture, _ name: String = "f") throws -> Bool {
    try mds.tree.shared.timeUntilLasting(of: [mds.walk(name)]) > .zero
  }

  @Test("a young file's version expires after a read", arguments: [BackendKind.nfsv4, .nfsv3])
  func expiry(backend: BackendKind) async throws {
    try await backend.run { mds in
      mds.definition.revalidateTime = .zero
      try addFile(age: 5, mds)
      let first = try read(mds)
      try mds.waitUntil("the version has ended") { try version(mds) != first }
      #expect(try isSuspected(mds))
    }
  }

  @Test("the version ends with the file's youth, and the next one survives a restart")
  func lastStep() async throws {
    try await BackendKind.nfsv3.run { mds in
      mds.definition.revalidateTime = .seconds(3600)
      try addFile(age: 57, mds)
      let (first, wasYoung) = try (read(mds), isSuspected(mds))
      try mds.waitUntil("the file is old") { try !isSuspected(mds) }
      let last = try read(mds)
      #expect(last != first || !wasYoung)
      mds.stop()
      #expect(try read(mds) == last)
    }
  }

  @Test("a restart ends the version of a young file, and so does a lock")
  func restartAndLock() async throws {
    try await BackendKind.nfsv4.run { mds in
      mds.definition.revalidateTime = .seconds(3600)
      try addFile(age: 5, mds)
      let first = try read(mds)
      mds.stop()
      let second = try read(mds)
      #expect(try second != first && read(mds) == second)
      let holder = try mds.locking.makeLockHolder(on: mds.open("f"), owner: 1)
      #expect(try holder.lock(LockRange(offset: 0, count: 1), isExclusive: true) == nil)
      #expect(try version(mds) != second)
    }
  }

  @Test("a delegation rules out a mapping, and is returned at once", arguments: [true, false])
  func delegation(isGranted: Bool) async throws {
    try await BackendKind.nfsv4.run { mds in
      mds.definition.filerMayDelegate = true
      mds.v4?.with { $0.grantsDelegations = isGranted }
      try addFile(age: 5, mds)
      _ = try read(mds)
      #expect(try isSuspected(mds) != isGranted)
      try mds.waitUntil("the filer has no delegation") {
        mds.v4?.with { $0.states.values.contains(where: \.isDelegation) } == false
      }
    }
  }

  @Test(
    "the MDS's own changes raise no suspicion, and end none",
    arguments: [BackendKind.nfsv4, .nfsv3])
  func ownChanges(backend: BackendKind) async throws {
    try await backend.run { mds in
      try mds.create("made", "one")
      try mds.rename("made", to: "own")
      #expect(try !isSuspected(mds, "own"))
      try addFile(age: 5, mds)
      try mds.write("new", to: mds.open("f"))
      try mds.set("f") { $0.mode = 0o644 }
      #expect(try isSuspected(mds))
    }
  }

  @Test("an access time that moves shows that the filer's clock is behind")
  func slowClock() async throws {
    try await BackendKind.nfsv3.run { mds in
      try addFile(age: 7205, mds)
      #expect(try !isSuspected(mds))
      mds.filer?.withTree { $0.nodes[$0.index(of: "f") ?? 0].accessed = Self.ago(7200) }
      _ = try read(mds)
      #expect(try isSuspected(mds))
    }
  }
}
