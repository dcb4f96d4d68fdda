import Foundation
import Lab
import Placement
import Simulation
import Testing

extension ProcessTests {
  /// Compares the simulator's results with those of real daemons.
  @Suite("Calibration", .timeLimit(.minutes(3)))
  struct CalibrationTests {
    /// The compared fields of the output of `p2pnfs-bench storm --json`.
    private struct Measured: Decodable {
      struct Figures: Decodable {
        var makespan_seconds: Double
        /// The bytes that the MDS sent, divided by the size of its files.
        var mds_daemon_ratio: Double
      }
      var figures: Figures
    }

    private static func measured() throws -> Measured.Figures {
      let path = FileManager.default.temporaryDirectory.path + "/storm-\(UUID().uuidString).json"
      defer { try? FileManager.default.removeItem(atPath: path) }
      let process = Process()
      process.executableURL = URL(filePath: try Daemon.program("p2pnfs-bench"))
      process.arguments = [
        "storm", "--peers", "4", "--rate", "40mbit", "--sizes", "1x32MiB", "--repeat", "5",
        "--json",
        path,
      ]
      process.standardOutput = FileHandle.nullDevice
      try process.run()
      process.waitUntilExit()
      #expect(process.terminationStatus == 0)
      return try JSONDecoder().decode(
        Measured.self, from: Data(contentsOf: URL(filePath: path))
      ).figures
    }

    @Test("a read storm has the same duration and origin egress in simulation as in reality")
    func storm() throws {
      let folder = URL(filePath: #filePath).deletingLastPathComponent().deletingLastPathComponent()
      let scenario = try Scenario.load(
        file: folder.path + "/../Tools/SimulationTests/Scenarios/calibration.yml")
      let simulated = scenario.seeds.map {
        StormReport(Workload(scenario, seed: $0).run(Policy()).counters)
      }
      let makespans = simulated.compactMap(\.makespanSeconds).sorted()
      try #require(makespans.count == scenario.seeds.count)
      let makespan = makespans[makespans.count / 2]
      let measured = try Self.measured()
      let time = measured.makespan_seconds / makespan
      #expect(abs(time - 1) <= 0.1, "\(measured.makespan_seconds) s, simulated \(makespan) s")
      let egress = measured.mds_daemon_ratio / simulated[0].mdsEgressOverUnique
      #expect(
        abs(egress - 1) <= 0.1,
        "\(measured.mds_daemon_ratio) copies, simulated \(simulated[0].mdsEgressOverUnique)")
    }
  }
}
