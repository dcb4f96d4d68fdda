import ArgumentParser
import Benchmarks
import Commands
import Foundation
import Settings
import Simulation
import Support
import Terminal

/// Finds out how much cache per node a workload needs.
struct CacheCommand: ParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "cache",
    abstract: "Show how much a workload reads from the MDS with each size of cache.",
    discussion: """
      The reads are replayed against the daemons' own eviction and placement, starting with empty \
      caches. The result is the number of times that the MDS sends the data that is read, so 1 is \
      the minimum. A recording should read its data at least twice.
      """)

  @Argument(help: "A scenario, or a file from 'p2pnfs-tune record'.", completion: .file())
  var scenario: String

  @Option(
    parsing: .upToNextOption,
    help: "The values of cache.bytes to try. (default: from an eighth to four times an even share)")
  var sizes: [String] = []

  @Option(
    help: "Instead of the scenario's reads, spread its files over the nodes in so many epochs.")
  var epochs: Int?

  @Option(help: "Draw the result as an SVG image in this file.")
  var plot: String?

  @Option(help: "The random seed.")
  var seed: UInt64 = 1

  @Flag(help: "Print the results as JSON.")
  var json = false

  private struct Point: Codable {
    var cacheBytes: Int
    var mdsCopies: Double
    /// With `--epochs`, those of the last one.
    var counts: CacheSimulation.Counts
  }

  func validate() throws {
    guard sizes.allSatisfy({ ByteSize($0)?.bytes ?? 0 >= 16 << 20 }) else {
      throw ValidationError("--sizes: expected sizes of at least 16MiB, such as 100GiB")
    }
    try check("epochs", epochs, 1...1000)
  }

  func run() throws {
    try OutputFile.check(plot)
    let loaded = try configured(Scenario.load(file: scenario))
    let workload = Workload(loaded, seed: seed)
    let files = workload.files
    let nodeCount = loaded.peers.count
    let blocks =
      epochs == nil
      ? Set(workload.plans.flatMap(\.blocks)).map(Int.init) : Array(0..<files.blockCount)
    let share = Double(blocks.reduce(0) { $0 + files.storedBytes(of: $1) } / nodeCount)
    let usual = [0.125, 0.25, 0.5, 0.75, 1, 1.25, 1.5, 2, 4].map {
      max(16, Int($0 * share) >> 20) << 20
    }
    let dataBytes = blocks.reduce(0) { $0 + files.uncompressedBytes(of: $1) }
    let progress = ProgressLine()
    let points = Set(sizes.isEmpty ? usual : sizes.compactMap { ByteSize($0)?.bytes }).sorted().map
    { bytes in
      progress.show("simulating caches of \(Quantity.bytes(bytes))")
      var simulation = CacheSimulation(
        files: files, cacheBytes: Array(repeating: bytes, count: nodeCount), seed: seed)
      let passes =
        epochs.map { (0..<$0).map { _ in simulation.runEpoch(of: files.files.indices) } } ?? [
          simulation.run(workload)
        ]
      let sent = passes.reduce(0) { $0 + $1.mdsBytes }
      return Point(
        cacheBytes: bytes, mdsCopies: Double(sent) / Double(max(1, dataBytes)),
        counts: passes[passes.count - 1])
    }
    progress.clear()
    let title = "Copies of \(Quantity.bytes(dataBytes)) that the MDS sends to \(nodeCount) nodes"
    if let plot {
      let chart = LineChart(
        title: title, xLabel: "cache.bytes on each node",
        points: points.map { (Double($0.cacheBytes), $0.mdsCopies) }
      ) { Quantity.bytes(Int($0)) }
      try chart.svg.write(toFile: plot, atomically: true, encoding: .utf8)
    }
    guard !json else { return try printJSON(points) }
    let rows = points.map {
      [
        Quantity.bytes($0.cacheBytes), Text.fixed($0.mdsCopies, digits: 3),
        Quantity.percent($0.counts.hitRate),
      ]
    }
    let header = [
      "cache per node", "copies", epochs == nil ? "hit rate" : "hit rate of the last epoch",
    ]
    let advice = points.first { $0.mdsCopies <= 1.05 }.map {
      "\(Quantity.bytes($0.cacheBytes)) per node is enough."
    }
    print(
      ([title] + TextTable.lines([header] + rows) + [advice ?? "None of these sizes is enough."])
        .joined(separator: "\n"))
  }
}
