import Support
import Testing

@testable import AdminAPI
@testable import ClusterControl

@Suite struct OriginLoadTests {
  @Test(
    "the MDS is short of CPU time while it sends blocks and its threads are saturated or queue",
    arguments: [(1, 0.9, 0.0, true), (8, 0.2, 0.3, true), (64, 0.4, 0.05, false)])
  func shortage(count: Int, running: Double, queued: Double, isShort: Bool) {
    var load = OriginLoad()
    for second in 1...3 {
      let times = ThreadTimes(
        runningSeconds: running * Double(second), queuedSeconds: queued * Double(second))
      load.tick(sentBytes: min(2, second) << 30, now: .seconds(second)) {
        #expect(second < 3)
        return Dictionary(uniqueKeysWithValues: (1...count).map { ($0, times) })
      }
      #expect(load.isShortOfCPU == (isShort && second == 2))
    }
  }
}
