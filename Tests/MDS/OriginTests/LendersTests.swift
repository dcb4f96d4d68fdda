import LocalDisk
import Support
import Testing

@testable import Origin

@Suite struct LendersTests {
  private var lenders = Lenders()

  private func version(_ change: UInt64, of file: UInt64 = 1) -> FileVersion {
    FileVersion(file: FileID(high: file, low: 1), change: change)
  }

  @Test("the lender is the other member that last fetched most of the pieces under another name")
  mutating func most() {
    _ = lenders.record([[1]], of: version(1), for: .everyone, by: 5)
    _ = lenders.record([[2], [3]], of: version(1, of: 2), for: .everyone, by: 6)
    let found = lenders.record([[1], [2], [3], [4]], of: version(2), for: .everyone, by: 7)
    #expect(found?.lender == 6 && found?.positions == [1, 2])
    #expect(lenders.record([[1]], of: version(3), for: .everyone, by: 7) == nil)
    #expect(lenders.record([[1]], of: version(3), for: .everyone, by: 8) == nil)
    #expect(lenders.record([[1]], of: version(4), for: .everyone, by: 9)?.lender == 8)
  }

  @Test("a digest that is fetched again takes no further entry, and others do not displace it")
  mutating func many() {
    let digests = (0..<10_000).map { Array(String($0).utf8) }
    _ = lenders.record(digests, of: version(1), for: .everyone, by: 5)
    let count = lenders.count
    let found = lenders.record(digests, of: version(2), for: .everyone, by: 6)
    #expect(found?.positions.count == count && lenders.count == count)
    // Two digests can have the same hash.
    #expect(count >= digests.count - 1)
  }

  @Test("the same bytes are not matched between files with different readers")
  mutating func readers() {
    _ = lenders.record([[1]], of: version(1), for: .admitted(to: 9), by: 5)
    _ = lenders.record([[1]], of: version(1), for: .member(5), by: 5)
    for audience in [Audience.everyone, .admitted(to: 8), .member(6)] {
      #expect(lenders.record([[1]], of: version(1, of: 2), for: audience, by: 6) == nil)
    }
    #expect(lenders.record([[1]], of: version(2), for: .member(6), by: 6)?.lender == 5)
  }
}
