import Foundation
import Support
import Testing

/// Rules for long-lived tables: see docs/internals/code.md.
@Suite struct TableTests {
  private func sources() throws -> [(path: String, text: String)] {
    try FileManager.default.subpathsOfDirectory(atPath: Repository.root.path + "/Sources").sorted()
      .filter { $0.hasSuffix(".swift") }.map { ($0, try Repository.text("Sources/" + $0)) }
  }

  /// Returns the numbers of the lines that compare a size and then empty a collection in the same
  /// block.
  private func linesThatEmptyWhenFull(in source: String) -> [Int] {
    let lines = source.split(separator: "\n", omittingEmptySubsequences: false)
    return lines.indices.filter { index in
      let line = lines[index]
      guard line.contains("if "), line.contains("ount"),
        line.contains(/\bif .*[cC]ount\b[^{]* (>=?|==) (?![01]\b)/)
      else { return false }
      let rest = lines[index...].prefix(8).joined(separator: "\n")
      let block = rest.drop { $0 != "{" }.prefix { $0 != "}" }
      return block.contains(/removeAll\((keepingCapacity: \w+)?\)|\w = \[:?\]|, \[:\]\)/)
    }.map { $0 + 1 }
  }

  @Test(
    "the check recognizes a table that is emptied when it is full",
    arguments: [
      "if files.count >= limit, files[key] == nil { files = [:] }",
      "if known.count + news.count > Self.limit { known.removeAll() }",
      "if byteCount + bytes > limit {\n  total = 0\n  seen = []\n}",
      "if isNew || table.count >= limit {\n  table.removeAll(keepingCapacity: true)\n}",
    ])
  func recognizes(source: String) {
    #expect(linesThatEmptyWhenFull(in: source) == [1])
  }

  @Test("no table is emptied when it is full")
  func noneEmptied() throws {
    let places = try sources().flatMap { file in
      linesThatEmptyWhenFull(in: file.text).map { "\(file.path):\($0)" }
    }
    #expect(places.isEmpty, "use BoundedCache, or release entries by an event: \(places)")
  }

  @Test("docs/internals/code.md has a row for every gauge, and a gauge for every row")
  func documented() throws {
    let gauges = try sources().filter { $0.text.contains("TableSize(") }.flatMap { file in
      file.text.matches(of: /TableSize\(\s*"(\w+)"/).map { String($0.output.1) }
    }
    let rows = try Repository.text("docs/internals/code.md").matches(of: /\n\| `([a-z_]+)` \|/)
      .map { String($0.output.1) }
    #expect(gauges.count > 50)
    #expect(Set(gauges).symmetricDifference(rows).sorted() == [])
  }
}
