import Support
import Testing

@testable import Swarm

@Suite final class PaceTests {
  private var pace = Pace()
  private var now = Instant.zero

  private func transfer(_ count: Int, of bytes: Int = 262_144, at rate: Double) {
    for _ in 0..<count {
      now += .seconds(Double(bytes) / rate)
      pace.count(bytes, now: now)
    }
  }

  @Test(
    "the pace is a close lower bound from 10 Mbit/s to 100 Gbit/s",
    arguments: [1.25e6, 1.25e7, 1.25e9, 1.25e10], [65_536, 262_144, 1_048_576])
  func measured(rate: Double, bytes: Int) {
    transfer(300, of: bytes, at: rate)
    #expect((0.75...1.001).contains(pace.bytesPerSecond / rate))
  }

  @Test("what fits into socket buffers measures nothing")
  func buffered() {
    transfer(2, at: .infinity)
    #expect(pace.bytesPerSecond == 0)
    transfer(100, at: .infinity)
    #expect(pace.bytesPerSecond.isFinite)
  }

  @Test("a lower rate replaces the best one only after a minute")
  func decay() {
    transfer(64, at: 1e9)
    transfer(200, at: 1e6)
    #expect(pace.bytesPerSecond > 9e8)
    transfer(50, at: 1e6)
    #expect(pace.bytesPerSecond <= 1e6)
  }
}
