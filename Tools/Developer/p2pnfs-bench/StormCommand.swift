import ArgumentParser
import Benchmarks
import Commands
import Foundation
import Lab
import Terminal

/// Runs a boot storm with real daemons.
struct StormCommand: AsyncParsableCommand {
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

  @Option(help: "Write the results as JSON to this file; - is standard output.")
  var json: String?

  @Option(help: "Write an SVG chart of the last run to this file.")
  var svg: String?

  @Flag(help: "Leave everything running at the end, until Ctrl-C.")
  var keep = false

  @Flag(help: "Let 'p2pnfs-tune advise' watch each run, follow its advice, and print the gain.")
  var advise = false

  func validate() throws {
    guard !advise || json == nil && svg == nil && !keep else {
      throw ValidationError("--advise cannot be combined with --json, --svg or --keep")
    }
    try check("repeat", `repeat`, 1...100)
  }

  func run() async throws {
    guard !advise else {
      return try await interruptible {
        for _ in 1...`repeat` { try await followAdvice(ProgressLine()) }
      }
    }
    try OutputFile.check(json == "-" ? nil : json, svg)
    let report = try await interruptible { try await measure(ProgressLine()) }
    try publish(report)
    guard report.isComplete else { throw ExitCode(1) }
  }

  func measure(_ progress: ProgressLine) async throws -> StormReport {
    var setup: StormSetup?
    var runs: [StormMeasurement] = []
    for number in 1...`repeat` {
      if `repeat` > 1 { progress.note("Run \(number) of \(`repeat`)") }
      try await Network.temporary { network in
        let run = try await StormRun.prepare(options, on: network, progress)
        setup = run.setup
        runs.append(try await run.measure())
        guard keep, number == `repeat` else { return }
        try publish(StormReport(setup: run.setup, runs: runs))
        try await stay(on: network, progress)
      }
    }
    guard let setup else { throw LabError("nothing was measured") }
    return StormReport(setup: setup, runs: runs)
  }

  private func publish(_ report: StormReport) throws {
    let json = try report.json()
    if self.json != "-" {
      try FileHandle.standardOutput.write(contentsOf: Data((report.text + "\n").utf8))
    }
    switch self.json {
    case nil: break
    case "-": try FileHandle.standardOutput.write(contentsOf: Data(json))
    case .some(let path): try Data(json).write(to: URL(filePath: path))
    }
    if let svg, let last = report.runs.last {
      try Data(StormChart(report.setup, last).svg.utf8).write(to: URL(filePath: svg))
    }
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
