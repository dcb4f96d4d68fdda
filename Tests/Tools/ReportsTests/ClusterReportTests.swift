import AdminAPI
import Reports
import Telemetry
import TestReports
import Testing

@testable import ClusterControl

@Suite struct ClusterReportTests {
  private func document() -> ClusterDocument {
    var table = PeerReportTable(address: "mds:2049", now: .zero)
    var sick = Reports.peer("sick", uptime: 9)
    let summary = "the cache's disk is full or fails: nothing is kept"
    sick.problems = [Problem(.init("disk", summary: summary, remedy: "check it"), subject: "/a")]
    _ = table.reported(Reports.peer("quiet", uptime: 9), by: 1, now: .seconds(10))
    _ = table.reported(Reports.peer("busy", uptime: 9), by: 2, now: .seconds(10))
    _ = table.reported(sick, by: 3, now: .seconds(10))
    _ = table.reported(Reports.peer("busy", ram: 2 << 20), by: 2, now: .seconds(12))
    table.tick(readBytes: 0, blockBytes: 1 << 20, time: 0, now: .seconds(12))
    return table.document(time: 0, now: .seconds(12)) { _ in nil }
  }

  @Test("peers with problems are listed first, then the busiest")
  func order() {
    let lines = ClusterReport(document()).peers().split(separator: "\n")
    #expect(lines.map { $0.prefix { $0 != " " } } == ["NAME", "sick", "busy", "quiet", "sick:"])
    #expect(lines[1].contains("serving; the cache's disk is full"))
    #expect(lines[2].contains("1.0 MiB/s"))
  }

  @Test("a long state is truncated in the table and printed in full below it")
  func longState() {
    let lines = ClusterReport(document()).peers().split(separator: "\n")
    #expect(lines.dropLast().allSatisfy { $0.count < 160 && !$0.contains("nothing is kept") })
    #expect(lines.last == "sick: serving; the cache's disk is full or fails: nothing is kept")
  }

  @Test("top does not claim that there are no reads while peers are serving some")
  func firstReads() {
    var document = document()
    document.mds = ClusterDocument().mds
    #expect(!ClusterReport(document).top().contains("No reads yet"))
  }

  @Test("top shows the origin egress reduction and fits the terminal's height")
  func top() {
    let text = ClusterReport(document()).top(lineCount: 12)
    #expect(text.contains("3 of 3 peers serving"))
    #expect(text.contains(" instead of "))
    #expect(text.split(separator: "\n", omittingEmptySubsequences: false).count <= 13)
  }

  @Test("top shows the rate, the share and the files of reads that the MDS serves itself")
  func directReads() {
    var table = PeerReportTable(address: "mds:2049", now: .zero)
    table.servedDirectly([.init(handle: "h", bytes: 5 << 20)], now: .seconds(5))
    table.tick(readBytes: 5 << 20, blockBytes: 0, time: 0, now: .seconds(5))
    let lines = ClusterReport(table.document(time: 0, now: .seconds(5)) { _ in "/file" }).top()
      .split(separator: "\n")
    #expect(
      lines.contains {
        $0.contains("Direct read") && $0.contains("1.0 MiB/s") && $0.contains("100")
      })
    #expect(lines.contains { $0.contains("/file") && $0.contains("mds") })
  }

  @Test("the report for a cluster without peers explains how to start one")
  func empty() {
    #expect(ClusterReport(ClusterDocument()).peers().contains("p2pnfs init"))
    #expect(ClusterReport(ClusterDocument()).top().contains("No reads yet"))
  }
}

@Suite struct FileMapReportTests {
  @Test("a peer's bar shows each range of the file as fully, partly or not cached")
  func bar() {
    var map = FileMapDocument(
      path: "/a", sizeBytes: 1 << 20, change: 1, isServable: true, reason: nil)
    map.blockBytes = 1 << 14
    map.blockCount = 64
    map.coveredBlocks = 33
    map.holders = [
      .init(name: "p", address: "x:1", rack: "a/1", blockCount: 33, runs: [[0, 31], [63, 63]])
    ]
    let line = FileMapReport(map).text.split(separator: "\n").last
    #expect(
      line.map {
        $0.hasSuffix(String(repeating: "█", count: 16) + String(repeating: "·", count: 15) + "▒")
      }
        == true)
  }

  @Test("the map of an uncacheable file gives the reason")
  func refused() {
    let map = FileMapDocument(
      path: "/a", sizeBytes: 0, change: 1, isServable: false, reason: "it is empty")
    #expect(FileMapReport(map).text == "/a: 0 B\nnot cacheable by peers: it is empty")
  }
}
