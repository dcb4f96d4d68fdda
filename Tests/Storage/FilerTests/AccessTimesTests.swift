import NFSv4
import Testing

@testable import Exports
@testable import Filer
@testable import ScriptedFilers
@testable import TestBackends

@Suite struct AccessTimesTests {
  @Test("a file costs one READ a day, however many nodes report it and whatever the filer does")
  func oneReadADay() async throws {
    try await BackendKind.nfsv3.run { mds in
      mds.definition.updatesAccessTimes = true
      let filer = try #require(mds.v3)
      for name in ["a", "b", "c"] { try mds.place(name, "one") }
      let files = try ["a", "b", "c"].map { try #require(try mds.walk($0).filer) }
      let times = AccessTimes()
      let calls = filer.calls {
        for _ in 0..<20 {
          for file in files { times.recordUse(of: file) }
          times.flush()
        }
      }
      #expect(calls.count { $0 == "READ" } == files.count)
    }
  }

  @Test("a late report leaves an access time that a program has set, and a link is read once")
  func settingAndLinks() async throws {
    try await BackendKind.nfsv3.run { mds in
      mds.definition.updatesAccessTimes = true
      let filer = try #require(mds.v3)
      try mds.place("file", "one")
      filer.withTree { _ = $0.add("link", .init(type: .NF4LNK, data: [47])) }
      let objects = try ["file", "link"].map { try #require(try mds.walk($0).filer) }
      let times = objects[0].export.accessTimes
      times.recordUse(of: objects[0])
      try mds.set("file") { $0.timeAccessSet = .clientTime(ScriptedTree.longAgo) }
      let calls = filer.calls {
        for _ in 0..<3 {
          for object in objects { times.recordUse(of: object) }
          times.flush()
        }
      }
      #expect(calls == ["READLINK"])
    }
  }
}
