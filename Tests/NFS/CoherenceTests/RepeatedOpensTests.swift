import Support
import Testing

@testable import Coherence

@Suite struct RepeatedOpensTests {
  @Test("a program that starts on each of 128 cores opens only a few of its files at the MDS")
  func manyProcesses() {
    var opens = RepeatedOpens()
    let relayed = (0..<128_000).count { step in
      opens.wantsDelegation(
        FileID(high: 1, low: UInt64(step / 128)), now: .zero + .microseconds(step * 100))
    }
    #expect(relayed == 8 + 12)
  }
}
