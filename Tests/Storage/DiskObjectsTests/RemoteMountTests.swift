import Glibc
import Testing

@testable import DiskObjects
@testable import Linux

@Suite struct RemoteMountTests {
  @Test("a remote file gets a new change attribute if only its size changes")
  func growth() throws {
    var status = try Linux.status(of: Linux.open(path: "/proc/self/exe", flags: O_RDONLY))
    let sizes: [UInt64] = Array(0..<5000) + [1 << 30, 1 << 31, 1 << 32, 1 << 40]
    var changes: Set<UInt64> = []
    for size in sizes {
      status.size = size
      changes.insert(RemoteMount.settledChange(of: status))
    }
    #expect(changes.count == sizes.count)
    let second = status.change..<status.change + (1 << 30)
    #expect(changes.allSatisfy { second.contains($0) })
  }
}
