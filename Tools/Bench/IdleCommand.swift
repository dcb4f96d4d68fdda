import ArgumentParser
import Benchmarks
import Lab
import Terminal

/// Measures the CPU time that each idle peer costs the MDS.
struct IdleCommand: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "idle",
    abstract: "Measure the CPU time that each idle peer costs the MDS.",
    discussion: """
      Measures the MDS with a small cluster and then with a larger one, and divides the difference \
      by the number of added peers. Set P2PNFS_PROGRAMS to measure the daemons of another build.
      """)

  /// The time in which new peers finish joining and become idle.
  private static let settleSeconds = 15

  @Option(help: "The number of peers in the small cluster: 1 to 199.")
  var few = 16

  @Option(help: "The number of peers in the large cluster: up to 200.")
  var many = 64

  @Option(help: "How long to measure each cluster, in seconds. Use a multiple of 30.")
  var seconds = 60

  @Option(help: "Write the results as JSON to this file.")
  var json: String?

  func validate() throws {
    try check("few", few, 1...199)
    try check("many", many, (few + 1)...200)
    try check("seconds", seconds, 1...86_400)
  }

  func run() async throws {
    let progress = ProgressLine()
    try await report("idle", json: json, progress) { [few, many, seconds] in
      try await Network.temporary { network in
        var site = try await GossipSite(peerCount: few, on: network, progress)
        let small = try await site.idleCost(seconds: seconds, after: Self.settleSeconds)
        try await site.grow(to: many)
        let large = try await site.idleCost(seconds: seconds, after: Self.settleSeconds)
        let unit = "MDS CPU in microseconds per second"
        return [
          Figure("idle_few", "\(unit), \(few) peers", 1e6 * small, .number),
          Figure("idle_many", "\(unit), \(many) peers", 1e6 * large, .number),
          Figure(
            "idle_per_peer", "\(unit), each further peer",
            1e6 * (large - small) / Double(many - few), .number, must: 300, aim: 150),
        ]
      }
    }
  }
}
