import ArgumentParser
import Commands
import Foundation
import Lab
import Terminal

/// Measures how much of a data set the MDS sends while Linux clients train on it.
struct DatasetCommand: Preset {
  static let configuration = CommandConfiguration(
    commandName: "dataset",
    abstract: "Read data sets with a PyTorch DataLoader and with pyarrow in Linux clients.",
    discussion: """
      In each epoch, every node mounts the export and reads its random share of the images or tar \
      shards. The other formats measure sparse reads, identical bytes and new files. All results \
      are compared with those on the server. docs/reference/benchmarks.md explains the table.
      """)

  enum Format: String, CaseIterable, ExpressibleByArgument {
    case images, shards, parquet, copy, checkpoint
  }

  @Option(parsing: .upToNextOption, help: "The data sets to read.")
  var formats = Format.allCases

  @Option(
    parsing: .upToNextOption, help: "The ways to serve the files: plain, layouts or metadata.")
  var modes: [Mode] = [.plain, .layouts, .metadata]

  @Option(help: "The number of nodes.")
  var nodes = 4

  @Option(help: "The number of epochs.")
  var epochs = 3

  @Option(help: "The size of the images, and of the shards, in MiB.")
  var megabytes = 400

  @Option(help: "The size of the data set over the sum of all caches.")
  var fill = 0.8

  @OptionGroup var output: OutputOptions

  private static let folder: String = URL(filePath: Workload.folder + "/dataset").path
  private var root: String { "\(Self.folder)/\(megabytes)" }

  func validate() throws {
    try check("nodes", nodes, 1...16)
    try check("epochs", epochs, 1...100)
    try check("megabytes", megabytes, 16...65_536)
    try check("fill", fill, 0.01...16)
    try checkModes(modes, among: [.plain, .layouts, .metadata])
  }

  /// Returns the workload of a format. It prints the number of samples and their checksum.
  private func workload(_ format: Format) -> Workload {
    func read(_ arguments: String) -> String {
      """
      output=$(/usr/bin/python3 -B "$LOCAL/read-dataset.py" \(format) "$PWD" \(arguments))
      set -- $(echo "$output" | tail -n 1)
      echo $1 $2
      echo $4 $3 >&2
      """
    }
    var workload: Workload = Workload(
      name: format.rawValue, root: root, command: read("$RUN_NODE \(nodes) $RUN_EPOCH"),
      reference: read("0 1 0"))
    workload.options = [.writable, .private]
    workload.local = Self.folder + "/loader"
    workload.mountOptions = "lookupcache=pos"
    workload.preparation = "rm -rf checkpoint; mkdir -m 777 checkpoint"
    workload.epochs = (1...epochs).map { epoch($0, of: format) }
    workload.timing = .reported
    workload.isDivided = true
    workload.isReusable = true
    return workload
  }

  private func epoch(_ number: Int, of format: Format) -> Workload.Epoch {
    switch format {
    case .images, .shards, .checkpoint:
      return Workload.Epoch()
    case .parquet:
      let node: Int = (number - 1) % nodes
      return Workload.Epoch(nodes: node..<node + 1)
    case .copy:
      let change: String = "chmod -R g+w copy; chmod -R g-w copy; sleep 10"
      return Workload.Epoch(nodes: nodes - 1..<nodes, preparation: number == 3 ? change : nil)
    }
  }

  func measure(_ progress: ProgressLine) async throws -> Report {
    let machines: TestBed.Configuration = TestBed.Configuration(
      nodeCount: nodes, links: .plain, cacheBytes: Int(Double(megabytes << 20) / fill) / nodes,
      guestMemoryMiB: 1024)
    return try await TestBed.temporary(machines) { bed in
      if !FileManager.default.fileExists(atPath: root + "/parquet/table.parquet") {
        progress.note("Creating the data sets")
        try? FileManager.default.removeItem(atPath: root)
        let script: String = Self.folder + "/loader/read-dataset.py"
        try await bed.origin.run(
          ["/usr/bin/python3", "-B", script, "create", root, "\(megabytes)"], within: TestBed.limit)
      }
      for guest in bed.guests {
        try await guest.check(
          "mkdir -p /dev/shm; mountpoint -q /dev/shm || mount -t tmpfs shm /dev/shm")
      }
      let plan: LocalPlan = LocalPlan(
        bed: bed, servers: modes.map { Server(mode: $0) }, stages: [.together], progress: progress)
      return try await plan.run(formats.map(workload))
    }
  }

  /// Returns the bytes that all clients have read; for a checkpoint, those of one reader.
  private func readBytes(in run: Run) -> Double {
    let readerCount: Int = run.job == Format.checkpoint.rawValue ? max(1, nodes - 1) : 1
    return (run.jobReadBytes ?? 0) * run.nodeCount / Double(readerCount)
  }

  func tables(of runs: [Run]) -> [[String]] {
    let columns: [Column<Run>] = [
      .median("read", .bytes) { readBytes(in: $0) },
      .median("MDS sent/read", .ratio) { $0.sentBytes * $0.nodeCount / readBytes(in: $0) },
      .median("cache growth/read", .ratio) { run in
        run.peer.map { $0.cachedBytes / readBytes(in: run) }
      },
    ]
    return [runs.table(Column.time + columns)]
  }
}
