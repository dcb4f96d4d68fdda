import ArgumentParser
import Benchmarks
import Commands
import Foundation
import Lab
import Terminal

extension DistanceTestBed.Setup: ExpressibleByArgument {}

/// Measures jobs whose storage is at the far end of a delay line.
struct DistanceCommand: BenchmarkCommand {
  static let configuration = CommandConfiguration(
    commandName: "distance",
    abstract: "Count round trips to storage that is far away, beside a direct mount.",
    discussion: """
      Each setup starts with empty caches, for each round-trip time. The defaults take about an \
      hour. Tools/bench also accepts --kernel VERSION. docs/reference/benchmarks.md explains the \
      setups and the jobs.
      """)

  typealias Setup = DistanceTestBed.Setup

  enum Job: String, CaseIterable, ExpressibleByArgument {
    case `import`, list, cat, dd, map, tar, output, warm
  }

  enum Stage: String, CaseIterable, ExpressibleByArgument, Encodable { case first, second, later }

  @Option(parsing: .upToNextOption, help: "The round-trip times of the far link, in milliseconds.")
  var roundTrips = [0.2, 2, 30, 100]

  @Option(help: "The rate of the far link in Mbit/s. (default: none, but 100 for the job 'warm')")
  var megabits: Int?

  @Option(help: "The percentage of packets that the far link loses in each direction.")
  var loss = 0.0

  @Option(parsing: .upToNextOption, help: "The controls, and the places of the MDS.")
  var setups: [Setup] = [.direct, .reexport, .near, .far]

  @Option(parsing: .upToNextOption, help: "The jobs to run.")
  var jobs = Job.allCases

  @Option(
    parsing: .upToNextOption,
    help: "The nodes that run each job: the first ones, a second, and another after an idle time.")
  var stages = Stage.allCases

  @Option(help: "The idle time before the stage 'later'.")
  var idleSeconds = 200

  @Option(help: "The number of nodes that start at once in the stage 'first'.")
  var nodes = 1

  @Option(help: "The NFS version with which a direct mount and the MDS call the filer.")
  var nfs = Filer.Version.v4

  @Flag(
    inversion: .prefixedNo, help: "Whether the filer grants delegations, as it does by default.")
  var delegations = true

  @Option(help: "The export's filer_delegates.")
  var filerDelegates: Bool?

  @Option(help: "The export's revalidate_seconds.")
  var revalidateSeconds: Int?

  @Option(help: "Further mount options of the nodes, such as nconnect=8.")
  var mountOptions: String?

  @Option(help: "The read-ahead of the nodes in KiB. (default: that of 'p2pnfs join' for peers)")
  var readAhead: Int?

  @OptionGroup var output: OutputOptions

  struct Row: Encodable, TableEntry {
    var link: Wiretap.Conditions
    var setup: Setup
    var job: String
    var stage: Stage
    var nodes: Int
    var cost: DistanceTestBed.Cost

    var label: String {
      "\(Text.number(link.roundTripMilliseconds)) ms, \(setup), \(job), \(stage)"
    }

    /// One line of progress.
    var summary: String {
      "\(label): \(cost.roundTrips) round trips, \(Text.seconds(cost.seconds))"
    }

    /// For the job `warm`, the time divided by the time that its bytes need on the link.
    var timeOverLink: Double? {
      guard job == Job.warm.rawValue, let rate = link.megabitsPerSecond else { return nil }
      return cost.seconds / (Double(DistanceJob.warmingBytes * 8) / (Double(rate) * 1e6))
    }
  }

  private struct Series: CustomStringConvertible {
    var link: Wiretap.Conditions
    var setup: Setup

    var description: String { "\(Text.number(link.roundTripMilliseconds)) ms, \(setup)" }
  }

  func validate() throws {
    for time in roundTrips { try check("round-trips", time, 0...1000) }
    try check("megabits", megabits, 1...100_000)
    try check("loss", loss, 0...20)
    try check("nodes", nodes, 1...16)
    try check("idle-seconds", idleSeconds, 0...3600)
    try check("read-ahead", readAhead, 0...65_536)
    guard stages.contains(.first) else { throw ValidationError("--stages: 'first' is missing") }
  }

  func measure(_ progress: ProgressLine) async throws -> [Row] {
    try await Network.temporary { try await measure(on: $0, progress) }
  }

  func lines(of rows: [Row]) -> [String] {
    func compared(_ title: String, _ unit: Metric.Unit, _ value: @escaping Column<Row>.Reading)
      -> [Column<Row>]
    {
      let ratio: Column<Row> = .ratio("over direct", value) { candidate, row in
        candidate.setup == .direct && candidate.link == row.link && candidate.job == row.job
      }
      return [.median(title, unit, value), ratio]
    }
    let columns: [[Column<Row>]] = [
      compared("round trips", .number) { Double($0.cost.roundTrips) },
      compared("time", .seconds, \.cost.seconds), [.median("over link", .ratio, \.timeOverLink)],
      compared("bytes", .bytes) { Double($0.cost.bytes) },
      compared("requests", .number) { Double($0.cost.filer.requests) },
    ]
    return rows.table(Array(columns.joined()))
  }

  private func definition(of job: Job) throws -> DistanceJob {
    switch job {
    case .import:
      let workload = try Workload(named: "numpy-source")
      return .importing(tree: workload.root, command: workload.jobs[0].command)
    case .list: return .listing
    case .cat: return .smallFiles
    case .dd: return .reading(mebibytes: 96)
    case .map: return .mapping(mebibytes: 96)
    case .tar: return .extraction
    case .output: return .newOutput
    case .warm: return .warming
    }
  }

  private func measure(on network: Network, _ progress: ProgressLine) async throws -> [Row] {
    let definitions = try Job.allCases.filter(jobs.contains).map(definition)
    let stages = Stage.allCases.filter(stages.contains)
    let bed = try await DistanceTestBed(
      on: network, jobs: definitions,
      nodeCount: max(nodes + stages.count - 1, jobs.contains(.output) ? 2 : 1),
      delegates: delegations)
    var options = DistanceTestBed.Options(version: nfs, revalidateSeconds: revalidateSeconds)
    options.filerDelegates = filerDelegates
    options.mountOptions = mountOptions
    options.readAheadKiB = readAhead
    let plan: [[Series]] = roundTrips.map { (time: Double) -> [Series] in
      let link: Wiretap.Conditions = Wiretap.Conditions(
        roundTripMilliseconds: time, megabitsPerSecond: megabits, lossPercent: loss)
      return setups.map { Series(link: link, setup: $0) }
    }
    let driver: Driver<Row> = Driver(checkpoint: output.file, progress: progress)

    func run(_ job: DistanceJob, _ stage: Stage, _ setup: Setup, _ cluster: Cluster?) async throws {
      let link = bed.link.conditions
      defer { bed.link.conditions = link }
      var guests = Array(bed.clients.prefix(job.writes ? 1 : nodes))
      let cost: DistanceTestBed.Cost
      if job.name == Job.warm.rawValue {
        guard let cluster, stage == .first else { return }
        bed.link.conditions.megabitsPerSecond = megabits ?? 100
        cost = try await bed.warm(job, in: cluster)
        try await bed.run(job, on: [guests[0]])
        guests = bed.clients
      } else {
        if stage != .first {
          // A direct mount costs every node the same.
          guard !job.writes, setup != .direct else { return }
          guests = [bed.clients[stage == .second ? nodes : nodes + stages.count - 2]]
        }
        cost = try await bed.run(job, on: guests)
      }
      let row: Row = Row(
        link: bed.link.conditions, setup: setup, job: job.name, stage: stage, nodes: guests.count,
        cost: cost)
      try driver.record(row, summary: row.summary)
    }

    try await driver.run(plan) { series in
      let setup: Setup = series.setup
      bed.link.conditions = series.link
      try await bed.with(setup, options: options) { cluster in
        for job in definitions {
          for stage in stages where stage != .later { try await run(job, stage, setup, cluster) }
        }
        guard stages.contains(.later), setup != .direct else { return }
        try await Task.sleep(for: .seconds(idleSeconds))
        for job in definitions { try await run(job, .later, setup, cluster) }
      }
    }
    return driver.entries
  }
}
