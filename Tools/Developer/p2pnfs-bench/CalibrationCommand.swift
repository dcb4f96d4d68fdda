import ArgumentParser
import Commands
import Foundation
import Lab
import Placement
import Simulation
import Terminal

/// Compares the simulator's results with those of real daemons.
struct CalibrationCommand: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "calibration",
    abstract: "Run one storm with real daemons and in the simulator, and compare the results.",
    discussion: """
      The results are medians of five runs. The exit status is 1 if they differ by more than 10%, \
      which a busy machine can cause.
      """)

  private static let storm = [
    "--peers", "4", "--rate", "40mbit", "--sizes", "1x32MiB", "--repeat", "5",
  ]

  @Flag(help: "Print JSON instead of text.")
  var json = false

  func run() async throws {
    let folder = URL(filePath: #filePath).deletingLastPathComponent().path
    let scenario = try Scenario.load(
      file: folder + "/../../../Tests/Tools/SimulationTests/Scenarios/calibration.yml")
    let runs = scenario.seeds.map {
      Simulation.StormReport(Simulation.Workload(scenario, seed: $0).run(Policy()).counters)
    }
    let real = try await interruptible {
      try await StormCommand.parse(Self.storm).measure(ProgressLine())
    }
    var ratios: [String: Double] = [:]
    for (key, values) in [
      ("makespan_seconds", runs.compactMap(\.makespanSeconds)),
      ("mds_daemon_ratio", runs.map(\.mdsEgressOverUnique)),
    ] {
      guard real.isComplete, values.count == runs.count,
        let metric = real.metrics.first(where: { $0.key == key }), let measured = metric.value
      else { throw LabError("a storm did not finish") }
      let ratio = measured / values.sorted()[values.count / 2]
      ratios[key] = ratio
      guard !json else { continue }
      print("\(metric.title): \(metric.text), \(String(format: "%.2f", ratio)) of the simulator's")
    }
    if json { print(String(decoding: try JSONEncoder().encode(ratios), as: UTF8.self)) }
    guard ratios.values.allSatisfy({ abs($0 - 1) <= 0.1 }) else { throw ExitCode(1) }
  }
}
