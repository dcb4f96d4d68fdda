import ArgumentParser
import Commands
import Foundation
import ImportBenchmark
import Lab
import LoadGenerator
import NFSv4
import NIOCore
import Terminal

/// Measures how long a writer waits for the nodes that read a file.
struct FirstWriteCommand: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "first-write",
    abstract: "Measure how long the first write to a file waits while many nodes read it.",
    discussion: """
      An OPEN for writing alone takes the file from the peers at once. After an OPEN for reading \
      and writing, the first WRITE does. The readers are userspace clients, each with a peer.
      """)

  @Option(help: "The number of nodes that read.")
  var readers = 16

  @Option(help: "Write the results as JSON to this file.")
  var json: String?

  /// The median times of one way to open the file, in seconds.
  private struct Row: Encodable {
    var mode: ImportMode
    var access: String
    var open: Double
    var write: Double
  }

  /// The number of files for each kind of OPEN. Peers avoid a file for a while after a write.
  private static let rounds = 9
  private static let accesses = [OPEN4.SHARE_ACCESS_WRITE, OPEN4.SHARE_ACCESS_BOTH]

  func validate() throws { try check("readers", readers, 1...200) }

  func run() async throws {
    try OutputFile.check(json)
    let rows = try await interruptible { try await measure(ProgressLine()) }
    let cells = rows.map {
      ["\($0.mode), \($0.access)", Quantity.latency($0.open), Quantity.latency($0.write)]
    }
    print(TextTable.lines([["", "OPEN", "first WRITE"]] + cells).joined(separator: "\n"))
    try writeJSON(rows, to: json)
  }

  private func measure(_ progress: ProgressLine) async throws -> [Row] {
    var trace = ImportTrace()
    let names = (0..<2 * Self.rounds).map { "\($0)" }
    for name in names { trace.files[name] = 2 << 20 }
    // The readers take turns among the files for half a minute.
    for number in 0..<300 {
      var step = ImportTrace.Step(.read, names[number % names.count])
      step.offset = 4096
      step.count = 4096
      step.thinkMicroseconds = 100_000
      trace.steps.append(step)
    }
    return try await Network.temporary { [trace] network in
      let (root, path) = (network.directory + "/export", network.directory + "/trace.json")
      try trace.makeTree(at: root)
      for name in names { chmod(root + "/" + name, 0o666) }
      try JSONEncoder().encode(trace).write(to: URL(filePath: path))
      let cluster = try await ImportCluster(on: network, nodeCount: readers, hasRelay: false)
      let mds = cluster.origin
      var rows: [Row] = []
      for mode in [ImportMode.layouts, .metadata] {
        progress.note("\(mode): \(readers) nodes read")
        let command = [try Daemon.program("p2pnfs-bench"), "replay", path, root, mds.address]
        try await cluster.serving(root, mode, options: [.writable]) { _, _ in
          try await withThrowingTaskGroup(of: Void.self) { group in
            for node in cluster.nodes {
              group.addTask {
                try await node.run(command + [mode.rawValue, node.name], within: .seconds(300))
              }
            }
            try await Task.sleep(for: .seconds(15))
            rows += try await mds.inside { try Self.write(to: names, at: mds.address, mode) }
            try await group.waitForAll()
          }
        }
      }
      return rows
    }
  }

  /// Writes a byte that the readers do not check to each file.
  private static func write(to names: [String], at address: String, _ mode: ImportMode) throws
    -> [Row]
  {
    let identity = ClientIdentity(name: "writer", verifier: 1)
    let session = try PlainClient(ServerAddress(host: address), as: identity).session(slotCount: 1)
    let directory = try session.lookup(ImportCluster.exportPath)
    var times: [(open: Duration, write: Duration)] = []
    for (number, name) in names.enumerated() {
      let file = PUTFH4args(object: try session.lookup(ImportCluster.exportPath + "/" + name))
      let start = ContinuousClock.now
      let stateid = try session.openForWriting(name, in: directory, access: accesses[number % 2])
      let opened = ContinuousClock.now
      let write = WRITE4args(
        stateid: stateid, offset: 0, stable: .UNSTABLE4, data: ByteBuffer(bytes: [1]))
      try session.call { builder in
        builder.append(PUTFH.self, file)
        builder.append(WRITE.self, write)
      } read: { results throws(CompoundError) in
        _ = try results.next(PUTFH.self)
        _ = try results.next(WRITE.self)
      }
      times.append((opened - start, .now - opened))
      // Leave the peers time to fetch the directory's next object.
      usleep(700_000)
    }
    return ["write-only", "read-write"].enumerated().map { kind, access in
      let own = stride(from: kind, to: times.count, by: 2).map { times[$0] }
      return Row(
        mode: mode, access: access, open: own.map(\.open).sorted()[rounds / 2] / .seconds(1),
        write: own.map(\.write).sorted()[rounds / 2] / .seconds(1))
    }
  }
}
