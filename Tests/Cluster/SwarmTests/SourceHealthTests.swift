import Support
import Testing

@testable import Swarm

@Suite final class SourceHealthTests {
  private var health = SourceHealth()

  private func check(_ milliseconds: Int) -> SourceHealth.Liveness {
    health.check(since: .zero, least: .milliseconds(300), now: .milliseconds(milliseconds))
  }

  @discardableResult
  private func reply(_ isQueued: Bool?, at milliseconds: Int) -> Bool {
    health.probeEnded(isQueued: isQueued, now: .milliseconds(milliseconds))
  }

  @Test("a quiet source is probed once, and any data shows that it is alive")
  func quiet() {
    #expect([99, 100, 300, 301].map(check) == [.wait, .probe, .wait, .unresponsive])
    health.heard(at: .milliseconds(301), byteCount: 10)
    #expect([501, 502].map(check) == [.wait, .unresponsive])
    #expect(reply(nil, at: 600))
  }

  @Test(
    "a partial block counts as progress, but a small reply does not",
    arguments: [100, 4096] as [UInt64])
  func partial(bytes: UInt64) {
    _ = check(100)
    reply(false, at: 100)
    health.heard(at: .milliseconds(850), byteCount: bytes)
    let expected: SourceHealth.Liveness = bytes > 100 ? .wait : .stalled
    #expect(check(900) == expected)
  }

  @Test(
    "the timeout grows with the reply time up to a limit, and shrinks again",
    arguments: [(200, 400), (5000, 600)])
  func adaptive(replyTime: Int, timeout: Int) {
    _ = check(100)
    reply(true, at: 100 + replyTime)
    let times: [Int] = [6000, 6000 + timeout, 6001 + timeout]
    #expect(times.map(check) == [.probe, .wait, .unresponsive])
    for second in 7...30 {
      _ = check(second * 1000)
      reply(true, at: second * 1000)
    }
    #expect([30_100, 30_301].map(check) == [.probe, .unresponsive])
  }
}
