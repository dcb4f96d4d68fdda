import AdminAPI
import NFSv4
import NIOCore
import Support
import Testing

@testable import ClusterControl

@Suite struct UnsharedPathsTests {
  private var paths = UnsharedPaths()

  private mutating func add(
    _ route: SharingTable.Route, _ path: String, calls: Int, bytes: Int = 0, user: UInt32? = nil
  ) {
    let key = UnsharedPaths.Key(
      handle: NfsFh4(ByteBuffer(string: path)), route: route, user: user.map { .id($0) })
    for _ in 0..<calls { _ = paths.add(key, at: path, bytes: bytes) }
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

  @Test("a flood of paths and users hides no large cause, and leaves the table bounded")
  mutating func flood() {
    add(.lock, "/e/db", calls: 3000, user: 1)
    for number in 0..<8000 {
      add(.lookup, "/e/scan/\(number % 90)/\(number)", calls: 1, user: 2)
      add(.write, "/f\(number)", calls: 1, user: UInt32(10 + number))
    }
    #expect(paths.count <= 4096 + 1024)
    let users = paths.document(by: .user, now: .zero).rows.filter { $0.user != nil }.prefix(2)
    #expect(
      users.map { "\($0.user ?? "") \($0.directory) \($0.requests)" } == [
        "2 /e/scan 8000", "1 /e/db 3000",
      ])
    let directories = paths.document(by: .directory, now: .zero).rows
    #expect(directories.reduce(0) { $0 + $1.requests } == 19_000)
    #expect(directories.first { $0.directory == "/e/db" }?.reasons.map(\.name) == ["lock"])
    #expect(directories.allSatisfy { $0.user == nil })
  }

  @Test("a path is forgotten after two periods without calls")
  mutating func aging() {
    add(.lock, "/e/data.db", calls: 1)
    paths.tick(now: .seconds(150))
    #expect(largest().count == 1)
    paths.tick(now: .seconds(300))
    #expect(paths.count == 0)
  }
}
