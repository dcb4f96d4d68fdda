import Testing

@Suite struct ThreatModelTests {
  @Test("every 'cannot' of the threat model names a test that runs real daemons")
  func claims() throws {
    let files = try Repository.files("Tests/ProcessTests", "Tests/StockClientTests")
    let tables = try Repository.text("docs/threat-model.md").split(separator: "| cannot | test |")
    #expect(tables.count == 6)
    for table in tables.dropFirst() {
      let rows = table.split(separator: "\n").prefix { $0.hasPrefix("|") }.dropFirst()
      #expect(!rows.isEmpty)
      for row in rows {
        let tests = row.matches(of: #/`(\w+Tests)\.(\w+)`/#)
        #expect(!tests.isEmpty, "\(row)")
        for test in tests {
          let exists = files.contains { file in
            file.path.contains("/\(test.1)")
              && file.lines.contains { $0.contains("func \(test.2)(") }
          }
          #expect(exists, "\(test.0)")
        }
      }
    }
  }
}
