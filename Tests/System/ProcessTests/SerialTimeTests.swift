import Foundation
import Lab
import LabTraits
import Testing

extension ProcessTests {
  /// A short form of `Tools/bench compare --only paths`.
  @Suite("Serial time", .timeLimit(.minutes(5)), .needsNamespaces)
  struct SerialTimeTests {
    private struct Report: Decodable {
      struct Stage: Decodable {
        var name: String
      }

      struct Group: Decodable {
        var path: String
        var daemon: String
        var kind: String
        var stages: [Stage]
      }

      var stages: [Group]
    }

    @Test("the benchmark finds a peer's threads, queues and locks when it reads and writes")
    func stages() throws {
      let path = FileManager.default.temporaryDirectory.path + "/paths-\(UUID().uuidString).json"
      defer { try? FileManager.default.removeItem(atPath: path) }
      let process = Process()
      process.executableURL = URL(filePath: try Daemon.program("p2pnfs-bench"))
      process.arguments = [
        "compare", "--only", "paths-shards-origin", "--only", "paths-write", "--rounds", "1",
        "--path-megabytes", "32", "--json", path,
      ]
      try process.run()
      process.waitUntilExit()
      try #require(process.terminationStatus == 0)
      let report = try JSONDecoder().decode(
        Report.self, from: Data(contentsOf: URL(filePath: path)))
      func names(_ path: String, _ kind: String) -> [String] {
        report.stages.filter { $0.path == path && $0.daemon == "peer-node1" && $0.kind == kind }
          .flatMap(\.stages).map(\.name)
      }
      #expect(names("shards-origin", "lock").contains { $0.hasPrefix("Block") })
      #expect(names("shards-origin", "queue").contains("p2pnfs.BlockStore"))
      #expect(names("write", "thread").contains { $0.hasPrefix("NIO-ELT") })
    }
  }
}
