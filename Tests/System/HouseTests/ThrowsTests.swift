import Testing

/// Checks that public declarations that throw say what they throw.
@Suite struct ThrowsTests {
  /// Returns the signature that starts on the first line, without the text in parentheses.
  private func signature(_ lines: ArraySlice<Substring>) -> String {
    var (depth, outer) = (0, "")
    for code in lines.lazy.map({ $0.drop { $0 == " " } }) {
      let continues = ["async", "throws", "get "].contains { code.hasPrefix($0) }
      if depth == 0, !outer.isEmpty, !continues { break }
      for character in " " + code {
        if character == "(" { depth += 1 }
        if depth == 0 || depth == 1 && character == "(" { outer.append(character) }
        if character == ")" { depth -= 1 }
      }
    }
    return outer
  }

  /// Returns the numbers of the lines whose declaration lacks `- Throws:`. The witness of a
  /// protocol requirement inherits its comment. It is recognized by a typed `throws` without any
  /// comment, or by a name from `Codable`.
  private func undocumented(_ lines: [Substring]) -> [Int] {
    var comment = ""
    var isInProtocol = false
    var found = [Int]()
    for (index, line) in lines.enumerated() {
      let code = line.drop { $0 == " " }
      if code.hasPrefix("///") { comment += code }
      if code.hasPrefix("//") || code.hasPrefix("@") && !code.contains(" ") { continue }
      defer { comment = "" }
      if line.hasPrefix("public protocol ") || line == "}" { isInProtocol = line.last != "}" }
      guard isInProtocol || code.hasPrefix("public ") || code.hasPrefix("@"),
        isInProtocol || code.contains("public "), !comment.contains("- Throws:"),
        !code.contains("init(from decoder: any"), !code.contains("encode(to encoder: any")
      else { continue }
      let throwing = /(?:(?: func | init| subscript)[^{-]*| get(?: async)?) throws(\()?/
      guard let match = signature(lines[index...]).firstMatch(of: throwing) else { continue }
      if isInProtocol || !comment.isEmpty || match.output.1 == nil { found.append(index + 1) }
    }
    return found
  }

  @Test(
    "the check recognizes a declaration that does not say what it throws",
    arguments: [
      ("public func a(\n  b: Int\n) async throws -> Int {", [1]),
      ("/// A.\n@discardableResult\npublic init(a: Int)\n  throws(E)\n{", [3]),
      ("public var a: Int {\n  get throws { 1 }", [1]),
      ("public protocol A {\n  func a() throws(E)\n}\nfunc b() throws {}", [2]),
      ("/// - Throws: E.\n@inlinable public func a() throws {}", []),
      ("/// A.\npublic func a(_ body: () throws -> Void) rethrows {}", []),
      ("public init(from decoder: inout XDRDecoder) throws(XDRError) {", []),
    ] as [(String, [Int])])
  func recognizes(source: String, lines: [Int]) {
    #expect(undocumented(source.split(separator: "\n")) == lines)
  }

  @Test("every public declaration that throws has a Throws line")
  func documented() throws {
    let places = try Repository.files("Sources", "Tools", "Tests/Lab")
      .filter { $0.contains("throws") }
      .flatMap { file in undocumented(file.lines).map { "\(file.path):\($0)" } }
    #expect(places.isEmpty, "\(places.joined(separator: "\n"))")
  }
}
