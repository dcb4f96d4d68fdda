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
      // On a busy machine, the kernel's timestamps can be more than one tick ahead of its clock.
      let now = HostClock.change()
      while HostClock.coarse <= (Int64(now >> 30), UInt32(now & 0x3fff_ffff)) {}
      if try tree.change(of: root) <= seen { missed += 1 }
    }
    #expect(missed == 0)
  }
}
