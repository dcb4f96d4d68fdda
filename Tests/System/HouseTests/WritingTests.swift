import Foundation
import Testing

/// Checks the project's vocabulary, and the links and figures that its documents share.
@Suite struct WritingTests {
  /// Words that engineers would not search for, and the standard term for each.
  private static let replacements = [
    "takers?|askers?": "requester or downloader",
    "givers?": "uploader or parent",
    "somebody|whoever": "the subject: a client, a peer, the caller",
    "namesakes?": "duplicate ID",
    "partings?": "retirement",
    "cramped": "over quota",
    "upkeep": "maintenance",
    "patience": "timeout",
    "mends?|mended": "fix",
    "unpack(s|ed|ing)?(?![(])": "decompress",
    "gets? it for all": "seeder",
    "thin links?": "low-bandwidth link",
    "stands? still": "stalls",
    "at hand": "cached",
    "pass(es|ed)? over": "skip",
    "call(s|ed)? off": "cancel",
    "for so long": "how long",
    "1 of 100": "p99",
    "the own": "its own",
    "lent pages?": "zero-copy",
  ]

  /// The paths of the project's text files, except this one.
  private func paths() throws -> [String] {
    let files = FileManager.default
    return try ["README.md"]
      + ["Configs", "Sources", "Tests", "Tools", "docs"].flatMap { folder in
        try files.subpathsOfDirectory(atPath: Repository.root.path + "/" + folder)
          .map { folder + "/" + $0 }
      }.filter { !$0.hasSuffix("/WritingTests.swift") }
  }

  /// The name by which links refer to a heading, or nil if the line is not a heading.
  private static func anchor(of line: Substring) -> String? {
    guard line.hasPrefix("#") else { return nil }
    return line.drop { $0 == "#" || $0 == " " }.lowercased().replacing(" ", with: "-")
      .filter { $0.isLetter || $0.isNumber || "-_".contains($0) }
  }

  /// The numbers in a line, without the digits of names such as p2pnfs and of links' targets.
  private static func numbers(in line: Substring) -> [String] {
    String(line).replacing(/\]\([^)]*\)/, with: "]").matches(of: /[A-Za-z]*\d+(?:[.,]\d+)*/)
      .map { String($0.output) }.filter { $0.first?.isNumber == true }
  }

  @Test("code and documents use the standard terms of docs/reference/glossary.md")
  func vocabulary() throws {
    let patterns = Self.replacements.keys.sorted()
    let regex = try NSRegularExpression(
      pattern: #"\b(?:"# + patterns.joined(separator: "|") + #")\b"#, options: .caseInsensitive)
    for path in try paths() {
      guard let text = try? Repository.text(path) else { continue }
      let source = NSString(string: text)
      for match in regex.matches(in: text, range: NSRange(location: 0, length: source.length)) {
        let word = source.substring(with: match.range).lowercased()
        let term = try Self.replacements.first { try Regex($0.key).wholeMatch(in: word) != nil }
        Issue.record("\(path): replace \"\(word)\" with \(term?.value ?? "a standard term")")
      }
    }
  }

  @Test("every relative link in a document leads to an existing file and heading")
  func links() throws {
    for path in try paths() where path.hasSuffix(".md") {
      let page = Repository.root.appendingPathComponent(path)
      for link in try Repository.text(path).matches(of: /\]\(([^)#:\s]*)(?:#([^)]+))?\)/) {
        let (_, file, anchor) = link.output
        let target =
          file.isEmpty ? page : page.deletingLastPathComponent().appending(path: file).standardized
        #expect(FileManager.default.fileExists(atPath: target.path), "\(path) links to \(file)")
        guard let anchor, let text = try? String(contentsOf: target, encoding: .utf8) else {
          continue
        }
        let anchors = text.split(separator: "\n").compactMap(Self.anchor)
        #expect(anchors.contains(String(anchor)), "\(path) links to \(file)#\(anchor)")
      }
    }
  }

  @Test("every number in a table of the README is in the benchmark to which its row links")
  func figures() throws {
    let benchmarks = try Repository.text("docs/reference/benchmarks.md").split(separator: "\n")
    let rows = try Repository.text("README.md").split(separator: "\n")
      .filter { $0.hasPrefix("|") && !Self.numbers(in: $0).isEmpty }
    #expect(!rows.isEmpty)
    for row in rows {
      let link = try #require(row.firstMatch(of: /benchmarks\.md#([^)]+)\)/), "no link in \(row)")
      let anchor = String(link.output.1)
      let section = benchmarks.drop { Self.anchor(of: $0) != anchor }
        .dropFirst().prefix { Self.anchor(of: $0) == nil }
      let missing = Set(Self.numbers(in: row)).subtracting(section.flatMap { Self.numbers(in: $0) })
      #expect(missing.isEmpty, "\(missing.sorted()) of \(row)")
    }
  }
}
