import Foundation
import Lab
import LabTraits
import Testing

extension ProcessTests {
  /// The short form of `Tools/bench soak`.
  @Suite("Soak", .timeLimit(.minutes(10)), .needsGuests)
  struct SoakTests {
    private struct Metric: Decodable {
      var key: String
      var value: Double?
      var limit: Double?
    }

    @Test("with 1,024 descriptors, jobs read 6,000 files through peers and leave no state behind")
    func shortRun() throws {
      let path = FileManager.default.temporaryDirectory.path + "/soak-\(UUID().uuidString).json"
      defer { try? FileManager.default.removeItem(atPath: path) }
      let process = Process()
      process.executableURL = URL(filePath: try Daemon.program("p2pnfs-bench"))
      process.arguments = ["soak", "--short", "--json", path]
      try process.run()
      process.waitUntilExit()
      #expect(process.terminationStatus == 0, "a criterion was missed; see the table above")
      let metrics = try JSONDecoder().decode(
        [Metric].self, from: Data(contentsOf: URL(filePath: path)))
      let reports = try #require(metrics.first { $0.key == "limit_reports" }?.value)
      #expect(reports > 0, "reaching the descriptor budget was not reported")
      for key in [
        "mds_share", "mds_descriptors", "mds_table_delegations", "mds_table_layouts",
        "peer_table_grants", "mds_idle_descriptors", "mds_idle_state", "peer_idle_state",
        "mds_table_grants",
      ] {
        let metric = try #require(metrics.first { $0.key == key }, "\(key)")
        let (value, limit) = (try #require(metric.value), try #require(metric.limit))
        #expect(value <= limit, "\(key)")
      }
    }
  }
}
