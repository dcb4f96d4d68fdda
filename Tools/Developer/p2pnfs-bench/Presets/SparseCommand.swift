import ArgumentParser
import Commands
import Foundation
import LoadGenerator
import Terminal

/// Measures how much a peer fetches for a client that reads small parts of large files.
struct SparseCommand: Preset {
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

  private var heads: ImportTrace {
    var trace: ImportTrace = ImportTrace()
    for number in 1...files {
      trace.files["\(number)"] = 4 << 20
      trace.steps += [Self.read(page: 0, of: "\(number)"), .init(.close, "\(number)")]
    }
    return trace
  }

  private var randomPages: ImportTrace {
    var trace: ImportTrace = ImportTrace()
    trace.files["image"] = megabytes << 20
    var seed: UInt32 = 1
    for _ in 1...reads {
      trace.steps.append(Self.read(page: Int(rand_r(&seed)) % (megabytes << 8), of: "image"))
    }
    return trace
  }

  private static func read(page: Int, of path: String) -> ImportTrace.Step {
    var step = ImportTrace.Step(.read, path)
    step.offset = UInt64(page) * 4096
    step.count = 4096
    return step
  }

  func measure(_ progress: ProgressLine) async throws -> Report {
    try await TestBed.temporary(.init(nodeCount: 1 + clients, guestMemoryMiB: nil)) { bed in
      let plan: LocalPlan = LocalPlan(
        bed: bed, servers: [Server(mode: .layouts)], stages: [.first, .cold], progress: progress)
      return try await plan.run([
        heads.workload(named: "heads", on: bed), randomPages.workload(named: "random", on: bed),
      ])
    }
  }

  func tables(of runs: [Run]) -> [[String]] {
    let columns: [Column<Run>] = [
      .median("read from the peer", .bytes) { $0.peer?.askedBytes }, .amplification,
      .median("sent by the MDS", .bytes, \.sentBytes),
    ]
    return [runs.table(columns + Column.time)]
  }
}
