import AdminAPI
import Placement
import Support
import Swarm
import Telemetry
import TestReports
import Testing

@testable import ClusterControl

@Suite struct CulpritListTests {
  private typealias Upload = (member: MemberID, summary: UploadSummary)

  /// Members 1 to 9 are in one rack with the MDS, and the higher ones in another. Links carry
  /// 10 MB/s.
  private struct Cluster {
    static let origin: MemberID = 99
    var list: CulpritList = CulpritList()
    var gossip: Neighborhood
    var second: Int = 10
    var parts: [CulpritList.Part] { list.findings.map(\.part) }

    init() {
      gossip = Neighborhood(local: Neighbor(id: Self.origin, locality: Locality(rack: "a")))
      gossip.setOrigin(Self.origin, locality: Locality(rack: "a"))
      for id in (UInt64(1)...12).map({ MemberID($0) }) {
        gossip.insert(Neighbor(id: id, locality: Locality(rack: Self.rack(of: id))))
      }
      announce(6, received: 1e7)
    }

    static func rack(of id: MemberID) -> String { id < 10 || id == CulpritList.mds ? "a" : "b" }

    mutating func announce(
      _ id: MemberID, capacity: Double = 0, received: Double = 0, reports: MemberID? = nil
    ) {
      gossip.setLoad(
        id, capacity: capacity, received: received, queueSeconds: 0, slowDownloader: reports)
    }

    /// Lets seconds pass in which the given members upload, besides a few healthy ones.
    mutating func run(_ count: Int = 1, _ uploads: Upload...) {
      for _ in 0..<count {
        second += 1
        for (member, summary) in uploads + [fast(6, 7), fast(7, 8), fast(8, 9), fast(9, 6)] {
          list.add(summary, by: member, now: .seconds(second), rack: Self.rack)
        }
        list.update(from: gossip, now: .seconds(second))
      }
    }

    /// Returns the findings as the status lists them.
    func table(own: Bottleneck? = nil) -> PeerReportTable {
      var table: PeerReportTable = PeerReportTable(address: "mds:2049", now: .zero)
      for id in UInt64(1)...12 {
        var report: PeerReport = Reports.peer("n\(id)", uptime: second)
        report.bottleneck = own
        _ = table.reported(report, by: MemberID(id), now: .seconds(second))
      }
      table.list(list.findings, now: .seconds(second))
      return table
    }

    func listed(own: Bottleneck? = nil) -> [String] {
      table(own: own).listedCulprits(now: .seconds(second)).map { "\($0.node) \($0.limit)" }
    }
  }

  /// Returns a second in which a member has sent to another at the usual rate.
  private static func fast(_ from: MemberID, _ to: MemberID) -> Upload {
    var transfer: UploadSummary.Transfer = .init(to: to)
    (transfer.bytes, transfer.busyMs) = (10_000_000, 1000)
    var summary: UploadSummary = UploadSummary()
    summary.transfers = [transfer]
    return (from, summary)
  }

  /// Returns a second in which a member has found its uploads to be slow.
  private static func slow(
    _ from: MemberID, _ to: MemberID..., megabytes: Double = 1, usual: Double = 1e7,
    change: (inout UploadSummary) -> Void = { _ in }
  ) -> Upload {
    var summary: UploadSummary = UploadSummary()
    for member in to {
      var transfer: UploadSummary.Transfer = .init(to: member)
      (transfer.bytes, transfer.busyMs) = (UInt64(megabytes * 1e6), 1000)
      summary.transfers.append(transfer)
      summary.slow.append(
        SlowUpload(to: member, bytes: Int(transfer.bytes), seconds: 1, usualBytesPerSecond: usual))
    }
    change(&summary)
    return (from, summary)
  }

  private var cluster: Cluster = Cluster()

  @Test("an uploader that advertises a low rate is named, and not the node that waits for it")
  mutating func uplink() throws {
    cluster.announce(1, capacity: 1e6)
    cluster.run(4, Self.slow(1, 2, 3, megabytes: 0.5))
    #expect(cluster.listed() == ["n1 uplink"])
    let problems: [Problem] = cluster.table().slownessProblems(now: .seconds(14))
    #expect(problems.map(\.subject) == ["n1"])
    let entry: Bottleneck = try #require(cluster.table().listedCulprits(now: .seconds(14)).first)
    let rates: String = "its uplink delivered 8.0 instead of 80 Mbit/s"
    #expect(entry.detail == "\(rates), which delayed 2 nodes by 3.6 s within 4 s")
  }

  @Test("a downloader that two uploaders report is named", arguments: [false, true])
  mutating func downlink(isMDS: Bool) {
    for id in [isMDS ? Cluster.origin : 1, 2] { cluster.announce(id, reports: 3) }
    cluster.run(2, Self.slow(isMDS ? CulpritList.mds : 1, 3))
    #expect(cluster.listed() == ["n3 downlink"])
    cluster.run(1, Self.fast(4, 3))
    #expect(cluster.parts.isEmpty)
  }

  @Test("a peer is not blamed for a slow uplink of the MDS")
  mutating func slowServer() {
    cluster.announce(Cluster.origin, reports: 3)
    cluster.run(4, Self.slow(CulpritList.mds, 3))
    #expect(cluster.parts == [.sender(CulpritList.mds)])
  }

  @Test("a slow downloader's own report tells why", arguments: ["cpu", "cache_disk", "link"])
  mutating func ownLimit(limit: String) {
    for id: MemberID in [1, 2] { cluster.announce(id, reports: 3) }
    cluster.run(2, Self.slow(1, 3))
    var own: Bottleneck = Bottleneck(
      limit: limit, detail: "", remedy: "", bytesPerSecond: 1, uptimeSeconds: 11)
    #expect(cluster.listed(own: own) == ["n3 \(limit == "link" ? "downlink" : limit)"])
    own.uptimeSeconds = 2
    #expect(cluster.listed(own: own) == ["n3 downlink"])
  }

  @Test("what several slow transfers have in common is named")
  mutating func common() {
    cluster.run(4, Self.slow(1, 3), Self.slow(2, 3), Self.slow(4, 11), Self.slow(5, 12))
    #expect(Set(cluster.parts) == [.receiver(3), .rack("b")])
  }

  @Test("transfers that share a downloader's link are not slow")
  mutating func sharing() {
    cluster.announce(3, received: 8e6)
    for id: MemberID in [1, 2] { cluster.announce(id, reports: 3) }
    cluster.run(10, Self.slow(1, 3), Self.slow(2, 3))
    #expect(cluster.parts.isEmpty)
  }

  @Test("a short delay is named only if gossip shows its cause", arguments: [false, true])
  mutating func brief(isShown: Bool) {
    cluster.announce(1, capacity: 1e6, reports: isShown ? nil : 2)
    cluster.run(1, Self.slow(1, 2))
    cluster.run(20)
    #expect(cluster.parts.isEmpty, "one pause, however long gossip remembers it")
    cluster.run(1, Self.slow(1, 2))
    #expect(cluster.parts == (isShown ? [.sender(1)] : []))
  }

  @Test("pauses between fast transfers do not add up")
  mutating func pauses() {
    cluster.announce(1, capacity: 1e6)
    for _ in 0..<10 {
      cluster.run(1, Self.slow(1, 2))
      #expect(cluster.parts.isEmpty)
      cluster.run(1, Self.fast(1, 2))
    }
  }

  @Test("a slow link between racks is named, but is no problem")
  mutating func rack() {
    for id: MemberID in [4, 5] { cluster.announce(id, reports: 11) }
    cluster.run(1, Self.slow(4, 11))
    cluster.run(10)
    cluster.announce(5, reports: 12)
    cluster.run(2, Self.slow(4, 11), Self.slow(5, 12))
    #expect(cluster.listed() == ["b rack_link"])
    #expect(cluster.table().slownessProblems(now: .seconds(cluster.second)).isEmpty)
    cluster.run(1, Self.fast(4, 12))
    #expect(cluster.parts.isEmpty)
  }

  @Test("both ends are named if gossip does not tell them apart")
  mutating func ambiguous() {
    cluster.announce(1, reports: 2)
    // A downloader that cannot leave its only source calls itself slow.
    cluster.announce(2, reports: 2)
    cluster.run(4, Self.slow(1, 2))
    #expect(cluster.listed() == ["n1 link"] && cluster.list.findings.map(\.alternative) == [2])
  }

  @Test("a culprit that recovers is cleared, and its victims are not blamed instead")
  mutating func recovery() {
    cluster.run(20, Self.slow(1, 2, 3, megabytes: 0.5))
    #expect(cluster.listed() == ["n1 uplink"])
    cluster.run(1, Self.fast(1, 4))
    #expect(cluster.parts.isEmpty)
  }

  @Test("a culprit stays for ten minutes, and then all state is released")
  mutating func memory() {
    cluster.announce(1, capacity: 1e6)
    cluster.run(2, Self.slow(1, 2))
    cluster.announce(1, capacity: 1e7)
    for second in [13, 600] { cluster.list.update(from: cluster.gossip, now: .seconds(second)) }
    #expect(cluster.parts == [.sender(1)])
    cluster.list.update(from: cluster.gossip, now: .seconds(700))
    #expect(cluster.parts.isEmpty && cluster.list.tableSizes.allSatisfy { $0.entries == 0 })
  }

  @Test("packet loss that the uploader has measured is named")
  mutating func loss() {
    cluster.announce(1, capacity: 1e6)
    cluster.run(4, Self.slow(1, 2) { $0.transfers[0].lossPercent = 10 })
    #expect(cluster.listed() == ["n1 packet_loss"])
  }

  @Test("an uploader that waits for its disk or for a processor is named until it recovers")
  mutating func hosts() {
    cluster.run(3, Self.slow(1, 2) { $0.diskMs = 900 }, Self.slow(3, 4) { $0.cpuMs = 900 })
    #expect(Set(cluster.listed()) == ["n1 cache_disk", "n3 cpu"])
    cluster.run(100, Self.fast(1, 2), Self.fast(3, 4))
    #expect(cluster.parts.count == 2)
    cluster.run(30, Self.fast(1, 2), Self.fast(3, 4))
    #expect(cluster.parts.isEmpty)
  }

  @Test("a working disk is not named for being slower than a fast link")
  mutating func fastLink() {
    cluster.announce(1, capacity: 1e8)
    cluster.run(10, Self.slow(1, 2, megabytes: 100, usual: 5e8) { $0.diskMs = 900 })
    #expect(cluster.parts.isEmpty)
  }

  @Test("the MDS's own counters name its storage or its processors", arguments: [false, true])
  mutating func server(isDisk: Bool) {
    var (mds, summary): Upload = Self.fast(CulpritList.mds, 1)
    (summary.diskMs, summary.cpuMs) = isDisk ? (900, 0) : (0, 900)
    cluster.run(3, (mds, summary))
    #expect(cluster.parts.isEmpty, "it fills its link")
    (summary.transfers[0].bytes, summary.transfers[0].busyMs) = (1_000_000, 100)
    cluster.run(3, (mds, summary))
    #expect(cluster.listed() == [isDisk ? "mds storage" : "mds cpu"])
  }

  @Test("no node is named if all are equally short of CPU time")
  mutating func busy() {
    for second in 10...20 {
      for id in UInt64(1)...8 {
        let (member, summary): Upload = Self.slow(MemberID(id), MemberID(id + 1)) { $0.cpuMs = 900 }
        cluster.list.add(summary, by: member, now: .seconds(second), rack: Cluster.rack)
      }
      cluster.list.update(from: cluster.gossip, now: .seconds(second))
    }
    #expect(cluster.parts.isEmpty)
  }

  @Test("one member's reports do not name the others")
  mutating func boastful() {
    cluster.announce(1, capacity: 4e8, received: 4e8, reports: 2)
    cluster.run(6, Self.slow(1, 2, 3, 4, 5, usual: 4e8))
    #expect(cluster.parts == [.sender(1)])
  }

  @Test("the number of delays that are kept is limited")
  mutating func overflow() {
    let (member, summary): Upload = Self.slow(1, 2)
    for _ in 0..<5000 { cluster.list.add(summary, by: member, now: .zero, rack: Cluster.rack) }
    #expect(cluster.list.tableSizes.map(\.entries).max() == 4096)
  }

  @Test("extreme values in a report give finite results")
  mutating func hostile() {
    let values: [Double] = [-1, 0, .leastNonzeroMagnitude, .greatestFiniteMagnitude]
    for bytes in [Int.min, 0, .max] {
      let upload: Upload = Self.slow(1, 2) { summary in
        (summary.transfers[0].bytes, summary.transfers[0].lossPercent) = (0, .max)
        summary.slow = values.flatMap { seconds in
          values.map { SlowUpload(to: 2, bytes: bytes, seconds: seconds, usualBytesPerSecond: $0) }
        }
      }
      cluster.run(4, upload)
      #expect(cluster.listed() == ["n1 link"])
      for finding in cluster.list.findings {
        #expect(finding.bytesPerSecond < 1e12 && finding.delaySeconds < 1e12)
      }
    }
  }

  @Test("the members that only version 0.2.0 sends are ignored")
  func previousVersion() throws {
    let report: PeerReport = Reports.peer("n1")
    let uploads: String = #"{"uploads":[{"age_ms":0,"length_ms":1000,"transfers":[]}],"#
    #expect(try PeerReport(json: Array(uploads.utf8) + report.json().dropFirst()) == report)
    let reply: ReportReply = ReportReply(intervalSeconds: 2)
    let test: String = #"{"link_test":{"to":1,"number":1},"#
    #expect(try ReportReply(json: Array(test.utf8) + reply.json().dropFirst()) == reply)
  }
}
