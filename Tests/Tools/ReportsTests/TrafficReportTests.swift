import Reports
import Telemetry
import Testing

@Suite struct TrafficReportTests {
  private func sample(at seconds: Double, _ requests: [String: Int]) -> TrafficDocument {
    var document = TrafficDocument()
    document.seconds = seconds
    for (address, count) in requests {
      var usage = TrafficDocument.Usage()
      usage.requests = count
      document.clients.append(.init(address: address, idleSeconds: 0, usage: usage))
    }
    return document
  }

  /// The first two columns of each row.
  private func rates(_ before: TrafficDocument, _ now: TrafficDocument) -> [String] {
    let lines: [Substring] = TrafficReport(.clients, from: before, to: now).text
      .split(separator: "\n")
    return lines.dropFirst(2).map { $0.split(separator: " ").prefix(2).joined(separator: " ") }
  }

  @Test("clients are ordered by their current rate, not by their totals")
  func order() {
    let (before, now) = (sample(at: 8, ["old": 900]), sample(at: 10, ["old": 902, "new": 10]))
    #expect(rates(before, now) == ["new 5.0", "old 1.0"])
  }

  @Test("after a restart of the node, rates cover the time since its start")
  func restart() {
    #expect(rates(sample(at: 80, ["a": 900]), sample(at: 2, ["a": 6])) == ["a 3.0"])
  }

  @Test("totals that have fallen give no negative rate")
  func expired() {
    #expect(rates(sample(at: 1, ["a": 900]), sample(at: 2, ["a": 6])) == ["a -"])
  }
}
