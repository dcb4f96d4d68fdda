import AdminAPI
import Reports
import Telemetry
import TestReports
import Testing

@Suite struct StatusReportTests {
  @Test("the summary lists sources from nearest to farthest, with their shares")
  func summary() {
    #expect(
      StatusReport(StatusDocument.sample).summary == """
        HEALTHY: mds [::1]:2049 lists no problems

        listening on [::1]:2049, up 1d 1h, version 1
        peers: 1 registered (p2pnfs peers lists them)

        file data served, by source
          disk  3.0 MiB  100.0%
          mds       1 B    0.0%
        """)
    #expect(StatusReport(StatusDocument.sample).counters == "counters\n  reads  7")
  }

  @Test("a filer is shown with its distance and the age of its state, also during an outage")
  func filer() {
    var filer = FilerDocument(id: 1, path: "/data", source: "nas:/data")
    filer.roundTripSeconds = 0.03
    filer.bytesPerSecond = 12 << 20
    filer.waitSeconds = 2.5
    filer.maxStateAgeSeconds = 601
    func summary(outageSeconds: Int?) -> String {
      var document = StatusDocument.sample
      filer.outageSeconds = outageSeconds
      document.filers = [filer]
      return StatusReport(document).summary
    }
    #expect(
      summary(outageSeconds: nil).hasSuffix(
        """
          round trip    30 ms
          rate          12.0 MiB/s at the recent peak
          jobs waited   2.5 s
          served state  at most 10m 1s old
        """))
    #expect(
      summary(outageSeconds: 61).hasSuffix("1m 1s; cached state is served for at most 9m 0s more"))
    #expect(summary(outageSeconds: 700).hasSuffix("cached state has expired, so calls wait"))
  }

  @Test("a peer shows the round trip to a far MDS")
  func farMDS() {
    var document = StatusDocument.sample
    document.detail = ["mds": .string("a:1"), "mds_round_trip_seconds": .double(0.03)]
    #expect(StatusReport(document).summary.contains("metadata server: a:1, round trip 30 ms\n"))
  }

  @Test("a limit of reads is shown with its remedy, and the node stays healthy")
  func bottlenecks() {
    var document = StatusDocument.sample
    let disk = Bottleneck(
      limit: "cache_disk", detail: "waited", remedy: "move it", bytesPerSecond: .max,
      uptimeSeconds: 10)
    document.bottlenecks = (1...7).map { disk.listed(for: "n\($0)", uptimeSeconds: 15) }
    let text = StatusReport(document).summary
    #expect(text.hasPrefix("HEALTHY"))
    #expect(text.contains("reads were limited by the cache disk\n  n1, 5s ago, at "))
    #expect(text.contains("waited\n  and 2 more, which --json lists\n    remedy: move it\n"))
  }

  @Test("a culprit is shown once with its remedy, and peers that waited for it are not")
  func culprit() {
    var document = StatusDocument.sample
    let victim = Bottleneck(
      limit: "link", detail: "waited", remedy: "warm", bytesPerSecond: 1, uptimeSeconds: 10)
    var slow = Bottleneck(
      limit: "rack_link", detail: "slow", remedy: "repair", bytesPerSecond: 1, uptimeSeconds: 10)
    slow.culprit = .init(kind: .rack, usualBytesPerSecond: 10, delaySeconds: 3, delayedNodes: 2)
    document.bottlenecks = Bottleneck.list(
      culprits: [slow.listed(for: "r2", uptimeSeconds: 15)], limits: [victim])
    document.problems = [Problem(.init("node_slow", summary: "s", remedy: "r"), subject: "r2")]
    let text = StatusReport(document).summary
    #expect(text.hasPrefix("DEGRADED"))
    #expect(text.contains("delayed by\n  rack r2, 5s ago: slow\n    remedy: repair\n\nlistening"))
  }

  @Test("problems follow the health line, with a bounded list and one remedy for each kind")
  func problems() {
    var document = StatusDocument.sample
    let kind = Problem.Kind("disk", summary: "full", remedy: "free space")
    document.problems = (1...7).map { Problem(kind, subject: "/\($0)") }
    let text = StatusReport(document).summary
    #expect(text.hasPrefix("DEGRADED: mds [::1]:2049 lists 7 problems\n\ndisk\n  full (/1)\n"))
    #expect(text.contains("(/5)\n  and 2 more, which --json lists\n    remedy: free space\n"))
  }

  @Test("a node that does not serve is not ready, unless it is a standby")
  func readiness() throws {
    var document = StatusDocument.sample
    let report = StatusReport(document, notReadyReason: "draining")
    #expect(report.summary.hasPrefix("NOT READY: mds [::1]:2049: draining\n"))
    let json = try report.json()
    let health = JSONText.value(json)?["health"]
    #expect(health == JSONValue.string("not_ready"))
    #expect(try StatusDocument(json: json) == document)
    document.role = "standby"
    #expect(StatusReport(document, notReadyReason: "a standby").health == .healthy)
  }

  @Test("the peer table shows a dash for unknown values")
  func peers() {
    #expect(
      StatusReport(StatusDocument.sample).peers == """
        ADDRESS         STATE       ZONE  RACK  NODE  SINCE  GRANTS  LAYOUTS
        192.0.2.7:2049  registered  a     -     -     1m 1s       2        3
        """)
  }

  @Test("the report for a node without peers suggests the next step")
  func noPeers() {
    var document = StatusDocument(role: "mds", version: "1", nfs: "a:1", uptimeSeconds: 0)
    #expect(StatusReport(document).peers.hasPrefix("No peer is registered."))
    document.role = "peer"
    #expect(StatusReport(document).peers.contains("p2pnfs peers --admin HOST:PORT"))
  }

  @Test("control characters of a node never reach the terminal")
  func control() {
    var document = StatusDocument.sample
    document.peers[0].state = "\u{1b}[2Jx"
    #expect(StatusReport(document).peers.contains("?[2Jx"))
    #expect(!StatusReport(document).peers.contains("\u{1b}"))
  }
}
