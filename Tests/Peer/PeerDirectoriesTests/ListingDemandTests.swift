import NFSv4
import NIOCore
import Support
import Testing

@testable import PeerDirectories

@Suite struct ListingDemandTests {
  private var demand = ListingDemand()

  private func directory(_ number: UInt32, kind: UInt8 = 3) -> NfsFh4 {
    var bytes = ByteBuffer(bytes: [2, kind] + Array(repeating: 0, count: 28))
    bytes.writeInteger(number)
    return NfsFh4(bytes)
  }

  /// Makes calls on a directory that is never kept, and returns how many entries were listed.
  private mutating func use(
    _ directory: NfsFh4, entryCount: Int, calls: Int, every gap: Duration = .milliseconds(1)
  ) -> Int {
    demand.recordSize(UInt64(max(4096, entryCount * 32)), of: directory)
    for number in 0..<calls {
      demand.recordCall(
        on: directory, arrival: .zero + gap * number, isAnswered: false, isFar: false)
      guard demand.pays(for: directory) else { continue }
      demand.charge(entryCount, to: directory)
      return entryCount
    }
    return 0
  }

  @Test("a few names in each of many directories cost at most the reserve", arguments: [100, 1000])
  mutating func fewNames(entryCount: Int) {
    var listed = 0
    for number in 0..<UInt32(500) {
      listed += use(directory(number), entryCount: entryCount, calls: 4)
    }
    #expect(listed <= (entryCount > 128 ? 0 : 1024))
  }

  @Test("a large directory is listed for many calls, unless they are far apart")
  mutating func manyNames() {
    let listed = [
      use(directory(1), entryCount: 1000, calls: 5000, every: .seconds(1)),
      use(directory(2), entryCount: 1000, calls: 500),
    ]
    #expect(listed == [0, 1000])
  }

  @Test("a small directory shows that an export's sizes count entries, as on ZFS")
  mutating func countingSizes() {
    demand.recordSize(3002, of: directory(2))
    demand.recordSize(12, of: directory(1))
    demand.charge(10, to: directory(1))
    #expect(demand.pays(for: directory(1)) && !demand.pays(for: directory(2)))
    demand.recordSize(5002, of: directory(1))
    #expect(!demand.pays(for: directory(1)))
  }

  @Test("a listing, or answered calls, let a peer load directories after the reserve is spent")
  mutating func recovery() {
    demand.charge(1024, to: directory(1))
    #expect(!demand.pays(for: directory(2)) && demand.pays(for: directory(2, kind: 1)))
    demand.recordListing(of: directory(1), now: .zero)
    #expect(demand.pays(for: directory(1)))
    for number in 0..<256 {
      demand.recordCall(on: directory(1), arrival: .seconds(number), isAnswered: true, isFar: false)
    }
    #expect(demand.pays(for: directory(2)))
  }
}
