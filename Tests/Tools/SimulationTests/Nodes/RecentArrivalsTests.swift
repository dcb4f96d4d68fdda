import Support
import Testing

@testable import Simulation

@Suite struct RecentArrivalsTests {
  private func key(_ index: UInt32) -> BlockKey {
    BlockKey(version: FileVersion(file: FileID(high: 1, low: 2), change: 3), index: index)
  }

  @Test("a block that is not on disk is lost on eviction, even if it was uploaded")
  func unwritten() {
    var recent = RecentArrivals()
    for index: UInt32 in 0..<70 {
      #expect(recent.insert(key(index), storedBytes: 1 << 20) == (index == 23 ? [key(0)] : []))
      if index > 0 { recent.written(key(index)) }
      #expect(recent.send(key(0)) == (index < 23))
    }
  }

  @Test("an uploaded block soon leaves RAM and is read from disk, as in a daemon")
  func sent() {
    var recent = RecentArrivals()
    for index: UInt32 in 0..<8 {
      _ = recent.insert(key(index), storedBytes: 1 << 20)
      recent.written(key(index))
      #expect(recent.send(key(index)) == true)
    }
    #expect(recent.send(key(0)) == false)
  }
}
