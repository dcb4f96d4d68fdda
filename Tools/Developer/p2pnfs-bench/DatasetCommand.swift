import ArgumentParser
import Commands
import Foundation
import ImportBenchmark
import Lab
import Terminal

/// Measures how much of a data set the MDS sends while Linux clients train on it.
struct DatasetCommand: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "dataset",
    abstract: "Read data sets with a PyTorch DataLoader and with pyarrow in Linux clients.",
    discussion: """
      In each epoch, every node mounts the export and reads its random share of the images or tar \
      shards. The other formats measure sparse reads, identical bytes and new files. All results \
      are compared with those on the server. docs/reference/benchmarks.md explains the table.
      """)

  enum Format: String, CaseIterable, Codable, ExpressibleByArgument {
    case images, shards, parquet, copy, checkpoint
  }

  @Option(parsing: .upToNextOption, help: "The data sets to read.")
  var formats = Format.allCases

  @Option(
    parsing: .upToNextOption, help: "The ways to serve the files: plain, layouts or metadata.")
  var modes: [ImportMode] = [.plain, .layouts, .metadata]

  @Option(help: "The number of nodes.")
  var nodes = 4

  @Option(help: "The number of epochs.")
  var epochs = 3

  @Option(help: "The size of the images, and of the shards, in MiB.")
  var megabytes = 400

  @Option(help: "The size of the data set over the sum of all caches.")
  var fill = 0.8

  @Option(help: "Write the results as JSON to this file.")
  var json: String?

  private struct Epoch: Codable {
    var format: Format
    var mode: ImportMode
    var number: Int
    /// The bytes that the clients read; for a checkpoint, those of one reader.
    var readBytes: Int
    /// The bytes that the MDS sent, including all headers.
    var sentBytes: Int
    /// The growth of the last node's disk cache.
    var cachedBytes: Int
    /// The time of the slowest node, without the start of Python.
    var seconds: Double
  }

  private static let limit = Duration.seconds(900)
  private static let folder = ImportWorkload.folder + "/dataset"
  private var root: String { "\(Self.folder)/\(megabytes)" }

  func validate() throws {
    try check("nodes", nodes, 1...16)
    try check("epochs", epochs, 1...100)
    try check("megabytes", megabytes, 16...65_536)
    try check("fill", fill, 0.01...16)
    guard modes.allSatisfy({ $0.hasMDS && !$0.isImage }) else {
      throw ValidationError("--modes: expected plain, layouts or metadata")
    }
  }

  func run() async throws {
    try OutputFile.check(json)
    let results = try await interruptible {
      try await Network.temporary { try await measure(on: $0) }
    }
    let rows = results.map { epoch in
      [
        "\(epoch.format), \(epoch.mode)", "\(epoch.number)", Text.seconds(epoch.seconds),
        Quantity.bytes(epoch.readBytes),
      ]
        + [epoch.sentBytes, epoch.cachedBytes].map {
          Text.fixed(Double($0) / Double(epoch.readBytes), digits: 3)
        }
    }
    let header = ["", "epoch", "time", "read", "MDS sent/read", "cache growth/read"]
    print(TextTable.lines([header] + rows).joined(separator: "\n"))
    try writeJSON(results, to: json)
  }

  private func measure(on network: Network) async throws -> [Epoch] {
    let progress = ProgressLine()
    let cluster = try await ImportCluster(
      on: network, nodeCount: nodes, hasRelay: false,
      cacheBytes: Int(Double(megabytes << 20) / fill) / nodes)
    let script = ["/usr/bin/python3", "-B", Self.folder + "/loader/read-dataset.py"]
    if !FileManager.default.fileExists(atPath: root + "/parquet/table.parquet") {
      progress.note("creating the data sets")
      try? FileManager.default.removeItem(atPath: root)
      try await cluster.origin.run(script + ["create", root, "\(megabytes)"], within: Self.limit)
    }
    var clients: [(guest: Guest, loader: String)] = []
    for node in cluster.nodes {
      let guest = try await Guest.boot(
        "client" + node.name, on: node, userland: .whole, sharesNodeAddress: true, memoryMiB: 1024)
      clients.append((guest, try guest.put(copyOf: Self.folder + "/loader", as: "loader")))
    }
    var results: [Epoch] = []
    for format in formats {
      let expected = try Result(
        await cluster.origin.run(
          script + [format.rawValue, root, "0", "1", "0"], within: Self.limit))
      for mode in modes {
        let reset = "rm -rf \(root)/checkpoint; mkdir -m 777 \(root)/checkpoint"
        try await cluster.origin.run(["sh", "-c", reset])
        try await cluster.serving(root, mode, options: [.writable, .private]) { _, peers in
          for number in 1...epochs {
            if format == .copy, number == 3 {
              let change = "chmod -R g+w \(root)/copy; chmod -R g-w \(root)/copy; sleep 10"
              try await cluster.origin.run(["sh", "-c", change])
            }
            let before = (
              sent: try await cluster.origin.counters(),
              cached: try await cacheBytes(of: peers.last)
            )
            let ranks =
              format == .parquet
              ? [(number - 1) % nodes] : format == .copy ? [nodes - 1] : Array(0..<nodes)
            let total = try await read(
              format, number, by: ranks.map { ($0, clients[$0]) }, from: cluster.origin)
            guard (total.count, total.checksum) == (expected.count, expected.checksum) else {
              throw LabError("\(format), \(mode): expected \(expected), but got \(total)")
            }
            let sent = Int((try await cluster.origin.counters() - before.sent).sentBytes)
            progress.note(
              "\(format), \(mode), epoch \(number): the MDS sent \(Quantity.bytes(sent))")
            results.append(
              Epoch(
                format: format, mode: mode, number: number,
                readBytes: total.bytes / (format == .checkpoint ? max(1, nodes - 1) : 1),
                sentBytes: sent,
                cachedBytes: try await cacheBytes(of: peers.last) - before.cached,
                seconds: total.seconds))
          }
        }
      }
    }
    return results
  }

  private func cacheBytes(of peer: Daemon?) async throws -> Int {
    Int(try await peer?.series()["p2pnfs_cache_bytes"] ?? 0)
  }

  /// What the script prints.
  private struct Result {
    var count, checksum, bytes: Int
    var seconds: Double

    init(_ output: String) throws {
      guard let match = output.firstMatch(of: #/(\d+) (\d+) (\d+) (\S+)/#),
        let count = Int(match.1),
        let checksum = Int(match.2), let bytes = Int(match.3), let seconds = Double(match.4)
      else { throw LabError("the reader printed no result: \(output)") }
      self.count = count
      self.checksum = checksum
      self.bytes = bytes
      self.seconds = seconds
    }
  }

  /// Runs an epoch on some nodes at once. Each mounts anew, so that its page cache is empty.
  private func read(
    _ format: Format, _ epoch: Int, by clients: [(rank: Int, (guest: Guest, loader: String))],
    from server: Node
  ) async throws -> Result {
    try await withThrowingTaskGroup(of: Result.self) { group in
      for (rank, (guest, loader)) in clients {
        group.addTask {
          try await guest.mount(
            server.address, path: ImportCluster.exportPath, options: "vers=4.2,lookupcache=pos")
          let output = try await guest.check(
            """
            mkdir -p /dev/shm; mountpoint -q /dev/shm || mount -t tmpfs shm /dev/shm
            /usr/bin/python3 -B \(loader)/read-dataset.py \(format) /mnt/nfs \
            \(rank) \(nodes) \(epoch)
            """, within: Self.limit)
          try await guest.unmount()
          return try Result(output)
        }
      }
      return try await group.reduce(into: Result("0 0 0 0")) { total, part in
        total.count += part.count
        total.checksum += part.checksum
        total.bytes += part.bytes
        if part.bytes > 0 { total.seconds = max(total.seconds, part.seconds) }
      }
    }
  }
}
