import NFSv4
import NIOCore
import Support
import Testing

@testable import ClusterControl

@Suite struct UnsharedPathsTests {
  private var paths = UnsharedPaths()

  private mutating func add(_ route: SharingTable.Route, _ path: String, calls: Int, bytes: Int = 0)
  {
    for _ in 0..<calls {
      _ = paths.add(route, on: NfsFh4(ByteBuffer(string: path)), at: path, bytes: bytes)
    }
  }

  private func largest(below top: String = "/") -> [String] {
    paths.largest(below: top).map { "\($0.path) \($0.reason) \($0.calls)" }
  }

  @Test("a busy file is named, and many small ones count for their common directory")
  mutating func folding() {
    add(.lock, "/e/data.db", calls: 300)
    add(.changed, "/e/model", calls: 1, bytes: 1 << 20)
    for number in 0..<200 { add(.change, "/e/cache/\(number % 20)/\(number)", calls: 1) }
    #expect(largest() == ["/e/model changed 1", "/e/data.db lock 300", "/e/cache change 200"])
    #expect(largest(below: "/e/data.db") == ["/e/data.db lock 300"])
  }

  @Test("a path is forgotten after two periods without calls")
  mutating func aging() {
    add(.lock, "/e/data.db", calls: 1)
    paths.tick(now: .seconds(1))
    #expect(largest().count == 1)
    paths.tick(now: .seconds(200))
    #expect(paths.count == 0)
  }
}
