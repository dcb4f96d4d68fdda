import Glibc
import Testing

@testable import LocalDisk
@testable import TestTree

@Suite struct TrialTests {
  @Test("each write that moves no timestamp ends the version that a client has read")
  func silentWrite() throws {
    let fixture = try TreeFixture()
    try fixture.file("export/f", "text", mode: 0o660)
    var options = PosixTree.Options()
    options.isTrial = true
    let tree = try fixture.tree(nil, options)
    let object = try tree.walk("f")
    let file = try tree.open(object, for: rootCaller)
    for _ in 0..<2 {
      _ = try tree.take(file)
      let before = try tree.change(of: object)
      // To inotify and statx, this looks like a write under a delegation of nfsd.
      close(open(fixture.path("export/f"), O_WRONLY))
      #expect(try tree.change(of: object) > before)
    }
  }
}
