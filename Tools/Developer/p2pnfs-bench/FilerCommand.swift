import ArgumentParser
import Commands
import Foundation
import Lab
import Terminal

/// Measures the load on a filer behind the MDS.
struct FilerCommand: BenchmarkCommand {
  static let configuration = CommandConfiguration(
    commandName: "filer",
    abstract: "Count a filer's requests behind p2pnfs, beside those of one direct mount.",
    discussion: """
      Each measurement boots a new filer, MDS and nodes. Tools/bench also accepts --kernel \
      VERSION. docs/reference/benchmarks.md explains the parts.
      """)

  enum Part: String, CaseIterable, ExpressibleByArgument {
    case idle, start, group, fscache, later, writes, changes
  }

  enum Mode: String, CaseIterable, ExpressibleByArgument { case metadata, layouts }

  @Option(parsing: .upToNextOption, help: "The measurements to make.")
  var parts = Part.allCases

  @Option(parsing: .upToNextOption, help: "Whether nodes mount their peers or use layouts.")
  var modes = Mode.allCases

  @Option(help: "The NFS version with which the filer is mounted.")
  var nfs = Filer.Version.v4

  @Flag(inversion: .prefixedNo, help: "Whether the filer grants delegations.")
  var delegations = true

  @Option(help: "The number of nodes that start at once.")
  var nodes = 16

  @Option(help: "A workload of 'Tools/bench import' that only reads its tree, such as python.")
  var workload: String?

  @Option(help: "The number of small files that a job reads if there is no --workload.")
  var files = 200

  @Option(help: "The number of files that are read in the part 'idle'.")
  var idleFiles = 30_000

  @Option(help: "How long the part 'idle' waits, and then how long it counts.")
  var idleSeconds = 200

  @OptionGroup var output: OutputOptions

  struct Row: Encodable, TableEntry {
    var label: String
    var value: Double
    /// The value for one direct mount.
    var direct: Double
    var counts: Filer.Counts?
    var directCounts: Filer.Counts?

    /// The lines of progress.
    var summary: String {
      let line: String = "\(label): \(Text.number(value)); direct \(Text.number(direct))"
      guard let counts, let directCounts else { return line }
      return line + "\n    \(Self.text(counts))\n    direct: \(Self.text(directCounts))"
    }

    private static func text(_ counts: Filer.Counts) -> String {
      counts.operations.sorted { $0.value > $1.value }.map { "\($0) \($1)" }.joined(separator: ", ")
    }
  }

  private struct Series: CustomStringConvertible {
    var part: Part
    var mode: Mode

    var description: String { part == .fscache ? "\(part)" : "\(part), \(mode)" }
  }

  private typealias Share = FilerTestBed.Share

  func validate() throws {
    try check("nodes", nodes, 1...16)
    try check("files", files, 1...200_000)
    try check("idle-files", idleFiles, 1...200_000)
    try check("idle-seconds", idleSeconds, 1...3600)
  }

  func measure(_ progress: ProgressLine) async throws -> [Row] {
    let plan: [[Series]] = parts.map { (part: Part) -> [Series] in
      let wanted: [Mode] = part == .fscache ? [.layouts] : modes
      return wanted.map { Series(part: part, mode: $0) }
    }
    let driver: Driver<Row> = Driver(checkpoint: output.file, progress: progress)
    try await driver.run(plan) { series in
      let share: Share = Share(nfs, mountsPeers: series.mode == .metadata)
      for var row in try await measure(series.part, share) {
        row.label = "\(series): \(row.label)"
        try driver.record(row, summary: row.summary)
      }
    }
    return driver.entries
  }

  func lines(of rows: [Row]) -> [String] {
    rows.table([
      .median("measured", .number, \.value), .median("direct", .number, \.direct),
      .median("ratio", .ratio) { $0.value / $0.direct },
    ])
  }

  private func measure(_ part: Part, _ share: Share) async throws -> [Row] {
    switch part {
    case .idle: return try await idle(share)
    case .changes:
      let strict = Share(nfs, mountsPeers: share.mountsPeers, revalidateSeconds: 0)
      return [
        try await delay("by default", share), try await delay("with revalidate_seconds: 0", strict),
        try await delay("after a lock", share, prefix: "flock locks/lock"),
      ]
    case .writes:
      return try await withBed(share, files: "") { bed in
        let job = "dd if=/dev/urandom of=$(uname -n) bs=1M count=32 conv=fsync"
        return try await compare(
          job, bed, ["32 MiB": bed.clients],
          ["disk flushes": \.flushes, "journal commits": \.commits])
      }
    case .start, .group, .fscache, .later:
      var (script, job) = try environment()
      if part == .group { script += "; chmod -R o= env" }
      return try await withBed(share, nodeCount: part == .later ? 2 : nodes, files: script) {
        let proxy = part == .fscache ? try await mountThroughKernelServer($0) : nil
        let stages: KeyValuePairs<String, [Guest]> =
          part == .later
          ? ["first node": [$0.clients[0]], "later node": [$0.clients[1]]]
          : ["\(nodes) nodes": $0.clients]
        let rows = try await compare(job, $0, stages, ["bytes": \.bytes], usesPeers: proxy == nil)
        // Linux silently ignores `fsc` if the cache does not work.
        try await proxy?.guest.check("grep -E '^IO .* wr=[1-9]' /proc/fs/fscache/stats")
        return rows
      }
    }
  }

  /// Returns the script that makes the directory `env`, and the job that uses it.
  private func environment() throws -> (files: String, job: String) {
    guard let workload else { return FilerTestBed.smallFiles(files) }
    return ("cp -a /run/workload env", "cd env\n" + (try Workload(named: workload).jobs[0].command))
  }

  private func withBed<Value>(
    _ share: Share, nodeCount: Int = 1, files: String,
    _ body: (FilerTestBed) async throws -> Value
  ) async throws -> Value {
    try await Network.temporary { network in
      let bed = try await FilerTestBed(
        on: network, shares: [share], nodeCount: nodeCount, delegates: delegations)
      if let workload {
        try await bed.filer.guest.mount(
          hostDirectory: Workload(named: workload).root, at: "/run/workload")
      }
      try await bed.populate(files: files)
      return try await body(bed)
    }
  }

  /// Runs a job on the login node and then in stages. Returns the requests and other quantities.
  private func compare(
    _ job: String, _ bed: FilerTestBed, _ stages: KeyValuePairs<String, [Guest]>,
    _ quantities: KeyValuePairs<String, KeyPath<Filer.Counts, Int>>, usesPeers: Bool = true
  ) async throws -> [Row] {
    let (direct, expected) = try await bed.cost(of: job, on: [bed.login], in: bed.shares[0])
    try await bed.login.unmount(bed.shares[0].path)
    if usesPeers { try await bed.start() }
    var rows: [Row] = []
    for (stage, guests) in stages {
      let (counts, outputs) = try await bed.cost(of: job, on: guests, in: bed.shares[0])
      guard outputs == expected else { throw LabError("the output \(outputs) is not \(expected)") }
      rows.append(
        Row(
          label: "\(stage), requests", value: Double(counts.requests),
          direct: Double(direct.requests), counts: counts, directCounts: direct))
      rows += quantities.map { name, path in
        Row(
          label: "\(stage), \(name)", value: Double(counts[keyPath: path]),
          direct: Double(direct[keyPath: path]))
      }
    }
    return rows
  }

  /// Starts a kernel server that re-exports the filer with FS-Cache. Its attribute
  /// timeout equals the default of `revalidate_seconds`.
  private func mountThroughKernelServer(_ bed: FilerTestBed) async throws -> Filer {
    let share = bed.shares[0]
    let proxy = try await Filer("proxy", on: bed.mds.node, modules: ["cachefiles"])
    try await proxy.guest.startFSCache()
    try await bed.filer.mount(
      share.source, on: proxy.guest, at: "/mnt/data", version: nfs, options: "hard,actimeo=3,fsc")
    try await proxy.export("data")
    for client in bed.clients {
      try await proxy.mount("data", on: client, at: share.path, version: .v4)
    }
    return proxy
  }

  /// Counts requests after the files have been read, while the reader keeps its mount.
  private func idle(_ share: Share) async throws -> [Row] {
    let (files, job) = FilerTestBed.smallFiles(idleFiles)
    @Sendable func count(isDirect: Bool) async throws -> Filer.Counts {
      try await withBed(share, files: files) { bed in
        if !isDirect {
          try await bed.login.unmount(share.path)
          try await bed.start()
        }
        _ = try await bed.cost(of: job, on: isDirect ? [bed.login] : bed.clients, in: share)
        try await Task.sleep(for: .seconds(idleSeconds))
        return try await bed.filer.counts { try await Task.sleep(for: .seconds(idleSeconds)) }
      }
    }
    async let control = count(isDirect: true)
    let counts = try await count(isDirect: false)
    let direct = try await control
    let seconds = Double(idleSeconds)
    return [
      Row(
        label: "requests a second", value: Double(counts.requests) / seconds,
        direct: Double(direct.requests) / seconds, counts: counts, directCounts: direct)
    ]
  }

  /// Measures how long a node reads old data after a login node's edit: 0 if it never does.
  private func delay(_ name: String, _ share: Share, prefix: String = "") async throws -> Row {
    try await withBed(share, files: "mkdir locks; echo old | tee locks/lock a b") { bed in
      try await bed.start()
      let node = bed.clients[0]
      func seconds(_ file: String, at path: String) async throws -> Double {
        let read = "cd \(path); \(prefix) cat \(file)"
        try await bed.run(read, on: node, in: share)
        try await bed.run("echo new | \(prefix) tee \(file)", on: bed.login, in: share)
        let start = ContinuousClock.now
        var end = start
        try await eventually("the change is seen", within: .seconds(180)) {
          if try await bed.run(read, on: node, in: share) == "new\n" { return true }
          end = .now
          return false
        }
        return (end - start) / .seconds(1)
      }
      try await bed.filer.mount(share.source, on: node, at: "/mnt/direct", version: nfs)
      return Row(
        label: "seconds " + name, value: try await seconds("a", at: share.path),
        direct: try await seconds("b", at: "/mnt/direct"))
    }
  }
}
