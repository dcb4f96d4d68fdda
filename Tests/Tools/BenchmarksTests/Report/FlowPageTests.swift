import Benchmarks
import Foundation
import FoundationXML
import Testing

@testable import Simulation

@Suite struct FlowPageTests {
  private func run(_ title: String, peerCount: Int) -> FlowRecord {
    var run = FlowRecord(title: title, peers: (1...peerCount).map { "peer-\($0)" })
    run.sentByMDS[0] = 2 << 20
    for peer in 1..<peerCount { run.given[peer - 1][peer] = 1 << 20 }
    run.samples = [(0, 0, 0), (1, 1 << 20, 1 << 20), (2, 2 << 20, 4 << 20)].map {
      FlowRecord.Sample(seconds: $0.0, mdsBytes: $0.1, peerBytes: $0.2)
    }
    run.finishSeconds = [1, 2]
    return run
  }

  @Test("a page is self-contained and escapes all names")
  func selfContained() throws {
    let page = FlowPage(
      title: "a <b> & c", runs: [run("before", peerCount: 3), run("<script>", peerCount: 3)],
      text: "x < y"
    ).html
    #expect(!page.contains("<script"))
    #expect(!page.contains("src=") && !page.contains("href=") && !page.contains("url("))
    #expect(page.components(separatedBy: "<svg").count == 7)
    #expect(page.contains("peer-1 to peer-2: 1.0 MiB"))
    #expect(page.contains("MDS to peer-1: 2.0 MiB"))
    let start = try #require(page.range(of: "<main>"))
    let end = try #require(page.range(of: "</main>"))
    #expect(XMLParser(data: Data(page[start.lowerBound..<end.upperBound].utf8)).parse())
  }

  @Test("with many peers, neighbours share a matrix row")
  func manyPeers() {
    let page = FlowPage(title: "a", runs: [run("many", peerCount: 100)], text: "").html
    #expect(page.contains("peer-1 to peer-3 to peer-1 to peer-3: 2.0 MiB"))
    #expect(page.utf8.count < 100_000)
  }

  @Test("an empty run is drawn without invalid numbers")
  func nothing() {
    let page = FlowPage(title: "a", runs: [FlowRecord(title: "b", peers: ["c"])], text: "").html
    #expect(!page.contains("nan") && !page.contains("inf"))
  }
}
