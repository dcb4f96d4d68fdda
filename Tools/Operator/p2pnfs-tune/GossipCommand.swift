import ArgumentParser
import Foundation
import Membership
import Simulation
import Support
import Terminal

/// Simulates membership gossip with a virtual clock.
struct GossipCommand: ParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "gossip",
    abstract: "Simulate the bandwidth and convergence time of membership gossip.",
    discussion: """
      All members join through the metadata server. An idle minute, a broadcast and a crash \
      follow. The real state machines run over a simulated network, so one process can simulate \
      5,000 members.
      """)

  @Option(help: "The number of members, including the metadata server: 3 to 20000.")
  var members = 64

  @Option(help: "The type of network that the gossip settings are tuned for.")
  var preset = SwimPreset.lan

  @Option(help: "How long to measure the idle cluster, in seconds.")
  var rest = 60

  @Option(help: "The random seed.")
  var seed: UInt64 = 1

  @Flag(help: "Print the results as JSON.")
  var json = false

  func validate() throws {
    guard (3...20_000).contains(members) else {
      throw ValidationError("--members: invalid value \(members), expected 3 to 20000")
    }
    guard (1...3600).contains(rest) else {
      throw ValidationError("--rest: invalid value \(rest), expected 1 to 3600")
    }
  }

  func run() throws {
    let progress = ProgressLine()
    let report = GossipReport(
      members: members, settings: preset.settings, seed: seed, rest: .seconds(rest)
    ) { now, knowing in
      progress.show(
        "\(now.sinceOrigin / .seconds(1)) s simulated, \(knowing) of \(members) members converged")
    }
    progress.clear()
    if json { return try printJSON(report) }
    let rows: [(String, String)] = [
      ("members", "\(report.members), seed \(report.seed)"),
      ("membership converges after", Self.seconds(report.convergedSeconds)),
      (
        "idle traffic sent per node",
        String(
          format: "%.0f bytes/s, %.0f at most", report.restBytesPerSecond,
          report.worstRestBytesPerSecond)
      ),
      ("a broadcast reaches 50% after", Self.seconds(report.broadcast50Seconds)),
      ("                    95% after", Self.seconds(report.broadcast95Seconds)),
      ("                    all after", Self.seconds(report.broadcastAllSeconds)),
      ("all members detect a crash after", Self.seconds(report.crashKnownSeconds)),
      ("live members declared dead", "\(report.falseDeaths)"),
      ("trace", "\(report.eventCount) events, \(String(report.traceDigest, radix: 16))"),
    ]
    let width = rows.map(\.0.count).max() ?? 0
    for (name, value) in rows {
      print(name.padding(toLength: width + 2, withPad: " ", startingAt: 0) + value)
    }
  }

  private static func seconds(_ value: Double?) -> String {
    value.map { String(format: "%.3f s", $0) } ?? "not within the time limit"
  }
}

extension SwimPreset: ExpressibleByArgument {}
