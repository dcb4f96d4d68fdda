import Support
import Testing

@testable import AdminAPI
@testable import ClusterControl

@Suite struct DecisionTableTests {
  private func decision(ago: Double = 1) -> DecisionDocument {
    DecisionDocument(
      time: ago, by: "", requester: "2", parent: "3", file: "aA==", block: 4, rule: "cost",
      candidates: [.init(name: "3", seconds: 0.1), .init(name: "4", seconds: 0.7)])
  }

  @Test("member IDs and filehandles are resolved to names where available")
  func names() throws {
    var table = DecisionTable()
    table.reported([decision()], by: "1", time: 100)
    let named = try #require(
      table.documents(name: { $0 < 4 ? "n\($0.rawValue)" : nil }, path: { _ in "/f" }).first)
    #expect((named.by, named.requester, named.parent, named.file) == ("n1", "n2", "n3", "/f"))
    #expect(named.candidates.map(\.name) == ["n3", "4"])
    #expect(named.time == 99)
    #expect(table.documents(name: { _ in nil }, path: { _ in nil }).first?.file == nil)
  }

  @Test("decisions are limited per report, and the oldest are evicted")
  func bounded() {
    var table = DecisionTable()
    for time in 0..<1000 {
      table.reported(Array(repeating: decision(), count: 50), by: "1", time: Double(time))
    }
    let documents = table.documents(name: { _ in nil }, path: { _ in nil })
    #expect(documents.count == DecisionTable.limit)
    #expect(documents.first?.time == 998)
  }
}
