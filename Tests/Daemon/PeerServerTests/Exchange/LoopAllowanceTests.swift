import Testing
import Support

@testable import PeerServer

@Suite struct LoopAllowanceTests {
  @Test("the event loop verifies all blocks of a slow link but few of a fast one")
  func rates() {
    let taken = { (pause: Duration) in
      var allowance = LoopAllowance()
      return (0..<1000).count { allowance.take(256 << 10, now: Instant(sinceOrigin: pause * $0)) }
    }
    #expect(taken(.microseconds(200)) == 20)
    #expect(taken(.milliseconds(10)) == 1000)
  }
}
