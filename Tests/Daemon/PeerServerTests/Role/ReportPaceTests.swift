import Testing

@testable import PeerServer

@Suite struct ReportPaceTests {
  private func kinds(_ isUnchanged: [Bool], intervalSeconds: Double = 2) -> [ReportPace.Kind] {
    var pace = ReportPace()
    return isUnchanged.map { isUnchanged in
      let kind = pace.next(isUnchanged: isUnchanged, intervalSeconds: intervalSeconds)
      if kind == .empty { pace.confirmed() } else if kind == .whole { pace = ReportPace() }
      return kind
    }
  }

  @Test("a quiet peer skips every other report, but never a change")
  func skipping() {
    #expect(
      kinds(Array(repeating: true, count: 7) + [false, true, true]) == [
        .empty, .empty, .empty, .skipped, .empty, .skipped, .empty, .whole, .empty, .empty,
      ])
  }

  @Test("a peer in a large cluster skips nothing, and sends a whole report after 100 empty ones")
  func largeCluster() {
    #expect(
      kinds(Array(repeating: true, count: 101), intervalSeconds: 5)
        == Array(repeating: .empty, count: 100) + [.whole])
  }
}
