import NFSv4
import Testing

@testable import Linux
@testable import LocalDisk
@testable import TestTree

@Suite struct CoarseTimeTests {
  @Test(
    "a listing between two local changes in one tick is not cached under the final version",
    arguments: FileSystemKind.coarse)
  func sameTick(kind: FileSystemKind) throws {
    let fixture = try TreeFixture(on: kind)
    let tree = try fixture.tree()
    let root = try tree.root()
    var missed = 0
    for round in 0..<20 {
      try fixture.file("export/first\(round)")
      let seen = try tree.change(of: root)
      try fixture.file("export/last\(round)")
      let tick = HostClock.coarse
      while HostClock.coarse == tick {}
      if try tree.change(of: root) <= seen { missed += 1 }
    }
    #expect(missed == 0)
  }
}
