import AdminAPI
import Support
import Testing

@testable import ClusterControl

@Suite struct SharingTableTests {
  private let exports = [SharingTable.Export(id: 1, path: "/home")]

  @Test(
    "only much avoidable traffic that outweighs the rest is a problem",
    arguments: [
      (SharingTable.Route.private, 5000, 0, true), (.private, 100, 0, false),
      (.private, 5000, 6000, false), (.change, 5000, 0, false), (.notCacheable, 5000, 0, false),
    ])
  func threshold(route: SharingTable.Route, calls: Int, shared: Int, isProblem: Bool) {
    var table = SharingTable()
    table.add(route, export: 1, calls: calls)
    table.add(.peer, export: 1, calls: shared)
    #expect(table.summary(of: exports).map { $0.problem != nil } == [isProblem])
  }

  @Test("a peer's invented reasons and huge counts are bounded, and forgotten after five minutes")
  func bounds() {
    var table = SharingTable()
    var counts = PeerReport.ExportCounts(id: 1)
    for index in 0..<10_000 { counts.relayed["\(index)"] = 1 << 50 }
    table.add(counts)
    table.add(.relayed, export: 1, calls: 10)
    #expect(table.summary(of: exports).first?.document.reasons.map(\.name) == ["fallback"])
    for second in 0...300 { table.tick(now: .seconds(second)) }
    #expect(table.count == 0)
  }
}
