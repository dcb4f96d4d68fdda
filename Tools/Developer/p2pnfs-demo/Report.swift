import Foundation
import Lab
import Terminal

/// The result of one pass, in which every client reads every file or starts Python.
struct Pass: Sendable {
  /// The raw value is the name in JSON.
  enum Kind: String {
    case plain = "no peers"
    case cold, warm

    var title: String { self == .plain ? rawValue : rawValue + " peers" }
  }

  var kind: Kind
  var seconds: Double
  /// How busy this machine's cores were.
  var busyPercent: Int
  var counts: Counts
  /// One message for each wrong result.
  var failures: [String]
}

/// The results of the demo.
struct Report: Sendable {
  /// The maximum number of failures that are shown for each pass.
  private static let failureLimit = 5
  /// From this load on, a pass waits mostly for the cores. Programs that call each other leave
  /// them partly idle even then.
  private static let saturatedPercent = 80

  var workload: Workload
  var python: Result<Python, LabError>
  var clientCount: Int
  var network: Network.Kind
  var linkMegabits: Int
  /// How the daemons were built (`debug` or `release`), if that is known.
  var build: String?
  /// The passes that read the files, starting with the one without peers.
  var passes: [Pass] = []
  /// The passes that start Python, in the same order.
  var pythonPasses: [Pass] = []

  /// Whether every client got the correct results in every pass.
  var allMatch: Bool { (passes + pythonPasses).allSatisfy(\.failures.isEmpty) }

  private var readsPerPass: Int { workload.files.count * clientCount }

  /// Formats the results for a terminal.
  func table() -> String {
    let clients = network == .loopback ? "client" : "Linux client"
    var lines = [
      "",
      "\(clientCount) \(clients)\(clientCount == 1 ? "" : "s each") read \(workload.files.count) "
        + "file\(workload.files.count == 1 ? "" : "s") "
        + "(\(Quantity.bytes(workload.byteCount))) of \(workload.root).",
      "The server's link is limited to \(linkMegabits) Mbit/s."
        + (build == "debug" ? " The daemons are unoptimized (see --release)." : ""),
    ]
    if workload.privateFileCount > 0 {
      lines.append(
        "Files left out because peers serve only world-readable ones: \(workload.privateFileCount)")
    }
    let heading = ["", "time", "server sent", "from MDS", "from peers", "own disk", "own RAM"]
    let rows = passes.map { pass -> [String] in
      let counts = pass.counts
      let sizes = [
        counts.mdsEgress, counts.mdsReads + counts.mdsFetched, counts.peers, counts.disk,
        counts.memory,
      ]
      return [pass.kind.title, Text.fixed(pass.seconds, digits: 1) + " s"]
        + sizes.map { $0 == 0 ? "-" : Quantity.bytes($0) }
    }
    lines += [""] + TextTable.lines([heading] + rows) + [""]
    lines.append(
      "The last four columns show where the nodes got the data. Blocks travel to peers compressed.")
    for pass in passes.dropFirst() {
      let time = 100 * pass.seconds / passes[0].seconds
      let bytes = 100 * Double(pass.counts.mdsEgress) / Double(max(1, passes[0].counts.mdsEgress))
      lines.append(
        "With \(pass.kind.title), reading took \(Text.fixed(time, digits: 0))% of the time "
          + "without peers, and the server sent \(Text.fixed(bytes, digits: 1))% of the bytes.")
    }
    return (lines + verdict + [""] + pythonLines + processorLines).joined(separator: "\n")
  }

  /// Names the passes in which the cores were saturated and the server's link was not.
  private var processorLines: [String] {
    let all = passes.map { ("reading", $0) } + pythonPasses.map { ("Python", $0) }
    let limited = all.compactMap { work, pass -> String? in
      let linkSeconds = Double(pass.counts.mdsEgress) * 8 / (Double(linkMegabits) * 1e6)
      let linkPercent = Int(100 * linkSeconds / pass.seconds)
      guard pass.busyPercent >= Self.saturatedPercent, linkPercent < Self.saturatedPercent else {
        return nil
      }
      return "  \(work), \(pass.kind.title): the CPU was \(pass.busyPercent)% busy, "
        + "and the server's link \(linkPercent)%"
    }
    guard !limited.isEmpty else { return [] }
    var lines = ["", "This machine's CPU was the limit in these passes:"] + limited
    lines.append("Here the server and all nodes share one CPU. In a cluster, each has its own.")
    if build == "debug" { lines.append("With --release, the daemons need much less CPU time.") }
    return lines
  }

  private var verdict: [String] {
    let all = readsPerPass * passes.count
    let method = network == .loopback ? "compared byte for byte" : "by MD5 checksum"
    let failed = passes.reduce(0) { $0 + $1.failures.count }
    if failed == 0 { return ["All \(all) files that were read match the originals (\(method))."] }
    return ["FAILED: \(failed) of \(all) files were not read correctly."]
      + failures(in: passes)
  }

  private func failures(in passes: [Pass]) -> [String] {
    passes.flatMap { pass in
      pass.failures.prefix(Self.failureLimit).map { "  \(pass.kind.title): \($0)" }
    }
  }

  private var pythonLines: [String] {
    let moduleCount: Int
    switch python {
    case .success(let python): moduleCount = python.moduleCount
    case .failure(let error): return ["Starting Python was skipped, because \(error.message)."]
    }
    let introduction = [
      "After mounting a second export, each client started Python with \(moduleCount) modules.",
      "That export has serve.metadata, so peers also answer lookups and opens.", "",
    ]
    let heading = ["", "time", "server sent", "requests at the server"]
    let rows = pythonPasses.map { pass in
      [
        pass.kind.title, Text.fixed(pass.seconds, digits: 1) + " s",
        Quantity.bytes(pass.counts.mdsEgress), "\(pass.counts.mdsRequests)",
      ]
    }
    let wrong = failures(in: pythonPasses)
    let verdict =
      wrong.isEmpty
      ? "All \(pythonPasses.count * clientCount) runs printed the same result as on the server."
      : "FAILED: Python did not always print the same result as on the server."
    return introduction + TextTable.lines([heading] + rows) + ["", verdict] + wrong
  }

  /// Returns the JSON fields that both kinds of work have.
  private func fields(of pass: Pass, resultCount: Int) -> [String: Any] {
    let counts = pass.counts
    return [
      "name": pass.kind.rawValue, "seconds": pass.seconds, "cpu_busy_percent": pass.busyPercent,
      "matched": resultCount - pass.failures.count,
      "peer_ram_bytes": counts.memory, "peer_disk_bytes": counts.disk,
      "peer_peer_bytes": counts.peers, "peer_mds_bytes": counts.mdsFetched,
      "mds_read_bytes": counts.mdsReads, "mds_block_bytes": counts.mdsBlocks,
      "mds_egress_bytes": counts.mdsEgress, "mds_requests": counts.mdsRequests,
      "failures": Array(pass.failures.prefix(Self.failureLimit)),
    ]
  }

  /// Formats the results as JSON, with sizes in bytes.
  func json() throws -> String {
    let waves = passes.map { pass in
      var wave = fields(of: pass, resultCount: readsPerPass)
      wave["files"] = readsPerPass
      wave["bytes"] = workload.byteCount * clientCount
      return wave
    }
    var document: [String: Any] = [
      "export": workload.root, "clients": clientCount, "files": workload.files.count,
      "bytes": workload.byteCount, "private_files": workload.privateFileCount,
      "network": "\(network)", "link_megabits": linkMegabits, "all_match": allMatch, "waves": waves,
    ]
    switch python {
    case .success(let python):
      let starts = pythonPasses.map { fields(of: $0, resultCount: clientCount) }
      document["python"] = ["modules": python.moduleCount, "waves": starts] as [String: Any]
    case .failure(let error): document["python"] = ["skipped": error.message]
    }
    if let build { document["build"] = build }
    let data = try JSONSerialization.data(
      withJSONObject: document, options: [.prettyPrinted, .sortedKeys, .withoutEscapingSlashes])
    return String(decoding: data, as: UTF8.self)
  }
}
