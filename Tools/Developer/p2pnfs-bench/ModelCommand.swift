import ArgumentParser
import Commands
import Foundation
import ImportBenchmark
import Lab
import Terminal

/// Measures how stock Linux clients load a safetensors model from an export.
struct ModelCommand: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "model",
    abstract: "Load safetensors models from an exported Hugging Face cache in Linux clients.",
    discussion: """
      Each combination of the options starts with a new server and empty peers. Every rank must \
      get the same tensors as on the server. Requests and copies of the file are counted on the \
      server's link, for all nodes together. Tools/bench also accepts --kernel VERSION. \
      docs/guides/models.md explains the results.
      """)

  /// The loaders of Tools/lib/load-model.py.
  enum Loader: String, CaseIterable, Codable, ExpressibleByArgument {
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
  var stages: [ImportRun.Stage] = [.together]

  @Option(parsing: .upToNextOption, help: "The values of the client's read_ahead_kb.")
  var readAhead = [512]

  @Option(parsing: .upToNextOption, help: "The values of the mount option nconnect.")
  var nconnect = [1]

  @Option(help: "The number of rounds. The run with the median time is reported.")
  var rounds = 1

  @Option(help: "Write the results as JSON to this file.")
  var json: String?

  /// One combination of the options.
  private struct Load: Encodable {
    var model: String
    var loader: Loader
    var mode: ImportMode
    var readAheadKiB: Int
    var nconnect: Int
    /// The model's file, relative to the cache.
    var path: String
    var sizeBytes: UInt64
    var checksums: [String]
    var runs: [ImportRun] = []
  }

  private static let allModes: [ImportMode] = [.kernel, .plain, .layouts, .metadata]
  private static let limit = Duration.seconds(900)
  private static let folder = ImportWorkload.folder + "/models"
  private var root: String {
    URL(filePath: cache ?? Self.folder + "/hub").resolvingSymlinksInPath().path
  }

  func validate() throws {
    for value in readAhead { try check("read-ahead", value, 0...65_536) }
    for value in nconnect { try check("nconnect", value, 1...16) }
    try check("rounds", rounds, 1...100)
    try check("nodes", nodes, 2...16)
    try check("ranks", ranks, 1...8)
    if let megabits { try check("megabits", megabits, 1...100_000) }
    guard modes.allSatisfy(Self.allModes.contains) else {
      throw ValidationError("--modes: choose from kernel, plain, layouts and metadata")
    }
    guard stages.contains(.first) || !stages.contains(.again),
      stages.contains(.cold) || !stages.contains(.warm)
    else { throw ValidationError("--stages: again needs first, and warm needs cold") }
    guard !stages.contains(.distant), stages == [.together] || !stages.contains(.together) else {
      throw ValidationError("--stages: together must be the only stage; only 'import' has distant")
    }
  }

  func run() async throws {
    try OutputFile.check(json)
    let loads = try await interruptible {
      try await Network.temporary { try await measure(on: $0) }
    }
    let header = [
      "", "read_ahead_kb", "nconnect", "time", "range", "requests", "copies", "peer's READs",
      "asked/size", "fetched/asked",
    ]
    for model in models {
      let table = [header] + loads.filter { $0.model == model }.flatMap { rows(of: $0) }
      print((["", model] + TextTable.lines(table)).joined(separator: "\n"))
    }
    try writeJSON(loads, to: json)
  }

  private func rows(of load: Load) -> [[String]] {
    func text(_ value: Double?, over divisor: UInt64 = 1, digits: Int = 3) -> String {
      value.map { Text.fixed($0 / Double(divisor), digits: digits) } ?? "-"
    }
    return stages.map { stage -> [String] in
      let runs = load.runs.filter { $0.stage == stage }.sorted { $0.seconds < $1.seconds }
      let run = runs[runs.count / 2]
      let nodeCount = Double(stage.nodes(of: nodes).count)
      return [
        "\(load.loader), \(load.mode), \(stage)", "\(load.readAheadKiB)", "\(load.nconnect)",
        "\(text(run.seconds, digits: 2)) s",
        "\(text(runs.first?.seconds, digits: 2))-\(text(runs.last?.seconds, digits: 2))",
        text(run.rpcs * nodeCount, digits: 0),
        text(Double(run.sentBytes) * nodeCount, over: load.sizeBytes, digits: 2),
        text(run.peer?.readCount, digits: 0), text(run.peer?.askedBytes, over: load.sizeBytes),
        text(run.peer?.amplification),
      ]
    }
  }

  /// Lists the combinations, and runs safetensors on the server to get their checksums.
  private func plan(on server: Node) async throws -> [Load] {
    var loads: [Load] = []
    for model in models {
      let directory = "models--" + model.replacing("/", with: "--")
      let reference = "\(root)/\(directory)/refs/main"
      guard let revision = try? String(contentsOfFile: reference, encoding: .utf8) else {
        throw LabError("there is no model \(model) in \(root)")
      }
      let path = "\(directory)/snapshots/\(revision)/model.safetensors"
      let file = "\(root)/\(path)"
      let size = try FileHandle(forReadingFrom: URL(filePath: file)).seekToEnd()
      for loader in loaders {
        let output = try await server.run(
          [
            "sh", "-c", #"echo "$1" | /usr/bin/python3 "$0"/loader/load-model.py"#, Self.folder,
            "\(loader == .sliced ? loader : .safetensors) \(ranks) \(file)",
          ], within: Self.limit)
        let checksums = output.split(whereSeparator: \.isWhitespace).suffix(ranks).map(String.init)
        for mode in modes {
          for window in readAhead {
            loads += nconnect.map {
              Load(
                model: model, loader: loader, mode: mode, readAheadKiB: window, nconnect: $0,
                path: path, sizeBytes: size, checksums: checksums)
            }
          }
        }
      }
    }
    return loads
  }

  private func measure(on network: Network) async throws -> [Load] {
    let progress = ProgressLine()
    let cluster = try await ImportCluster(on: network, nodeCount: nodes)
    var loads = try await plan(on: cluster.origin)
    // Each rank has the model and a buffer, and the page cache has one more copy.
    let memoryMiB = 768 + (2 * ranks + 1) * Int((loads.map(\.sizeBytes).max() ?? 0) >> 20)
    let boots = cluster.nodes.map { node in Task { try await boot(on: node, memoryMiB: memoryMiB) }
    }
    var guests: [Guest] = []
    for boot in boots { guests.append(try await boot.value) }
    if let megabits {
      for node in cluster.nodes + [cluster.origin] {
        try await node.limit(megabitsPerSecond: megabits)
      }
    }
    var kernel: KernelServer?
    if modes.contains(.kernel) {
      kernel = try await KernelServer(on: cluster.origin, exporting: root, isWritable: false)
    }
    for _ in 0..<rounds {
      for (index, load) in loads.enumerated() {
        let server = (load.mode.hasMDS ? nil : kernel?.guest.address) ?? cluster.origin.address
        try await cluster.measure(
          ImportRun.Stage.allCases.filter(stages.contains), of: "\(load.model), \(load.loader)",
          load.mode, root: root, roundTrip: .zero
        ) { [guests] node in
          try await time(load, in: guests[node], from: server)
        } report: { run, _ in
          progress.note(run.summary)
          loads[index].runs.append(run)
        }
      }
    }
    if let kernel { print(KernelServer.note(on: kernel.release)) }
    await kernel?.stop()
    return loads
  }

  /// Boots a client in which load-model.py reads /tmp/requests and writes /tmp/results.
  private func boot(on node: Node, memoryMiB: Int) async throws -> Guest {
    let guest = try await Guest.boot(
      "client" + node.name, on: node, userland: .whole, sharesNodeAddress: true,
      memoryMiB: memoryMiB)
    try await guest.mount(hostDirectory: Self.folder + "/loader", at: "/run/loader")
    try await guest.check(
      "mkfifo /tmp/requests /tmp/results; mkdir -p /dev/shm; busybox mount -t tmpfs none /dev/shm")
    _ = try guest.start(
      "/usr/bin/python3 -B /run/loader/load-model.py <>/tmp/requests >/tmp/results 2>/tmp/errors")
    try await guest.check(
      "read line </tmp/results || { cat /tmp/errors >&2; exit 1; }", within: Self.limit)
    return guest
  }

  /// Mounts, loads the model, unmounts and verifies the checksums.
  /// - Returns: the time of the slowest rank.
  private func time(_ load: Load, in guest: Guest, from server: String) async throws -> Duration {
    let path = ImportCluster.exportPath
    let options = "vers=4.2,ro,noatime,nconnect=\(load.nconnect)"
    if load.mode == .metadata {
      try await guest.mountFromPeer(server, path: path, at: "/mnt/nfs", options: options)
    } else {
      try await guest.mount(server, path: path, options: options)
    }
    // Linux ignores nconnect if it is still connected to the server, so count the connections.
    let output = try await guest.check(
      """
      set -ex
      [ $(grep -c xprt: /proc/self/mountstats) = \(load.nconnect) ]
      echo \(load.readAheadKiB) > /sys/class/bdi/$(mountpoint -d /mnt/nfs)/read_ahead_kb
      exec </tmp/results
      echo '\(load.loader) \(ranks) /mnt/nfs/\(load.path)' >/tmp/requests
      read line || { cat /tmp/errors >&2; exit 1; }
      echo $line
      """, within: Self.limit)
    try await guest.unmount()
    let words = output.split(whereSeparator: \.isWhitespace).map(String.init)
    guard Array(words.dropFirst()) == load.checksums, let seconds = Double(words[0]) else {
      throw LabError("\(load.model): expected the checksums \(load.checksums), but got \(output)")
    }
    return .seconds(seconds)
  }
}
