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
      Each combination of the options starts with a new MDS and empty peers. Every load must give \
      the same checksum as on the server. Tools/bench also accepts --kernel VERSION. \
      docs/guides/models.md explains the results.
      """)

  /// The methods of Tools/lib/load-model.py.
  enum Method: String, CaseIterable, Codable, ExpressibleByArgument {
    case mapped, direct, rank
  }

  @Option(parsing: .upToNextOption, help: "The models. Each must have one model.safetensors.")
  var models = ["HuggingFaceTB/SmolLM2-135M-Instruct", "distilbert/distilgpt2"]

  @Option(help: "The Hugging Face cache to export, instead of the one that Tools/bench fills.")
  var cache: String?

  @Option(parsing: .upToNextOption, help: "The ways to load a model.")
  var methods = Method.allCases

  @Option(parsing: .upToNextOption, help: "The runs to make. Each finds what earlier ones cached.")
  var stages: [ImportRun.Stage] = [.first]

  @Option(parsing: .upToNextOption, help: "The values of the client's read_ahead_kb.")
  var readAhead = [128]

  @Option(parsing: .upToNextOption, help: "The values of the mount option nconnect.")
  var nconnect = [1]

  @Option(help: "The number of rounds. The run with the median time is reported.")
  var rounds = 1

  @Option(help: "Write the results as JSON to this file.")
  var json: String?

  /// One combination of the options.
  private struct Load: Encodable {
    var model: String
    var method: Method
    var readAheadKiB: Int
    var nconnect: Int
    /// The model's file, relative to the cache.
    var path: String
    var sizeBytes: UInt64
    var checksum: String
    var runs: [ImportRun] = []
  }

  private static let limit = Duration.seconds(900)
  private static let folder = ImportWorkload.folder + "/models"
  private var root: String {
    URL(filePath: cache ?? Self.folder + "/hub").resolvingSymlinksInPath().path
  }

  func validate() throws {
    for value in readAhead { try check("read-ahead", value, 0...65_536) }
    for value in nconnect { try check("nconnect", value, 1...16) }
    try check("rounds", rounds, 1...100)
    guard stages.contains(.first) || !stages.contains(.again),
      stages.contains(.cold) || !stages.contains(.warm)
    else { throw ValidationError("--stages: again needs first, and warm needs cold") }
    guard !stages.contains(.distant), !stages.contains(.together) else {
      throw ValidationError("--stages: only 'import' has the stages distant and together")
    }
  }

  func run() async throws {
    try OutputFile.check(json)
    let loads = try await interruptible {
      try await Network.temporary { try await measure(on: $0) }
    }
    let header = [
      "", "read_ahead_kb", "nconnect", "time", "range", "READs", "asked/size", "fetched/asked",
      "MDS egress/size",
    ]
    for model in models {
      let table = [header] + loads.filter { $0.model == model }.flatMap { rows(of: $0) }
      print((["", model] + TextTable.lines(table)).joined(separator: "\n"))
    }
    try writeJSON(loads, to: json)
  }

  private func rows(of load: Load) -> [[String]] {
    func text(_ value: Double?, over divisor: UInt64 = 1, digits: Int = 3) -> String {
      value.map { Text.fixed($0 / Double(divisor), digits: digits) } ?? "unknown"
    }
    return stages.map { stage -> [String] in
      let runs = load.runs.filter { $0.stage == stage }.sorted { $0.seconds < $1.seconds }
      let run = runs[runs.count / 2]
      return [
        "\(load.method), \(stage)", "\(load.readAheadKiB)", "\(load.nconnect)",
        "\(text(run.seconds, digits: 2)) s",
        "\(text(runs.first?.seconds, digits: 2))-\(text(runs.last?.seconds, digits: 2))",
        "\(Int(run.peer?.readCount ?? 0))", text(run.peer?.askedBytes, over: load.sizeBytes),
        text(run.peer?.amplification), text(Double(run.sentBytes), over: load.sizeBytes),
      ]
    }
  }

  /// Lists the combinations, and runs the loader on the server to get their checksums.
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
      for method in methods {
        let output = try await server.run(
          ["/usr/bin/python3", Self.folder + "/loader/load-model.py", method.rawValue, file],
          within: Self.limit)
        let checksum = String(output.prefix { $0 != " " })
        for window in readAhead {
          loads += nconnect.map {
            Load(
              model: model, method: method, readAheadKiB: window, nconnect: $0, path: path,
              sizeBytes: size, checksum: checksum)
          }
        }
      }
    }
    return loads
  }

  private func measure(on network: Network) async throws -> [Load] {
    let progress = ProgressLine()
    let cluster = try await ImportCluster(on: network, nodeCount: 2, hasRelay: false)
    var loads = try await plan(on: cluster.origin)
    var clients: [(guest: Guest, loader: String)] = []
    for node in cluster.nodes.prefix(stages.contains(.cold) ? 2 : 1) {
      let guest = try await Guest.boot(
        "client" + node.name, on: node, userland: .whole, sharesNodeAddress: true, memoryMiB: 1024)
      clients.append((guest, try guest.put(copyOf: Self.folder + "/loader", as: "loader")))
    }
    for _ in 0..<rounds {
      for (index, load) in loads.enumerated() {
        try await cluster.measure(
          ImportRun.Stage.allCases.filter(stages.contains), of: load.model, .layouts, root: root,
          roundTrip: .zero
        ) { [clients] node in
          try await time(load, in: clients[node].guest, clients[node].loader, from: cluster.origin)
        } report: { run, _ in
          progress.note("\(load.model), \(load.method), \(run.stage): " + Text.seconds(run.seconds))
          loads[index].runs.append(run)
        }
      }
    }
    return loads
  }

  /// Mounts, loads the model, unmounts and verifies the checksum.
  /// - Returns: the time of the load, without the start of Python.
  private func time(_ load: Load, in guest: Guest, _ loader: String, from server: Node) async throws
    -> Duration
  {
    try await guest.mount(
      server.address, path: ImportCluster.exportPath,
      options: "vers=4.2,ro,nconnect=\(load.nconnect)")
    // Linux ignores nconnect if it is still connected to the server, so count the connections.
    let output = try await guest.check(
      """
      set -ex
      [ $(grep -c xprt: /proc/self/mountstats) = \(load.nconnect) ]
      echo \(load.readAheadKiB) > /sys/class/bdi/$(mountpoint -d /mnt/nfs)/read_ahead_kb
      /usr/bin/python3 -B \(loader)/load-model.py \(load.method) '/mnt/nfs/\(load.path)'
      """, within: Self.limit)
    try await guest.unmount()
    let words = output.split(whereSeparator: \.isWhitespace)
    guard words.count == 2, words[0] == load.checksum, let seconds = Double(words[1]) else {
      throw LabError("\(load.model): expected the checksum \(load.checksum), but got \(output)")
    }
    return .seconds(seconds)
  }
}
