import Support
import Testing

@testable import Swarm

@Suite struct FetchWindowTests {
  @Test("the window follows the bandwidth-delay product, from 4 to 256 MiB")
  func product() {
    var window = FetchWindow()
    #expect(window.bytes(at: 1e9) == 4_194_304)
    window.record(latency: .milliseconds(10), now: .zero)
    let rates: [Double] = [0, 1.25e6, 3e6, 1.25e7, 1.25e9, 1.25e10]
    let mebibytes: [Int] = rates.map { window.bytes(at: $0) >> 20 }
    #expect(mebibytes == [4, 4, 8, 16, 47, 256])
  }

  @Test("the window grows with the rate even if the latency is short")
  func nearby() {
    var window = FetchWindow()
    window.record(latency: .microseconds(300), now: .zero)
    #expect(window.bytes(at: 2.5e9) >> 20 == 95)
    #expect(window.bytes(at: 5e9) >> 20 == 128)
  }

  @Test("large blocks are noted while they are being fetched, but do not enlarge the window")
  func largeBlocks() {
    var window = FetchWindow()
    window.record(latency: .milliseconds(1), now: .zero)
    window.record(blockBytes: 1 << 20, now: .zero)
    for (second, scale) in [(1, 4), (4, 1)] {
      window.record(blockBytes: 4096, now: .seconds(second))
      #expect(window.blockScale == scale)
      #expect(window.bytes(at: 1e8) == 16 << 20)
    }
  }

  @Test("the wait of large blocks in a slow chain does not enlarge the window")
  func slowChain() {
    var window = FetchWindow()
    window.record(latency: .seconds(1), now: .zero)
    window.record(blockBytes: 1 << 20, now: .zero)
    #expect(window.bytes(at: 12.5e6) == 16 << 20)
  }

  @Test("queueing does not enlarge the window, but a lasting rise in latency does")
  func latency() {
    var window = FetchWindow()
    window.record(latency: .milliseconds(10), now: .zero)
    let mebibytes = [1, 60, 120].map { (second: Int) -> Int in
      window.record(latency: .milliseconds(20), now: .seconds(second))
      return window.bytes(at: 1.25e9) >> 20
    }
    #expect(mebibytes == [47, 47, 95])
  }
}
