import Foundation
import Lab
import NFSv4
import NIOCore
import RawNFS
import Testing

extension ProcessTests {
  /// Compares counts that do not depend on time with Samples/budgets.txt.
  @Suite(
    "Costs", .timeLimit(.minutes(5)),
    .enabled(
      if: ProcessInfo.processInfo.environment["P2PNFS_TEST_SCALE"] == "full",
      "needs the optimized build of Tools/test --all"))
  struct CostTests {
    private static let samples =
      URL(filePath: #filePath).deletingLastPathComponent().path + "/Samples"

    /// Prints the measured values, and compares them with the row of budgets that has this name.
    private static func check(_ name: String, _ values: [Double]) throws {
      let rows = try String(contentsOfFile: samples + "/budgets.txt", encoding: .utf8)
      let row = rows.split(separator: "\n").first { $0.hasPrefix(name + ":") } ?? ""
      let budgets = row.split(separator: " ").compactMap { Int($0) }
      let measured = values.map { Int($0.rounded()) }
      let text = "cost of \(name): \(measured), budget \(budgets)"
      print(text)
      #expect(budgets.count == measured.count, "\(text)")
      #expect(zip(measured, budgets).allSatisfy { $0 <= $1 }, "[cost] \(text)")
    }

    /// Runs p2pnfs-bench, and returns what it writes as JSON.
    private static func bench<Report: Decodable>(_ arguments: String...) throws -> Report {
      let file = FileManager.default.temporaryDirectory.appending(
        path: "costs-\(UUID().uuidString)")
      defer { try? FileManager.default.removeItem(at: file) }
      let program = URL(filePath: try Daemon.program("p2pnfs-bench"))
      try Process.run(program, arguments: arguments + ["--json", file.path]).waitUntilExit()
      return try JSONDecoder().decode(Report.self, from: Data(contentsOf: file))
    }

    @Test("a recorded import stays within its budgets of requests and bytes")
    func recordedImport() throws {
      let folder = FileManager.default.temporaryDirectory.path + "/costs-\(UUID().uuidString)"
      try FileManager.default.createDirectory(atPath: folder, withIntermediateDirectories: true)
      defer { try? FileManager.default.removeItem(atPath: folder) }
      let runs = try ImportBenchmarkTests.runs(
        ["--replay", Self.samples + "/import-numpy.json", "--clients", "1"]
          + ["--modes", "layouts", "metadata", "--stages", "first", "again", "cold"], in: folder)
      #expect(runs.count == 5)
      for (index, run) in runs.enumerated() {
        let calls = run.operations.filter { !$0.key.hasPrefix("member ") && $0.key != "SEQUENCE" }
        let requests = [calls.values.reduce(0, +), try #require(run.peer?["requestCount"])]
        // Read-ahead follows the measured rate, so a faster stage can prefetch blocks that a slower
        // one left out. Only the sums over the stages are independent of time.
        let stages = runs[...index].filter { $0.mode == run.mode }
        let kibibytes = [stages.map(\.sentBytes), stages.map(\.drawnBytes)].map {
          Double($0.reduce(0, +)) / 1024
        }
        try Self.check("\(run.mode), \(run.stage)", requests + kibibytes)
      }
    }

    /// Returns the allocations and system calls of all daemons for one step. Timers and cold caches
    /// only add to them, so the cheapest batch counts.
    private static func measure(
      _ name: String, in cluster: Cluster, batches: Int = 20, of steps: Int = 10,
      _ step: (_ batch: Int, _ index: Int) throws -> Void
    ) throws -> (name: String, values: [Double]) {
      let log = try FileHandle(forReadingFrom: URL(filePath: cluster.directory + "/calls"))
      func allocations() throws -> Int {
        try Data(contentsOf: URL(filePath: cluster.directory + "/allocations"))
          .withUnsafeBytes { $0.loadUnaligned(as: Int.self) }
      }
      var least = [Int.max, Int.max]
      for batch in 0..<batches {
        try log.seekToEnd()
        let before = try allocations()
        for index in 0..<steps { try step(batch, index) }
        least[0] = min(least[0], try allocations() - before)
        least[1] = min(least[1], try log.readToEnd()?.count { $0 == UInt8(ascii: "\n") } ?? 0)
      }
      guard try allocations() > 0, least[1] > 0 else {
        throw LabError("the daemons are not being counted")
      }
      return (name, least.map { Double($0) / Double(steps) })
    }

    @Test("the calls of a warm peer and the MDS stay within their budgets of instructions")
    func instructions() throws {
      typealias Costs = [String: [String: Double]]
      let peer: Costs = try Self.bench("calls", "--instructions", "--servers", "floor", "peer")
      // The MDS's other calls depend on caches that expire while a busy machine makes a round.
      let mds: Costs = try Self.bench(
        "calls", "--instructions", "--servers", "mds", "--kinds", "GETATTR")
      for (server, costs) in [("peer", peer["peer"]), ("mds", mds["mds"])] {
        for (kind, value) in try #require(costs) {
          try #require(value > peer["floor"]?[kind] ?? .infinity, "\(server) is not being counted")
          try Self.check("\(server), \(kind)", [value / 1000])
        }
      }
    }

    @Test("calls and fetches stay within their budgets of allocations and system calls")
    func calls() async throws {
      let cluster = try await Cluster.create()
      let folder = cluster.directory
      let random = try FileHandle(forReadingFrom: URL(filePath: "/dev/urandom"))
      for number in 0..<5 {
        // Each file has its own directory, so that reading one does not prefetch the next.
        let parent = "\(cluster.exportPath)/\(number)"
        try FileManager.default.createDirectory(atPath: parent, withIntermediateDirectories: true)
        try random.read(upToCount: 8 << 20)?.write(to: URL(filePath: parent + "/file"))
      }
      let settled = ContinuousClock.now + Cluster.settlingTime
      try Data(count: 8).write(to: URL(filePath: folder + "/allocations"))
      try await cluster.mdsNode.run([
        "cc", "-shared", "-fPIC", "-o", folder + "/count.so", Self.samples + "/count-allocations.c",
      ])
      // With `status`, strace writes exactly one line for each call.
      cluster.mds.prefix = [
        "strace", "-DfA", "--raw=all", "--status=successful,failed", "--output=\(folder)/calls",
        "--env=LD_PRELOAD=\(folder)/count.so", "--env=ALLOCATIONS=\(folder)/allocations",
      ]
      try await cluster.mds.start { $0.serveMetadata() }
      for peer in cluster.peers {
        peer.prefix = cluster.mds.prefix
        peer.configuration.cache.bytes = 256 << 20
        peer.configuration.cache.memoryBytes = 128 << 20
      }
      try await cluster.startPeers()
      try await Task.sleep(until: settled)

      for (name, node) in [("the MDS", cluster.mdsNode), ("a peer", cluster.peerNode)] {
        let rows = try await node.inside {
          let client = try RawClient(to: node.address)
          let root = try client.lookup(node === cluster.mdsNode ? ".direct/env" : "env")
          let file = try client.lookup("small", in: root)
          func open() throws -> RawClient.File {
            (file, try client.perform(OPEN.self, client.opening("small"), on: root).stateid)
          }
          func row(_ call: String, _ step: () throws -> Void) throws -> (String, [Double]) {
            try Self.measure("\(call) at \(name)", in: cluster) { _, _ in try step() }
          }
          let rows = [
            try row("LOOKUP") { _ = try client.lookup("small", in: root) },
            try row("OPEN and CLOSE") { try client.close(open()) },
            try row("statfs") { try client.attributes(FATTR4.SPACE_FREE, of: root) },
          ]
          let stateid = try open().stateid
          return try rows + [row("READ") { try client.read(file, stateid) }]
        }
        for (name, values) in rows { try Self.check(name, values) }
      }
      for (name, node) in zip(["a MiB from the MDS", "a MiB from a peer"], cluster.nodes) {
        let row = try await node.inside {
          let client = try RawClient(to: node.address)
          let root = try client.lookup("env")
          var file: RawClient.File = (root, .anonymous)
          return try Self.measure(name, in: cluster, batches: 5, of: 8) { batch, index in
            if index == 0 {
              let parent = try client.lookup("\(batch)", in: root)
              file.handle = try client.lookup("file", in: parent)
              file.stateid = try client.perform(OPEN.self, client.opening("file"), on: parent)
                .stateid
            }
            let read = READ4args(stateid: file.stateid, offset: UInt64(index << 20), count: 1 << 20)
            let data = try client.perform(READ.self, read, on: file.handle).data
            guard data.reduce(0, { $0 + $1.readableBytes }) == 1 << 20 else {
              throw LabError("a READ was short")
            }
          }
        }
        try Self.check(row.name, row.values)
      }
    }
  }
}
