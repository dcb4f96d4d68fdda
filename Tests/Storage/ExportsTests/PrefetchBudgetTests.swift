import Support
import Testing

@testable import Exports

@Suite struct PrefetchBudgetTests {
  @Test("prefetches get less of a link while a job is calling the filer, and for a while after")
  func yields() {
    let meter = FilerMeter()
    meter.recordReply(sentAt: MonotonicClock.now() - .milliseconds(1), byteCount: 100)
    #expect(meter.prefetchBytes == 2 << 20)
    meter.recordReply(sentAt: MonotonicClock.now() - .seconds(1000), byteCount: 10_000_000_000)
    let idle = meter.prefetchBytes
    #expect(idle > 3 << 20)
    FilerMeter.$isPrefetching.withValue(true) {
      meter.waiting { #expect(meter.prefetchBytes == idle) }
    }
    let before = MonotonicClock.now()
    meter.waiting { #expect(meter.prefetchBytes < idle) }
    #expect(meter.prefetchBytes(at: before) < idle)
    #expect(meter.prefetchBytes(at: before + .seconds(3600)) == idle)
  }
}
