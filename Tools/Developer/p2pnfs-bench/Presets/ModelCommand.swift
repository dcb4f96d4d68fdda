import ArgumentParser
import Commands
import Foundation
import Lab
import Terminal

/// Measures how stock Linux clients load a safetensors model from an export.
struct ModelCommand: Preset {
  static let configuration = CommandConfiguration(
    commandName: "model",
    abstract: "Load safetensors models from an exported Hugging Face cache in Linux clients.",
    discussion: """
      Each combination of the options starts with a new server and empty peers. Every rank must \
      get the same tensors as on the server. Requests and copies of the file are counted on the \
      server's link, for all nodes together. Tools/bench also accepts --kernel VERSION. \
      "Models" in docs/operate/workloads.md explains the results.
      """)

  /// The loaders of Tools/lib/load-model.py.
  enum Loader: String, CaseIterable, ExpressibleByArgument {
    case safetensors, streamer, fastsafetensors, sliced
  }

  @Option(parsing: .upToNextOption, help: "The models. Each must have one model.safetensors.")
  var models = ["sentence-transformers/all-MiniLM-L6-v2"]

  @Option(help: "The Hugging Face cache to export, instead of the one that Tools/bench fills.")
  var cache: String?

  @Option(
    parsing: .upToNextOption,
    help: "The loaders. With sliced, each rank takes an eighth of each matrix from safetensors.")
  var loaders: [Loader] = [.safetensors, .streamer, .fastsafetensors]

  @Option(parsing: .upToNextOption, help: "How clients access the files.")
  var modes = Self.allModes

  @Option(help: "The number of nodes.")
  var nodes = 3

  @Option(help: "The number of processes that load the model on each node.")
  var ranks = 2

  @Option(help: "The bandwidth of every link, in Mbit/s. (default: unlimited)")
  var megabits: Int?

  @Option(parsing: .upToNextOption, help: "The runs to make. Each finds what earlier ones cached.")
  var stages: [Stage] = [.together]

  @Option(parsing: .upToNextOption, help: "The values of the client's read_ahead_kb.")
  var readAhead = [512]

  @Option(parsing: .upToNextOption, help: "The values of the mount option nconnect.")
  var nconnect = [1]

  @Option(help: "The number of rounds. Medians are reported.")
  var rounds = 1

  @OptionGroup var output: OutputOptions

  private static let allModes: [Mode] = [.kernel, .plain, .layouts, .metadata]
  private static let folder: String = URL(filePath: Workload.folder + "/models").path
  private var root: String { cache ?? Self.folder + "/hub" }

  func validate() throws {
    for value in readAhead { try check("read-ahead", value, 0...65_536) }
    for value in nconnect { try check("nconnect", value, 1...16) }
    try check("rounds", rounds, 1...100)
    try check("nodes", nodes, 2...16)
    try check("ranks", ranks, 1...8)
    if let megabits { try check("megabits", megabits, 1...100_000) }
    try checkModes(modes, among: Self.allModes)
    try checkStages(stages)
  }

  /// Returns the path of a model's file, relative to the cache, and its size.
  private func locate(_ model: String) throws -> (path: String, sizeBytes: Int) {
    let directory: String = "models--" + model.replacing("/", with: "--")
    let reference: String = "\(root)/\(directory)/refs/main"
    guard let revision = try? String(contentsOfFile: reference, encoding: .utf8) else {
      throw LabError("there is no model \(model) in \(root)")
    }
    let path: String = "\(directory)/snapshots/\(revision)/model.safetensors"
    return (path, Int(try FileHandle(forReadingFrom: URL(filePath: root + "/" + path)).seekToEnd()))
  }

  /// Returns the workload for one combination of the options. It prints each rank's checksum, and
  /// reports the size of the file as the bytes that it has read.
  private func workload(_ model: String, _ loader: Loader, readAheadKiB: Int, nconnect: Int) throws
    -> Workload
  {
    let file: (path: String, sizeBytes: Int) = try locate(model)
    // Linux ignores nconnect if it is still connected to the server, so count the connections.
    let command: String = """
      [ $(grep -c xprt: /proc/self/mountstats) = \(nconnect) ] ||
        { echo 'nconnect is not in effect' >&2; exit 1; }
      exec </tmp/results
      echo '\(loader) \(ranks) /mnt/nfs/\(file.path)' >/tmp/requests
      read seconds checksums || { cat /tmp/errors >&2; exit 1; }
      echo $checksums
      echo $seconds \(file.sizeBytes) >&2
      """
    let reference: String = """
      output=$(echo "\(loader == .sliced ? loader : .safetensors) \(ranks) $PWD/\(file.path)" |
        /usr/bin/python3 '\(Self.folder)/loader/load-model.py')
      echo "$output" | tail -n 1 | cut -d ' ' -f 2-
      """
    var workload: Workload = Workload(
      name: "\(model), \(loader), read_ahead_kb=\(readAheadKiB), nconnect=\(nconnect)", root: root,
      command: command, reference: reference)
    workload.mountOptions = "noatime,nconnect=\(nconnect)"
    workload.readAheadKiB = readAheadKiB
    workload.timing = .reported
    workload.isReusable = true
    return workload
  }

  func measure(_ progress: ProgressLine) async throws -> Report {
    var workloads: [Workload] = []
    for model in models {
      for loader in loaders {
        for size in readAhead {
          workloads += try nconnect.map {
            try workload(model, loader, readAheadKiB: size, nconnect: $0)
          }
        }
      }
    }
    // Each rank has the model and a buffer, and the page cache has one more copy.
    let largestMiB: Int = try (models.map { try locate($0).sizeBytes }.max() ?? 0) >> 20
    let memoryMiB: Int = 768 + (2 * ranks + 1) * largestMiB
    return try await TestBed.temporary(.init(nodeCount: nodes, guestMemoryMiB: memoryMiB)) { bed in
      try await bed.guests.concurrentMap { try await Self.startLoader(in: $0) }
      if let megabits {
        for node in bed.nodes + [bed.origin] { try await node.limit(megabitsPerSecond: megabits) }
      }
      let plan: LocalPlan = LocalPlan(
        bed: bed, servers: modes.map { Server(mode: $0) }, stages: stages, rounds: rounds,
        progress: progress)
      return try await plan.run(workloads)
    }
  }

  /// Starts load-model.py, which then reads /tmp/requests and writes /tmp/results.
  private static func startLoader(in guest: Guest) async throws {
    try await guest.mount(hostDirectory: folder + "/loader", at: "/run/loader")
    try await guest.check(
      "mkfifo /tmp/requests /tmp/results; mkdir -p /dev/shm; busybox mount -t tmpfs none /dev/shm")
    _ = try guest.start(
      "/usr/bin/python3 -B /run/loader/load-model.py <>/tmp/requests >/tmp/results 2>/tmp/errors")
    try await guest.check(
      "read line </tmp/results || { cat /tmp/errors >&2; exit 1; }", within: TestBed.limit)
  }

  func tables(of runs: [Run]) -> [[String]] {
    let columns: [Column<Run>] = [
      .median("requests", .number) { ($0.rpcs * $0.nodeCount).rounded() },
      .median("copies", .ratio) { run in
        run.jobReadBytes.map { run.sentBytes * run.nodeCount / $0 }
      },
      .median("peer's READs", .number) { $0.peer?.readCount },
      .median("asked/size", .ratio) { run in
        guard let asked = run.peer?.askedBytes, let size = run.jobReadBytes else { return nil }
        return asked / size
      },
      .amplification,
    ]
    return [runs.table(Column.time + columns)]
  }
}
