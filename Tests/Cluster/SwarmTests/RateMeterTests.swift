import Support
import Swarm
import Testing

@Suite struct RateMeterTests {
  /// A meter with its cumulative counts, sampled every half second.
  private struct Link {
    var meter = RateMeter()
    var sent = 0
    var received = 0
    var steady = SteadySending()
    var now = Instant.zero

    /// Advances by half a second.
    /// - Parameters:
    ///   - sent, received: bytes per second.
    ///   - isSteady: whether uploads ran back to back.
    mutating func go(
      sent: Int = 0, received: Int = 0, isSteady: Bool = true
    ) -> (egress: Double, capacity: Double, received: Double) {
      now += .milliseconds(500)
      self.sent += sent / 2
      self.received += received / 2
      if isSteady, sent > 0 {
        steady.bytes += sent / 2
        steady.seconds += 0.5
      }
      return sample()
    }

    mutating func sample() -> (egress: Double, capacity: Double, received: Double) {
      meter.sample(sentBytes: sent, receivedBytes: received, steady: steady, now: now)
    }
  }

  @Test("the first sample reports no rates")
  func first() {
    var meter = RateMeter()
    let (egress, capacity, received) = meter.sample(
      sentBytes: 1_000_000, receivedBytes: 0, steady: SteadySending(), now: .seconds(5))
    #expect(egress == 0 && capacity == 0 && received == 0)
  }

  @Test("the recent upload rate is reported immediately")
  func egress() {
    var link = Link()
    _ = link.sample()
    #expect(link.go(sent: 1000, isSteady: false).egress == 1000)
  }

  @Test("the best download rate of the last 3 s is reported as a power of two")
  func received() {
    var link = Link()
    _ = link.sample()
    #expect(link.go(received: 5000).received == 4096)
    for _ in 0..<5 { #expect(link.go(received: 1500).received == 4096) }
    for _ in 0..<2 { _ = link.go(received: 1500) }
    #expect(link.go(received: 1500).received == 1024)
  }

  @Test("a burst of more than two blocks counts on its own", arguments: [2, 4])
  func burst(blockCount: Int) {
    var meter = RateMeter()
    let received = [0, 0, 0, blockCount, blockCount].enumerated().map { look, count in
      meter.sample(
        sentBytes: 0, receivedBytes: count * blockBytes, steady: SteadySending(),
        now: .milliseconds(200 * look)
      ).received
    }
    #expect(received.last == Double(blockCount == 2 ? 1 << 19 : 1 << 22))
  }

  @Test("the capacity of a member with little traffic is unknown, not low")
  func starved() {
    var link = Link()
    for _ in 0..<100 {
      #expect(link.go(sent: 1000, received: 1800, isSteady: false).capacity == 0)
    }
  }

  @Test("half a second of back-to-back uploads establishes the capacity")
  func steady() {
    var link = Link()
    #expect(link.go(sent: 1000).capacity == 1000)
  }

  @Test("a member with only a slow child is rated by its download rate")
  func behindSlow() {
    var link = Link()
    var capacity = 0.0
    for _ in 0..<10 { capacity = link.go(sent: 1000, received: 10_000).capacity }
    #expect(capacity > 9000 && capacity <= 10_000)
  }

  @Test("a slow link is not overrated when blocks arrive in only some samples")
  func lumps() {
    var link = Link()
    _ = link.go(sent: 1_250_000)
    var capacity = 0.0
    for look in 0..<50 {
      // A 256 KiB block arrives every 210 ms, and samples are taken every 200 ms.
      link.now += .milliseconds(200)
      link.received = (look * 200 / 210) << 18
      capacity = link.sample().capacity
    }
    #expect(capacity >= 1_250_000 && capacity < 1_600_000)
  }

  @Test("the best rate decays by half in about a minute of slower uploads")
  func fades() {
    var link = Link()
    let best = link.go(sent: 1_000_000).capacity
    var last = best
    for _ in 0..<138 { last = link.go(sent: 500_000).capacity }
    #expect(last > 0.45 * best && last < 0.55 * best)
  }

  @Test("a drop to less than half of the capacity is detected within seconds")
  func falls() {
    var link = Link()
    _ = link.go(sent: 1_000_000, received: 1_000_000)
    var last = 0.0
    for _ in 0..<10 { last = link.go(sent: 300_000, received: 300_000).capacity }
    #expect(last == 300_000)
  }

  @Test("an idle link keeps its estimate")
  func idle() {
    var link = Link()
    let best = link.go(sent: 1_000_000).capacity
    for _ in 0..<10_000 { _ = link.go() }
    #expect(link.go().capacity == best)
  }

  @Test("decreasing counters and a stopped clock produce no negative rates")
  func backwards() {
    var link = Link()
    let before = link.go(sent: 1000, received: 1000)
    link.sent = 0
    link.received = 0
    let back = link.go()
    #expect(back.egress == 0 && back.capacity == before.capacity)
    link.sent = 900
    let still = link.sample()
    #expect(still.egress == 0 && still.capacity == back.capacity)
    link.now = .zero
    #expect(link.sample().egress == 0)
  }
}
