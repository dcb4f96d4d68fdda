import Support
import Testing

@testable import PeerCache

@Suite struct WorkingSetTests {
  @Test("unused blocks stop the prefetch until a client reads them or they expire")
  func wasteIsBounded() {
    let version = FileVersion(file: FileID(high: 1, low: 1), change: 1)
    var set = WorkingSet()
    func admit(_ indices: Range<UInt32>) -> Int {
      indices.count { set.admit(BlockKey(version: version, index: $0), byteCount: 1 << 20) }
    }
    #expect(admit(0..<100) == 7)
    set.recordUse(of: BlockKey(version: version, index: 0))
    #expect(admit(100..<200) == 1)
    set.expire(now: .seconds(31))
    #expect(admit(200..<300) == 7)
  }
}
