import ArgumentParser
import Benchmarks
import Commands
import Foundation
import Lab
import Terminal

/// Runs a boot storm with real daemons.
struct StormCommand: BenchmarkCommand {
  static let configuration = CommandConfiguration(
    commandName: "storm",
    abstract: "Measure time and origin egress when many cold nodes read the same files at once.",
    discussion: """
      Starts a metadata server and peers, each on its own network node with a link that is \
      rate-limited in both directions. Each peer has a reader that behaves like a stock Linux \
      client. All readers read the same files in the same order and verify every byte. All \
      results are measured in this run; byte counts come from the links. Each peer and its reader \
      are pinned to their share of the CPUs, at least one.
      """)

  @OptionGroup var options: StormOptions

  @Option(help: "The number of runs. The report shows medians.")
  var `repeat` = 1

  @OptionGroup var output: OutputOptions

  @Option(help: "Write an SVG chart of the last run to this file.")
  var svg: String?

  @Flag(help: "Leave everything running at the end, until Ctrl-C.")
  var keep = false

  @Flag(help: "Let 'p2pnfs-tune advise' watch each run, follow its advice, and print the gain.")
  var advise = false

  @Flag(help: "Run the storm with libtorrent instead of p2pnfs. The MDS's node is the only seed.")
  var bittorrent = false

  func validate() throws {
    if bittorrent { try TorrentStorm.check(CommandLine.arguments) }
    guard !advise || output.json == nil && svg == nil && !keep else {
      throw ValidationError("--advise cannot be combined with --json, --svg or --keep")
    }
    try check("repeat", `repeat`, 1...100)
  }

  func run() async throws {
    guard advise else { return try await measureAndPublish() }
    try await interruptible {
      for _ in 1...`repeat` { try await followAdvice(ProgressLine()) }
    }
  }

  func measure(_ progress: ProgressLine) async throws -> StormReport {
    try OutputFile.check(svg)
    let driver: Driver<StormMeasurement> = Driver(
      rounds: `repeat`, showsElapsedTime: false, progress: progress)
    var report: StormReport?
    try await driver.run([["Peers in the storm: \(options.peers)"]]) { (_: String) in
      try await Network.temporary { (network: Network) async throws -> Void in
        let (setup, measurement) = try await measureOnce(on: network, progress)
        try driver.record(measurement)
        guard driver.entries.count == `repeat` else { return }
        let finished: StormReport = StormReport(setup: setup, runs: driver.entries)
        report = finished
        if let svg {
          try Data(StormChart(setup, measurement).svg.utf8).write(to: URL(filePath: svg))
        }
        guard keep else { return }
        try publish(finished)
        try await stay(on: network, progress)
      }
    }
    guard let report else { throw LabError("nothing was measured") }
    return report
  }

  func lines(of report: StormReport) -> [String] { [report.text] }

  func json(of report: StormReport) throws -> Data { Data(try report.json()) }

  func passes(_ report: StormReport) -> Bool { report.isComplete }

  private func measureOnce(on network: Network, _ progress: ProgressLine) async throws
    -> (StormSetup, StormMeasurement)
  {
    if bittorrent {
      let storm: TorrentStorm = try await TorrentStorm.prepare(options, on: network, progress)
      return (storm.setup, try await storm.measure())
    }
    let run: StormRun = try await StormRun.prepare(options, on: network, progress)
    return (run.setup, try await run.measure())
  }

  private func stay(on network: Network, _ progress: ProgressLine) async throws {
    progress.note(
      """
      The cluster keeps running until Ctrl-C. In another terminal, as the same user:
        ip netns list                     list the nodes
        ip netns exec NODE COMMAND        run a command on a node
        \(network.directory)   logs, configurations, caches
      """)
    while true { try await Task.sleep(for: .seconds(3600)) }
  }
}
