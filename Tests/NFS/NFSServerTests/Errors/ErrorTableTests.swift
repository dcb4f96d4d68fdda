import Foundation
import NFSv4
import Testing

/// Checks that every error that the RFCs allow for an operation is either tested or excused.
///
/// `README.md` in this folder is the resulting table. It is generated from the tests and checked
/// here. Set P2PNFS_WRITE_TABLE=1 to regenerate it.
@Suite struct ErrorTableTests {
  private static let folder = URL(fileURLWithPath: #filePath).resolvingSymlinksInPath()
    .deletingLastPathComponent()

  /// Returns the errors that a test's source compares a reply with: after `==` or `throws:`, at the
  /// end of a table row, or in a list whose elements are all compared. Errors that the test injects
  /// into the file system, or mentions in titles and comments, do not count.
  private static func compared(in source: String) -> Set<String> {
    let code = source.split(separator: "\n").filter { !$0.contains("//") }.joined(separator: "\n")
      .replacing(/"(?:[^"\\\n]|\\.)*"/, with: "")
    let alone = [
      /throws: Nfsstat4\.NFS4ERR_(\w+)/, /==\s*\.NFS4ERR_(\w+)/,
      /,\s*(?:Nfsstat4)?\.NFS4ERR_(\w+)\s*\)/,
    ]
    var errors = Set(alone.flatMap { code.matches(of: $0).map { String($0.output.1) } })
    var lists = code.matches(of: /==\s*(\[[^\]]*\]|\([^)]*\))/).map(\.output.1)
    for loop in code.matches(of: /for (\w+)(?:: Nfsstat4)? in\s*(\[[^\]]*\])/) {
      let body = code[loop.range.upperBound...].prefix { $0 != "@" }
      if body.contains("== \(loop.output.1)") { lists.append(loop.output.2) }
    }
    for list in lists {
      errors.formUnion(list.matches(of: /NFS4ERR_(\w+)/).map { String($0.output.1) })
    }
    return errors
  }

  /// Returns the errors that each operation's own tests expect, by operation name and without the
  /// NFS4ERR_ prefix.
  private static func expectedErrors() throws -> [String: Set<String>] {
    let operations = folder.deletingLastPathComponent().appendingPathComponent("Operations")
    var expected: [String: Set<String>] = [:]
    for file in try FileManager.default.contentsOfDirectory(atPath: operations.path) {
      guard let end = file.range(of: "Tests") else { continue }
      let source = try String(
        contentsOf: operations.appendingPathComponent(file), encoding: .utf8)
      expected[String(file[..<end.lowerBound]), default: []].formUnion(compared(in: source))
    }
    return expected
  }

  /// The errors that the sweeps cover, by operation.
  private static let swept: [String: Set<String>] = Sweep.allCases.reduce(into: [:]) {
    for trial in $1.trials { $0[trial.operation.name, default: []].formUnion(trial.errors) }
  }

  @Test("every error of every operation is tested or excused")
  func complete() throws {
    let expected = try Self.expectedErrors()
    for (operation, errors) in ValidErrors.all {
      let shown = (expected[operation] ?? []).union(Self.swept[operation] ?? [])
      let missing = errors.filter {
        !shown.contains($0) && ExcusedErrors.reason($0, operation) == nil
      }
      #expect(missing.isEmpty, "\(operation): \(missing.joined(separator: " "))")
    }
  }

  @Test("if ExcusedErrors says that another suite tests an error, that suite checks for it")
  func excused() throws {
    let folder = Self.folder.deletingLastPathComponent().appendingPathComponent("Recovery")
    for (operation, errors) in ValidErrors.all {
      for error in errors {
        guard let reason = ExcusedErrors.reason(error, operation),
          reason.wholeMatch(of: /\w+Tests/) != nil
        else { continue }
        let file = folder.appendingPathComponent(reason + ".swift")
        let source = try String(contentsOf: file, encoding: .utf8)
        #expect(Self.compared(in: source).contains(error), "\(operation): \(error)")
      }
    }
  }

  @Test("errors that a test expects are counted, but errors that it injects are not")
  func comparisons() {
    let source = """
      @Test("NFS4ERR_EXIST") func one() {  // NFS4ERR_PERM
      change(file) { $0.versionFailure = .NFS4ERR_STALE }
      for failure: Nfsstat4 in [.NFS4ERR_IO, .NFS4ERR_ACCESS] { #expect(x == .NFS4ERR_BADLAYOUT) }
      @Test func two() {
      for failure: Nfsstat4 in [.NFS4ERR_NOSPC] { #expect(status { try x() } == failure) }
      #expect(throws: Nfsstat4.NFS4ERR_DELAY) { try y() }
      #expect(answers == [.NFS4_OK, .NFS4ERR_INVAL])
      for (a, expected) in [(1, Nfsstat4.NFS4ERR_ISDIR), (2, .NFS4ERR_SYMLINK)] {
      """
    #expect(
      Self.compared(in: source)
        == ["BADLAYOUT", "NOSPC", "DELAY", "INVAL", "ISDIR", "SYMLINK"])
  }

  @Test("the table in README.md matches the tests")
  func table() throws {
    let expected = try Self.expectedErrors()
    var text = """
      # Errors of the NFS operations

      This table lists the errors that RFC 8881 §15.2 and RFC 7862 §11.2 allow for each operation,
      without the prefix NFS4ERR_, and where each is tested: in the operation's own tests, or in
      `SweepTests`. `ExcusedErrors.swift` says why the others are never returned or where else they
      are tested. `ErrorTableTests` generates this file; do not edit it.

      | operation | own tests | sweeps | excused |
      |---|---|---|---|

      """
    for (operation, errors) in ValidErrors.all {
      let local = errors.filter { expected[operation]?.contains($0) == true }
      let swept = errors.filter {
        !local.contains($0) && Self.swept[operation]?.contains($0) == true
      }
      let rest = errors.filter { !local.contains($0) && !swept.contains($0) }
      let cells = [local, swept, rest].map { $0.joined(separator: " ") }
      text += "| \(operation) | \(cells.joined(separator: " | ")) |\n"
    }
    let file = Self.folder.appendingPathComponent("README.md")
    if ProcessInfo.processInfo.environment["P2PNFS_WRITE_TABLE"] != nil {
      try text.write(to: file, atomically: true, encoding: .utf8)
    }
    #expect(try String(contentsOf: file, encoding: .utf8) == text)
  }
}
