import Foundation
import Settings
import TestSupport
import Testing

@Suite struct YAMLDocumentTests {
  @Test(
    "malformed YAML is reported with its line and a hint",
    arguments: [
      (
        "role: mds\nexports: [a, b\n",
        "node.yml:2: found malformed YAML (did not find expected ',' or ']' while parsing a "
          + "flow sequence of line 2), expected well-formed YAML"
      ),
      (
        "role: mds\n\tlisten: a:1\n",
        "node.yml:2: found malformed YAML (found a tab character that violates indentation "
          + "while scanning a plain scalar of line 1), expected spaces, not tabs, as indentation"
      ),
      (
        "role: mds\nexports:\n  - path: /a\n     pseudo: /b\n",
        "node.yml:4: found malformed YAML (mapping values are not allowed in this context), "
          + "expected well-formed YAML (check for a missing ':' on the line above, or wrong "
          + "indentation)"
      ),
      (
        "role: mds\nserve: *.so\n",
        "node.yml:2: found malformed YAML (did not find expected alphabetic or numeric "
          + "character while scanning an alias of line 2), expected quotes around text that "
          + "begins with '*'"
      ),
      (
        "role: mds\nserve: *so\n",
        "node.yml:2: found malformed YAML (found undefined alias), expected quotes around "
          + "text that begins with '*'"
      ),
      (
        "role: mds\nstate_dir: @home\n",
        "node.yml:2: found malformed YAML (found character that cannot start any token "
          + "while scanning for the next token of line 2), expected quotes around text that "
          + "begins with '@'"
      ),
      (
        "role: 'mds\n",
        "node.yml:1: found malformed YAML (found unexpected end of stream while scanning a "
          + "quoted scalar of line 1), expected well-formed YAML"
      ),
      (
        "role: mds\n---\nrole: peer\n",
        "node.yml:2: found a second document, expected one document"
      ),
      (
        "role: mds\n\u{1}\n",
        "node.yml:2: found malformed YAML (control characters are not allowed), expected "
          + "well-formed YAML"
      ),
    ])
  func malformed(_ text: String, _ expected: String) {
    #expect(problems(text) == [expected])
  }

  @Test("a file that is not a mapping is rejected")
  func noMapping() {
    let expected = "expected a mapping that begins with 'role: mds' or 'role: peer'"
    #expect(problems("") == ["node.yml: found nothing, \(expected)"])
    #expect(problems("# nothing\n") == ["node.yml: found nothing, \(expected)"])
    #expect(problems("\n- a\n") == ["node.yml:2: found a list, \(expected)"])
    #expect(problems("role") == ["node.yml:1: invalid value 'role', \(expected)"])
  }

  @Test("a key that is not a scalar is reported with its line")
  func oddKey() {
    #expect(
      problems(Minimal.mds + "\n? [a, b]\n: 1\n") == [
        "node.yml:5: found a list or mapping as a key, expected a name"
      ])
  }

  @Test("invalid UTF-8 is reported with its line")
  func invalidText() {
    #expect(
      problems(Array("role: mds\nstate_dir: ".utf8) + [0xff, 10]) == [
        "node.yml:2: found invalid UTF-8, expected YAML in UTF-8"
      ])
  }

  @Test("error messages escape control characters and truncate long values")
  func shownValues() {
    #expect(
      problems(Minimal.mds + "\nlog_level: \"a\\e[31m\\nb\"")
        == [
          "node.yml:5: log_level: invalid value 'a\\u{1B}[31m\\nb', expected one of "
            + "'trace', 'debug', 'info', 'notice', 'warning', 'error', 'critical'"
        ])
    let long = problems(Minimal.mds + "\nlog_level: " + String(repeating: "x", count: 500))
    #expect(long.first?.contains(String(repeating: "x", count: 80) + "…'") == true)
  }

  @Test("duplicate keys are detected at any depth, quoted or not, and however often")
  func duplicates() {
    let text = """
      "role": mds
      role: mds
      state_dir: /s
      'role': mds
      exports: [{path: /a, path: /b, "path": /c, clients: 10.0.0.1}]
      """
    let again = "duplicate key (first on line"
    #expect(
      problems(text) == [
        "node.yml:2: role: \(again) 1)",
        "node.yml:4: role: \(again) 1)",
        "node.yml:5: exports[0].path: \(again) 5)",
        "node.yml:5: exports[0].path: \(again) 5)",
      ])
  }

  @Test("aliases and merged mappings give what the written-out file gives")
  func aliases() throws {
    let start = "role: mds # &a *a\nstate_dir: /s\nexports:\n"
    let short = """
        - &first {path: /a, access: rw, clients: &nodes [10.0.0.1, b]}
        - {path: /b, clients: *nodes}
        - {<<: *first, path: /c}
      """
    let long = """
        - {path: /a, access: rw, clients: [10.0.0.1, b]}
        - {path: /b, clients: [10.0.0.1, b]}
        - {path: /c, access: rw, clients: [10.0.0.1, b]}
      """
    #expect(try mds(start + short) == mds(start + long))
  }

  @Test("aliases that would make a small file huge are refused", arguments: ["\n", "\u{2028}"])
  func hugeAliases(lineBreak: String) {
    var text = "a0: &a0 [x, x]\n"
    for level in 1...60 {
      text += "a\(level): &a\(level) [\(lineBreak) *a\(level - 1),\(lineBreak) *a\(level - 1)]\n"
    }
    let found = problems(text + "? *a60\n: 1\n")
    #expect(found.count == 1 && found[0].contains("more than 500000 values"), "\(found)")
  }

  @Test("a mapping with very many keys is refused before any is examined")
  func manyKeys() {
    let text = (0..<90_000).map { "k\($0): 1\n" }.joined() + String(repeating: "k: 1\n", count: 200)
    #expect(problems(text).map { $0.prefix(41) } == ["node.yml:1001: found more than 1000 keys "])
  }

  @Test("excessive nesting is rejected")
  func nesting() {
    let text = "a: " + String(repeating: "[", count: 500_000)
    #expect(
      problems(text) == [
        "node.yml:1: found lists or mappings nested too deeply, expected well-formed YAML"
      ])
  }

  @Test("line numbers are the same with CRLF line breaks")
  func lineBreaks() {
    let text = (Minimal.mds + "\nlisten: x\nlisten: y\n").replacing("\n", with: "\r\n")
    #expect(problems(text).map { $0.prefix(18) } == ["node.yml:5: listen", "node.yml:6: listen"])
  }

  @Test("a truncated or corrupted file either parses or gives an error with its name")
  func corrupted() throws {
    let text = Array((Minimal.mds + "\nlocalities: [{cidr: '10.0.0.0/8', zone: \"a\"}] # x\n").utf8)
    for count in text.indices {
      for line in problems(Array(text[..<count])) { #expect(line.hasPrefix("node.yml:")) }
    }
    for index in text.indices {
      for byte in "\0\t\n \"'#&*-:?[{}|!%@`~\u{7f}".utf8 {
        var other = text
        other[index] = byte
        for line in problems(other) where !line.hasPrefix("node.yml:") {
          Issue.record("\(line) for byte \(byte) at \(index)")
        }
      }
    }
  }

  // MARK: - Files

  @Test("an unreadable file is reported with the reason")
  func unreadable() throws {
    try withTemporaryDirectory { directory in
      #expect(
        loadProblem("\(directory)/none.yml")
          == "\(directory)/none.yml: file not found; create it or correct the path")
      #expect(loadProblem(directory) == "\(directory): is a directory, not a file")
      let large = "\(directory)/large.yml"
      try Data(repeating: 35, count: (1 << 20) + 1).write(to: URL(filePath: large))
      #expect(
        loadProblem(large) == "\(large): the file is larger than 1MiB")
    }
  }
}

func loadProblem(_ file: String) -> String? {
  do throws(ConfigurationError) {
    _ = try NodeSettings.load(file: file)
    return nil
  } catch {
    return error.description
  }
}

/// Creates a file with the given mode and returns its path.
func write(_ text: String, in directory: String, mode: Int = 0o600) throws -> String {
  let file = "\(directory)/key"
  try Data(text.utf8).write(to: URL(filePath: file))
  try FileManager.default.setAttributes([.posixPermissions: mode], ofItemAtPath: file)
  return file
}
