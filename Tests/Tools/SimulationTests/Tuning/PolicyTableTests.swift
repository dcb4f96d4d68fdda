import Simulation
import Testing

@Suite struct PolicyTableTests {
  private func report(seconds: Double) -> StormReport {
    var counters = StormCounters(uniqueStoredBytes: 1000, uniquePlainBytes: 1000)
    var peer = StormCounters.Peer(name: "peer-1", startSeconds: 0)
    peer.finishSeconds = seconds
    peer.receivedBytes = 1000
    peer.readCount = 100
    peer.stallSeconds = [0.5, 0.25]
    peer.readBytes = [250, 0, 0, 0, 750]
    counters.peers = [peer]
    counters.mdsEgressBytes = 1000
    return StormReport(counters)
  }

  @Test("the table has a column per policy and shows only significant differences")
  func columns() {
    let text = PolicyTable([
      PolicyTable.Column(name: "defaults", reports: [10, 12, 14].map(report)),
      PolicyTable.Column(name: "faster", reports: [9, 10.8, 12.6].map(report)),
      PolicyTable.Column(name: "other", reports: [11, 11, 14].map(report)),
    ]).text
    let lines = text.split(separator: "\n").map { $0.split(separator: " ").joined(separator: " ") }
    #expect(lines[0] == "defaults faster other")
    #expect(lines[1] == "makespan 12.000 s 10.800 s (-10.0 %) 12.000 s")
    #expect(lines.contains("read from the local cache 25.0 % 25.0 % 25.0 %"))
    #expect(!text.contains("between racks"))
  }

  @Test("latency percentiles include reads that did not wait")
  func percentiles() {
    let report = report(seconds: 1)
    #expect(report.p50ReadSeconds == 0)
    #expect(report.p99ReadSeconds == 0.25)
    #expect(report.readFractions == [0.25, 0, 0, 0, 0.75])
  }
}
