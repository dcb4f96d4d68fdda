import ArgumentParser
import Benchmarks
import Commands
import Foundation
import ImportBenchmark
import Lab
import LoadGenerator
import Terminal

/// Measures how much a peer fetches for a client that reads small parts of large files.
struct SparseCommand: BenchmarkCommand {
  static let configuration = CommandConfiguration(
    commandName: "sparse",
    abstract: "Measure how much a cold peer fetches for reads of 4 KiB.",
    discussion: """
      A userspace client reads the heads of files of 4 MiB, or random pages of one image, and \
      verifies them. Further nodes then repeat the same reads. The data is incompressible.
      """)

  @Option(help: "The number of files whose heads are read.")
  var files = 100

  @Option(help: "The size of the image in MiB.")
  var megabytes = 1024

  @Option(help: "The number of random reads of the image.")
  var reads = 500

  @Option(help: "The number of further nodes.")
  var clients = 1

  @OptionGroup var output: OutputOptions

  func validate() throws {
    try check("files", files, 1...1000)
    try check("megabytes", megabytes, 1...4096)
    try check("reads", reads, 1...1_000_000)
    try check("clients", clients, 1...200)
  }

  func measure(_ progress: ProgressLine) async throws -> [Metric] {
    var (heads, random) = (ImportTrace(), ImportTrace())
    for number in 1...files {
      heads.files["\(number)"] = 4 << 20
      heads.steps += [Self.read(page: 0, of: "\(number)"), .init(.close, "\(number)")]
    }
    random.files["image"] = megabytes << 20
    var seed: UInt32 = 1
    for _ in 1...reads {
      random.steps.append(Self.read(page: Int(rand_r(&seed)) % (megabytes << 8), of: "image"))
    }
    return try await measure("heads", heads, progress) + measure("random", random, progress)
  }

  private static func read(page: Int, of path: String) -> ImportTrace.Step {
    var step = ImportTrace.Step(.read, path)
    step.offset = UInt64(page) * 4096
    step.count = 4096
    return step
  }

  private func measure(
    _ name: String, _ trace: ImportTrace, _ progress: ProgressLine
  ) async throws -> [Metric] {
    var plan = ImportPlan(workloads: [], modes: [.layouts])
    plan.stages = [.first, .cold]
    let result = try await plan.replay(trace, named: name, clientCount: clients, progress)
    if let failure = result.failures.first { throw LabError(failure) }
    return result.runs.flatMap { run -> [Metric] in
      let (key, title) = ("\(name)_\(run.stage)", "\(name), \(run.stage)")
      return [
        Metric("\(key)_asked", "\(title): read from the peer", run.peer?.askedBytes, .bytes),
        Metric(
          "\(key)_amplification", "\(title): fetched over asked for", run.peer?.amplification,
          .ratio),
        Metric("\(key)_egress", "\(title): sent by the MDS", Double(run.sentBytes), .bytes),
        Metric("\(key)_seconds", "\(title): time", run.seconds, .seconds),
      ]
    }
  }
}
