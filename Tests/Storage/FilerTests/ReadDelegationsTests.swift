import Foundation
import NFSv4
import Testing
import VFS

@testable import Exports
@testable import Filer
@testable import ScriptedFilers
@testable import TestBackends
@testable import TestTree

/// The filer delegates timestamps, so it can hide overwrites if it grants delegations.
@Suite struct ReadDelegationsTests {
  private func run(
    grants: Bool, changed: Nfstime4 = ScriptedTree.longAgo,
    _ body: @Sendable (BackendFixture, _ names: [String]) throws -> Void
  ) async throws {
    try await BackendKind.nfsv4.run { mds in
      let names = (0..<80).map(String.init)
      mds.definition.filerMayDelegate = true
      mds.definition.revalidateTime = .zero
      mds.v4?.with { server in
        (server.delegatesTimestamps, server.grantsDelegations) = (true, grants)
        for name in names { server.add(name, .init(data: bytes("old"), changed: changed)) }
      }
      try body(mds, names)
    }
  }

  /// Reads files for a peer. A version without a delegation can end at any time.
  private func read(_ names: some Sequence<String>, _ mds: BackendFixture) throws {
    for name in names {
      try mds.waitUntil("\(name) was read") {
        let object = try mds.walk(name)
        return (try? mds.readForPeer(object, mds.tree.version(of: object))) == "old"
      }
    }
  }

  private func version(_ name: String, _ mds: BackendFixture) throws -> Changeid4 {
    try mds.tree.version(of: mds.walk(name)).change
  }

  private func doVersionsLast(_ mds: BackendFixture) throws -> Bool {
    let before = mds.v4?.with { $0.executions[.OP_OPEN] }
    let name = "new\(UInt32.random(in: 0...(.max)))"
    mds.v4?.with { _ = $0.add(name, .init(data: bytes("old"))) }
    try read([name], mds)
    return mds.v4?.with { $0.executions[.OP_OPEN] } == before
  }

  @Test("after 64 idle files were declined, versions last until the next grant")
  func noDelegations() async throws {
    try await run(grants: false) { mds, names in
      try read(names.prefix(62), mds)
      #expect(try !doVersionsLast(mds) && !doVersionsLast(mds))
      #expect(try doVersionsLast(mds))
      try read(["79"], mds)
      let first = try version("79", mds)
      mds.stop()
      #expect(try doVersionsLast(mds) && version("79", mds) == first)
      mds.v4?.with { $0.grantsDelegations = true }
      try mds.waitUntil("a probe has got a delegation") {
        try mds.maintain()
        return try version("79", mds) != first
      }
    }
  }

  @Test("a delegation that comes with a shared lock ends the lasting versions too")
  func grantForLock() async throws {
    try await run(grants: false) { mds, names in
      try read(names, mds)
      #expect(try doVersionsLast(mds))
      let first = try version("79", mds)
      mds.v4?.with { $0.grantsDelegations = true }
      let holder = try mds.locking.makeLockHolder(on: mds.open("0", .read), owner: 1)
      #expect(try version("79", mds) != first)
      withExtendedLifetime(holder) {}
    }
  }

  @Test("one file that is read makes the MDS ask for the others that it knows")
  func survey() async throws {
    try await run(grants: false) { mds, names in
      let objects = try names.map { try mds.walk($0) }
      for object in objects { _ = try mds.tree.version(of: object) }
      try read(["0"], mds)
      let delegations = try #require(objects[0].filer?.export.versions.delegations)
      delegations.probe(every: .seconds(3))
      delegations.probe(every: .seconds(3))
      #expect(try doVersionsLast(mds))
      withExtendedLifetime(objects) {}
    }
  }

  @Test("refusals prove nothing for an hour after a grant, also after a restart")
  func recentGrant() async throws {
    try await run(grants: true) { mds, names in
      try read(names.prefix(2), mds)
      mds.stop()
      mds.v4?.with { $0.grantsDelegations = false }
      try read(names, mds)
      #expect(try !doVersionsLast(mds))
    }
  }

  @Test("the refusal of a file that has changed recently proves nothing")
  func busyFiles() async throws {
    let now = Nfstime4(seconds: Int64(Date().timeIntervalSince1970) + 600, nseconds: 1)
    try await run(grants: false, changed: now) { mds, names in
      let objects = try names.map { try #require(try mds.walk($0).filer) }
      let delegations = objects[0].export.versions.delegations
      let errors = delegations.protect(objects, as: BackgroundCallers.root, isOpen: false)
      #expect(errors == objects.map { _ in nil })
      #expect(try !doVersionsLast(mds))
    }
  }
}
