import Foundation
import Testing

@testable import Lab

extension Laboratory {
  /// Tests the file system exerciser on file systems that are known to be correct.
  @Suite("Exercise", .timeLimit(.minutes(1)))
  struct ExerciseTests {
    private func run(_ words: [String]) async throws -> (text: String, isGood: Bool) {
      let program = try Daemon.program("p2pnfs-exercise")
      let script = #"out=$("$@" 2>&1); printf '%s\n%s' "$?" "$out""#
      let text = try await ChildProcess.check(["sh", "-c", script, "sh", program] + words)
      return (text, text.hasPrefix("0\n"))
    }

    private func directories() throws -> (base: String, one: String, other: String) {
      let base = NSTemporaryDirectory() + "exercise-\(UUID().uuidString)"
      for name in ["one", "other"] {
        try FileManager.default.createDirectory(
          atPath: base + "/" + name, withIntermediateDirectories: true)
      }
      return (base, base + "/one", base + "/other")
    }

    @Test("two directories on the same file system never differ")
    func alike() async throws {
      let (base, one, other) = try directories()
      defer { try? FileManager.default.removeItem(atPath: base) }
      let result = try await run(["--seed", "7", "--operations", "4000", one, other])
      #expect(result.isGood, "\(result.text)")
      let lists = [try await run(["list", one]).text, try await run(["list", other]).text]
      #expect(lists[0] == lists[1])
      #expect(lists[0].split(separator: "\n").count > 5)
    }

    @Test("a difference is reported with the preceding operations")
    func different() async throws {
      let (base, one, other) = try directories()
      defer { try? FileManager.default.removeItem(atPath: base) }
      try Data("there".utf8).write(to: URL(fileURLWithPath: one + "/odd"))
      let result = try await run(["--operations", "300", "--every", "10", one, other])
      #expect(!result.isGood)
      #expect(result.text.contains("operation 10:"))
    }
  }
}
