import Foundation
import Lab
import LabTraits
import Testing

extension ProcessTests {
  /// A short form of `Tools/bench import`.
  @Suite("Import benchmark", .timeLimit(.minutes(5)), .needsGuests)
  struct ImportBenchmarkTests {
    struct Report: Decodable {
      struct Run: Decodable {
        var mode: String
        var stage: String
        var operations: [String: Double]
        var filesRead: Int
        var sentBytes: Int
        var readBytes: Int
        var drawnBytes: Int
        var peerRequests: Int?
        var peer: [String: Double]?
      }

      var runs: [Run]
    }

    static func runs(_ arguments: [String], in folder: String) throws -> [Report.Run] {
      let process = Process()
      process.executableURL = URL(filePath: try Daemon.program("p2pnfs-bench"))
      process.arguments = ["import", "--stages", "cold", "--json", folder + "/json"] + arguments
      try process.run()
      process.waitUntilExit()
      try #require(process.terminationStatus == 0)
      let data = try Data(contentsOf: URL(filePath: folder + "/json"))
      return try JSONDecoder().decode(Report.self, from: data).runs
    }

    @Test("an unknown job is rejected as a usage error")
    func unknownJob() async throws {
      let script: String = #""$0" jobs --jobs import nonsense 2>&1; echo "status $?""#
      let output: String = try await ChildProcess.check(
        ["sh", "-c", script, Daemon.program("p2pnfs-bench")])
      #expect(output.contains("'nonsense'") && output.hasSuffix("status 64\n"), "\(output)")
    }

    @Test("the benchmark counts the calls of a Linux client and its peer, and replays them")
    func counts() throws {
      let folder = FileManager.default.temporaryDirectory.path + "/import-\(UUID().uuidString)"
      defer { try? FileManager.default.removeItem(atPath: folder) }
      try FileManager.default.createDirectory(
        atPath: folder + "/tree", withIntermediateDirectories: true)
      for number in 1...5 {
        try Data(repeating: UInt8(number), count: 100_000)
          .write(to: URL(filePath: folder + "/tree/\(number)"))
      }
      let live = try Self.runs(
        ["--command", "cksum *", "--directory", folder + "/tree", "--modes", "plain", "layouts"] + [
          "--record", folder + "/trace",
        ],
        in: folder)
      try #require(live.map(\.mode) == ["plain", "layouts"])
      #expect(live[0].filesRead == 5 && live[0].sentBytes > 500_000)
      // The client asks for whole pages.
      #expect(live[0].readBytes == 512_000 && live[0].drawnBytes > 500_000)
      #expect(live[0].operations["OPEN"] == 5 && live[0].peerRequests == 0)
      #expect(live[1].operations.keys.contains { $0.hasPrefix("member ") })
      #expect(live[1].peerRequests ?? 0 > 0)
      // These files compress well, so this also shows that uncompressed bytes are counted.
      #expect(live[1].peer?["askedBytes"] == 500_000)
      #expect(live[1].peer?["fetchedBytes"] == 500_000)

      let control = try Self.runs(
        ["--command", "cksum *; sync", "--directory", folder + "/tree", "--modes", "fscache"]
          + ["--stages", "warm"], in: folder)
      #expect(control.map(\.filesRead) == [5, 0], "the kernel's server, cold and with FS-Cache")

      let replayed = try Self.runs(
        ["--replay", folder + "/trace", "--clients", "2", "--modes", "plain"], in: folder)
      for name in ["OPEN", "READ", "READDIR", "CLOSE"] {
        #expect(replayed.first?.operations[name] == live[0].operations[name], "\(name)")
      }
    }
  }
}
