import ArgumentParser
import Commands
import Foundation
import Settings
import Simulation
import Terminal

import struct Benchmarks.FlowPage

/// Renders simulated and recorded runs as a web page with charts.
struct ReportCommand: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "report",
    abstract: "Chart the traffic between nodes over time in a self-contained HTML file.",
    discussion: """
      Simulates the scenario with the default settings and with each policy, and shows the runs \
      side by side at the same scale: the bytes sent between each pair of nodes, the throughput \
      of the metadata server and the peers, and the number of finished readers over time. For a \
      recording, the traffic of the live cluster is shown first. Pass two recordings to compare a \
      cluster before and after a change.
      """)

  @Argument(help: "One or more scenario files or recordings.", completion: .file())
  var scenarios: [String]

  @Option(
    name: .customLong("policy"), parsing: .upToNextOption,
    help: ArgumentHelp("Simulate these policies too.", valueName: "FILE"), completion: .file())
  var policies: [String] = []

  @Flag(help: "Show only the recorded traffic of a recording, without simulating it.")
  var recordedOnly = false

  @Option(help: "The random seed for the simulations.")
  var seed: UInt64 = 1

  @Option(
    name: .shortAndLong, help: ArgumentHelp("The HTML file to write.", valueName: "FILE"),
    completion: .file())
  var output = "report.html"

  func validate() throws {
    if scenarios.isEmpty { throw ValidationError("expected at least one scenario file") }
  }

  func run() async throws {
    try OutputFile(path: output).check()
    let tried = try [TriedPolicy()] + policies.map(TriedPolicy.init(file:))
    let runs = SimulatedRuns(ProgressLine())
    var records: [FlowRecord] = []
    var texts: [String] = []
    var titles: [String] = []
    for file in scenarios {
      let scenario = try configured(Scenario.load(file: file))
      let recorded = try configured(FlowRecord.recorded(file: file))
      // Recordings of the same cluster have the same title, so add the file name.
      let names = scenarios.count > 1 ? [scenario.title, "(\(file))"] : [scenario.title]
      let title = scenario.title.isEmpty ? file : names.joined(separator: " ")
      titles.append(title)
      if var recorded {
        recorded.title = "\(title), recorded"
        records.append(recorded)
        if recordedOnly { continue }
      }
      let seed = seed
      let results = await runs(tried, title: file) { policy, part in
        FlowRecord.simulated(
          Workload(scenario.with(policy.settings), seed: seed), policy.settings.policy,
          title: "\(title), \(policy.name)", watch: part)
      }
      records += results.map(\.record)
      let columns = zip(tried, results).map {
        PolicyTable.Column(name: $0.name, reports: [$1.report])
      }
      texts.append("\(title)\n\(PolicyTable(columns).text)")
    }
    runs.progress.clear()
    let page = FlowPage(
      title: titles.joined(separator: "; "), runs: records, text: texts.joined(separator: "\n\n"))
    try OutputFile(path: output).write(page.html.utf8)
    print("\(output): \(records.count) runs")
  }
}
