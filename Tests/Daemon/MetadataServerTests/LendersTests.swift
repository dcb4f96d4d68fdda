import PosixVFS
import Support
import Testing

@testable import MetadataServer

@Suite struct LendersTests {
  private var lenders = Lenders()
  private let file = FileID(high: 1, low: 1)
  private let other = FileID(high: 2, low: 1)

  @Test("the lender is the other member that last fetched most of the pieces")
  mutating func most() {
    _ = lenders.record([[1]], of: file, for: .everyone, by: 5)
    _ = lenders.record([[2], [3]], of: other, for: .everyone, by: 6)
    let found = lenders.record([[1], [2], [3], [4]], of: file, for: .everyone, by: 7)
    #expect(found?.lender == 6 && found?.positions == [1, 2])
    #expect(lenders.record([[1]], of: file, for: .everyone, by: 7) == nil)
    #expect(lenders.record([[1]], of: file, for: .everyone, by: 8)?.lender == 7)
  }

  @Test("the same bytes are not matched between files with different readers")
  mutating func readers() {
    _ = lenders.record([[1]], of: file, for: .admitted(to: 9), by: 5)
    _ = lenders.record([[1]], of: file, for: .member(5), by: 5)
    for audience in [Audience.everyone, .admitted(to: 8), .member(6)] {
      #expect(lenders.record([[1]], of: other, for: audience, by: 6) == nil)
    }
    #expect(lenders.record([[1]], of: file, for: .member(6), by: 6)?.lender == 5)
  }
}
