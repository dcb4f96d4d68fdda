import NFSv4
import NIOCore
import Testing

@testable import PeerNFS

@Suite struct DirectWindowsTests {
  private let file = NfsFh4(ByteBuffer(string: "file"))
  private var windows = DirectWindows()

  /// Opens the file and sends READs at once. Returns how many of them are relayed.
  private mutating func read(_ count: Int) -> Int {
    _ = windows.record(isDirect: true, isRead: false, for: file)
    return (0..<count).count { _ in
      windows.route(file) == .relay || !windows.add(.init {}, for: file).isEmpty
    }
  }

  @Test("queued READs use the cache as soon as the MDS ends the direct reads")
  mutating func ending() {
    let relayed = [read(32), read(32)]
    let resumed = windows.record(isDirect: false, isRead: true, for: file)
    let route = windows.route(file)
    #expect(relayed == [2, 0] && resumed.count == 62 && route == .cache)
  }

  @Test("the window grows while the MDS confirms the direct reads")
  mutating func growth() {
    var inFlight = read(200)
    for _ in 0..<80 {
      let resumed = windows.record(isDirect: true, isRead: true, for: file)
      inFlight += resumed.count { _ in windows.route(file) == .relay } - 1
    }
    #expect(inFlight == 12)
  }
}
