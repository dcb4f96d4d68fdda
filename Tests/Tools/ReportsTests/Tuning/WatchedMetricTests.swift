import Testing

@testable import Reports

@Suite struct WatchedMetricTests {
  private let mib = 1 << 20

  private func span(
    egress: Int, read: [Int], sent: [Int] = [], fetched: [Int] = [], slow: Int = 0,
    peers: Set<String>? = nil
  ) -> ClusterSpan {
    ClusterSpan(
      from: counts(at: 0, read: read.map { _ in 0 }),
      to: counts(at: 10, egress: egress, read: read, sent: sent, fetched: fetched, slow: slow),
      peers: peers)
  }

  @Test("egress is measured per byte read, so it is independent of load")
  func egress() {
    let before = span(egress: 10 * mib, read: [50 * mib, 50 * mib])
    let busier = span(egress: 20 * mib, read: [100 * mib, 100 * mib])
    let worse = span(egress: 20 * mib, read: [50 * mib, 50 * mib])
    #expect(!WatchedMetric.egress.verdict(before: before, after: busier, worseBy: 0.1).isWorse)
    let verdict = WatchedMetric.egress.verdict(before: before, after: worse, worseBy: 0.1)
    #expect(verdict.isWorse && verdict.reason.contains("before: 0.1"))
    #expect(!WatchedMetric.egress.verdict(before: before, after: worse, worseBy: 1.5).isWorse)
    let none = span(egress: 0, read: [1024 * mib])
    let little = span(egress: mib, read: [1024 * mib])
    let chance = WatchedMetric.egress.verdict(before: none, after: little, worseBy: 0)
    #expect(!chance.isWorse && chance.reason.hasSuffix("is noise"))
  }

  @Test("a rack's egress is computed from its own peers only")
  func rack() {
    let read = [50 * mib, 50 * mib, 50 * mib]
    let fetched = [0, 0, 25 * mib]
    #expect(span(egress: 0, read: read, fetched: fetched, peers: ["a/2"]).egressShare == 0.5)
    #expect(span(egress: 0, read: read, fetched: fetched, peers: ["a/1"]).egressShare == 0)
  }

  @Test("a regression in p99 latency or upload imbalance is detected")
  func others() {
    let read = [500 * mib, 500 * mib]
    let even = span(egress: 0, read: read, sent: [10 * mib, 10 * mib])
    let uneven = span(egress: 0, read: read, sent: [20 * mib, 0], slow: 50)
    #expect((even.imbalance, uneven.imbalance) == (1, 2))
    for metric in [WatchedMetric.p99, .imbalance] {
      #expect(metric.verdict(before: even, after: uneven, worseBy: 0.1).isWorse)
      #expect(!metric.verdict(before: uneven, after: even, worseBy: 0.1).isWorse)
    }
  }

  @Test("few reads before or after a change are not judged", arguments: WatchedMetric.allCases)
  func silence(metric: WatchedMetric) {
    let busy = span(egress: mib, read: [1024 * mib, 0], sent: [mib, mib])
    for read in [0, 20 * mib] {
      let quiet = span(egress: read, read: [read, 0], sent: [read, 0], slow: 10)
      for (before, after) in [(busy, quiet), (quiet, busy)] {
        let verdict = metric.verdict(before: before, after: after, worseBy: 0)
        #expect(!verdict.isWorse && verdict.reason.hasPrefix("not judged"))
      }
    }
  }

  @Test("reads that move from the peers to the MDS are worse", arguments: WatchedMetric.allCases)
  func moved(metric: WatchedMetric) {
    var before = span(egress: mib, read: [1024 * mib, 0], sent: [mib, mib])
    var after = span(egress: 20 * mib, read: [0, 0])
    after.directBytes = 20 * mib
    #expect(metric.verdict(before: before, after: after, worseBy: 0).isWorse)
    before.directBytes = 15 * mib
    #expect(!metric.verdict(before: before, after: after, worseBy: 0).isWorse)
  }

  @Test("a restarted peer is counted from zero, and an unresponsive peer is excluded")
  func restarted() {
    var after = counts(at: 10, read: [3 * mib, 5 * mib], silent: [1])
    after.peers[0].boot = 77
    let span = ClusterSpan(from: counts(at: 0, read: [2 * mib, mib]), to: after)
    #expect(span.peers.map(\.readBytes) == [3 * mib])
  }
}
