import AdminAPI
import Support
import Telemetry
import TestReports
import Testing

@testable import ClusterControl

@Suite struct PeerReportTableTests {
  private func table(_ reports: [(PeerReport, MemberID, Double)]) -> PeerReportTable {
    var table = PeerReportTable(address: "mds:2049", now: .zero)
    for (report, peer, seconds) in reports {
      let isKnown = table.reported(report, by: peer, now: .seconds(seconds))
      #expect(isKnown)
    }
    return table
  }

  private func document(_ table: PeerReportTable, at seconds: Double) -> ClusterDocument {
    table.document(time: 0, now: .seconds(seconds)) { $0 }
  }

  @Test("an empty report keeps a peer responsive, ends its rates and advances its uptime")
  func unchanged() {
    var table = table([
      (Reports.peer("p", ram: 1000), 1, 10), (Reports.peer("p", uptime: 3, ram: 5000), 1, 12),
    ])
    for seconds in [14.5, 30] { table.reportedUnchanged(by: 1, now: .seconds(seconds)) }
    let idle = document(table, at: 31)
    #expect(idle.peers.map(\.state) == ["serving"])
    #expect(idle.peers.first?.uptimeSeconds == 21)
    #expect(idle.rates.read == 0)
    _ = table.reported(Reports.peer("p", uptime: 23, ram: 7000), by: 1, now: .seconds(32))
    #expect(document(table, at: 32).rates.read == 1000)
  }

  @Test("ten READs that take seconds are a problem for a minute", arguments: [13, 15], [9, 10])
  func slowReads(bucket: Int, count: Int) {
    var report = Reports.peer("p")
    report.latencies["peer"] = Latencies(counts: Array(repeating: 0, count: bucket) + [count])
    var table = table([(report, 1, 10)])
    table.tick(readBytes: 0, blockBytes: 0, time: 0, now: .seconds(11))
    let isSlow = count == 10 && Latencies.boundSeconds[bucket] > PeerReportTable.slowReadSeconds
    #expect(table.problems(now: .seconds(12)).map(\.kind) == (isSlow ? ["reads_slow"] : []))
    #expect(table.slownessProblems(now: .seconds(72)).isEmpty)
  }

  @Test("the smallest block size is known only if all peers report theirs")
  func blockSize() {
    var report = Reports.peer("p")
    report.blockBytes = 256 << 10
    #expect(table([(report, 1, 10)]).leastBlockBytes == 256 << 10)
    #expect(table([(report, 1, 10), (Reports.peer("q"), 2, 10)]).leastBlockBytes == 0)
  }

  @Test("rates are computed from the difference between two reports")
  func rates() {
    let table = table([
      (Reports.peer("p", ram: 1000), 1, 10), (Reports.peer("p", uptime: 3, ram: 5000), 1, 12),
    ])
    let document = document(table, at: 12)
    #expect(document.peers.first?.rates.bySource == ["ram": 2000])
    #expect(document.rates.read == 2000)
    #expect(document.bytesBySource == ["ram": 5000])
  }

  @Test("a report that arrives after a peer has left does not make it an unresponsive peer")
  func reportAfterLeaving() {
    var report = Reports.peer("p", ram: 1000)
    var table = table([(report, 1, 10)])
    table.left(1, now: .seconds(11))
    _ = table.reported(report, by: 1, now: .seconds(12))
    #expect(table.problems(now: .seconds(60)).isEmpty)
    report.boot += 1
    let isAccepted = table.reported(report, by: 1, now: .seconds(13))
    #expect(isAccepted)
  }

  @Test("cluster totals keep growing when a peer restarts and resets its counters")
  func restart() {
    let table = table([
      (Reports.peer("p", ram: 1000), 1, 10),
      (Reports.peer("p", boot: 2, uptime: 1, ram: 300), 1, 20),
    ])
    #expect(document(table, at: 20).bytesBySource == ["ram": 1300])
  }

  @Test("savings count each call once, across restarts, delayed reports and partitions")
  func savings() {
    var table = table([])
    func report(boot: UInt64, _ count: Int, at seconds: Double) {
      var report = Reports.peer("p", boot: boot, ram: 10 * count)
      report.counts.sparedCalls = count
      _ = table.reported(report, by: 1, now: .seconds(seconds))
    }
    report(boot: 1, 100, at: 10)
    table.left(1, now: .seconds(11))
    report(boot: 1, 110, at: 12)
    report(boot: 2, 5, at: 30)
    report(boot: 1, 105, at: 31)
    report(boot: 2, 7, at: 32)
    table.forgetUnresponsive(now: .seconds(2000))
    report(boot: 2, 10, at: 2001)
    table.tick(readBytes: 9, blockBytes: 1500, overheadCalls: 20, time: 0, now: .seconds(2002))
    #expect(table.spared?.requests.net == 100)
    #expect(table.spared?.bytes.net == -300)
  }

  @Test("a peer's registration status is shown before its reports time out")
  func standing() {
    let table = table([
      (Reports.peer("p"), 1, 10), (Reports.peer("other"), 2, 10), (Reports.peer("q"), 3, 10),
    ])
    let document = table.document(
      time: 0, now: .seconds(11),
      standing: { $0 == 1 ? .unregistered : $0 == 2 ? .used : .notUsed }, path: { $0 })
    #expect(document.peers.map(\.state) == ["serving", "unregistered", "serving"])
    #expect(document.peers.map(\.warnings.isEmpty) == [true, true, false])
  }

  @Test("a peer's traffic from before the MDS started is not counted")
  func earlier() {
    let table = table([(Reports.peer("p", uptime: 5000, ram: 1 << 40), 1, 10)])
    #expect(document(table, at: 10).bytesBySource["ram"] ?? 0 == 0)
  }

  @Test("a peer that stops reporting becomes unresponsive and is later forgotten")
  func silence() {
    var table = table([(Reports.peer("p", ram: 10), 1, 1)])
    #expect(document(table, at: 8).peers.map(\.state) == ["serving"])
    #expect(document(table, at: 12).peers.map(\.state) == ["unresponsive"])
    #expect(document(table, at: 12).peers.map(\.secondsSinceReport) == [11])
    table.tick(readBytes: 0, blockBytes: 0, time: 0, now: .seconds(1000))
    #expect(document(table, at: 1000).peers.isEmpty)
  }

  @Test("a reinstalled node replaces the previous member at its address")
  func installedAnew() {
    var table = table([(Reports.peer("p"), 1, 1), (Reports.peer("other"), 2, 1)])
    _ = table.reported(Reports.peer("p", boot: 2), by: 3, now: .seconds(2))
    table.tick(readBytes: 0, blockBytes: 0, time: 0, now: .seconds(3))
    #expect(document(table, at: 3).peers.count == 3)
    _ = table.reported(Reports.peer("p", boot: 2), by: 3, now: .seconds(60))
    table.tick(readBytes: 0, blockBytes: 0, time: 0, now: .seconds(61))
    #expect(document(table, at: 61).peers.map(\.name).sorted() == ["other", "p"])
  }

  @Test("peers with the same name are distinguished by address")
  func distinctNames() {
    var twin = Reports.peer("vm")
    twin.address = "192.0.2.9:2049"
    let table = table([(Reports.peer("vm"), 1, 1), (twin, 2, 1), (Reports.peer("own"), 3, 1)])
    #expect(
      table.distinctNames == [1: "vm (192.0.2.2:2049)", 2: "vm (192.0.2.9:2049)", 3: "own"])
  }

  @Test("traffic flows are summed by rack, including those from the MDS")
  func flows() {
    let table = table([
      (Reports.peer("p", rack: "1", fetched: 100), 1, 1),
      (Reports.peer("pp", rack: "2", taken: ["a/1": 70]), 2, 1),
      (Reports.peer("ppp", rack: "2", taken: ["a/1": 30, "a/2": 5]), 3, 1),
    ])
    let flows = document(table, at: 1).flows.filter { $0.bytes > 0 }
    #expect(
      flows.map { "\($0.from)>\($0.to) \($0.bytes)" } == [
        "a/1>a/2 100", "a/2>a/2 5", "mds>a/1 100",
      ])
  }

  @Test("origin egress without peers equals the total that clients read")
  func saving() {
    var table = table([(Reports.peer("p", ram: 5000, fetched: 400), 1, 1)])
    table.tick(readBytes: 100, blockBytes: 400, time: 50, now: .seconds(10))
    let document = document(table, at: 10)
    #expect(document.mds.egressBytes == 500)
    #expect(document.mds.withoutPeersBytes == 5100)
    #expect(document.history.map(\.egress) == [50])
    #expect(document.history.map(\.withoutPeers) == [510])
  }

  @Test("absurd values in a report do not crash the MDS")
  func liars() {
    var lie = Reports.peer(
      "p", uptime: -5, ram: .max, fetched: .min, taken: ["a": .max, "b": .max])
    lie.latencies = ["ram": Latencies(counts: Array(repeating: .max, count: 99), sumSeconds: .nan)]
    lie.files = [.init(handle: "x", bytes: .min)]
    var table = table([(lie, 1, 1), (lie, 2, 1), (lie, 3, 1)])
    for seconds in 2...40 {
      lie.boot = UInt64(seconds)
      _ = table.reported(lie, by: 1, now: .seconds(seconds))
      table.tick(readBytes: .max, blockBytes: .max, time: 0, now: .seconds(seconds))
    }
    // The unresponsive peers at the same address have been removed.
    #expect(document(table, at: 41).peers.count == 1)
  }

  @Test("the report interval grows with the cluster, which bounds the load on the MDS")
  func interval() {
    var table = PeerReportTable(address: "mds:2049", now: .zero)
    #expect(table.intervalSeconds == 2 && table.jobIntervalSeconds == 0.5)
    for peer in 0..<1000 {
      _ = table.reported(Reports.peer("p"), by: MemberID(UInt64(peer)), now: .zero)
    }
    #expect(table.intervalSeconds == 5 && table.jobIntervalSeconds == 5)
  }

  @Test("a full table rejects reports from new peers but accepts those from known ones")
  func limit() {
    var table = PeerReportTable(address: "mds:2049", now: .zero)
    for peer in 0..<PeerReportTable.peerLimit {
      _ = table.reported(Reports.peer("p"), by: MemberID(UInt64(peer)), now: .zero)
    }
    let isNewTaken = table.reported(Reports.peer("p"), by: MemberID(.max), now: .zero)
    let isKnownTaken = table.reported(Reports.peer("p"), by: 0, now: .seconds(1))
    #expect(!isNewTaken && isKnownTaken)
  }

  @Test("peers are selected by name, address, host, rack or zone; unknown names are listed")
  func names() {
    let table = table([
      (Reports.peer("one"), 1, 1), (Reports.peer("second", rack: "2"), 2, 1),
    ])
    let found = { (names: [String]) in table.peers(named: names, now: .seconds(1)) }
    #expect(found([]).peers == [1, 2])
    #expect(found(["one"]).peers == [1])
    #expect(found(["192.0.2.6"]).peers == [2])
    #expect(found(["0000000000000002"]).peers == [2])
    #expect(found(["a/2", "one"]).peers == [1, 2])
    #expect(found(["a"]).peers == [1, 2])
    #expect(found(["b"]).unknown == ["b"])
  }

  @Test("an unresponsive peer is selected only on request")
  func silentPeers() {
    let table = table([(Reports.peer("one"), 1, 1), (Reports.peer("second"), 2, 20)])
    #expect(table.peers(named: [], now: .seconds(21)).peers == [2])
    #expect(table.peers(named: ["one"], now: .seconds(21)).unknown == ["one"])
    #expect(table.peers(named: [], includingUnresponsive: true, now: .seconds(21)).peers == [1, 2])
    #expect(
      table.peers(named: ["one"], includingUnresponsive: true, now: .seconds(21)).peers == [1])
  }

  @Test("the cluster document round-trips through JSON")
  func roundTrip() throws {
    let table = table([(Reports.peer("p", ram: 5, fetched: 4, taken: ["x y/1": 2]), 1, 1)])
    let document = document(table, at: 2)
    #expect(try ClusterDocument(json: document.json()) == document)
  }
}
