import Foundation
import Lab
import Terminal

/// The result of one pass, in which every client reads every file.
struct Pass: Sendable {
  /// The raw value is the name in JSON.
  enum Kind: String {
    case plain = "no peers"
    case cold, warm

    var title: String { self == .plain ? "plain NFS" : rawValue + " peers" }
  }

  var kind: Kind
  var seconds: Double
  var counts: Counts
  /// One message for each file that a client did not read correctly.
  var failures: [String]
}

/// The results of the demo.
struct Report: Sendable {
  /// The maximum number of failures that are shown for each pass.
  private static let failureLimit = 5

  var workload: Workload
  var clientCount: Int
  var network: Network.Kind
  var linkMegabits: Int
  /// How the daemons were built (`debug` or `release`), if that is known.
  var build: String?
  /// The passes, starting with plain NFS.
  var passes: [Pass]

  /// Whether every client read every file correctly in every pass.
  var allMatch: Bool { passes.allSatisfy(\.failures.isEmpty) }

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
        "With \(pass.kind.title), reading took \(Text.fixed(time, digits: 0))% of the time of "
          + "plain NFS, and the server sent \(Text.fixed(bytes, digits: 1))% of the bytes.")
    }
    return (lines + verdict).joined(separator: "\n")
  }

  private var verdict: [String] {
    let all = readsPerPass * passes.count
    let method = network == .loopback ? "compared byte for byte" : "by MD5 checksum"
    if allMatch { return ["All \(all) files that were read match the originals (\(method))."] }
    let failed = passes.reduce(0) { $0 + $1.failures.count }
    return ["FAILED: \(failed) of \(all) files were not read correctly."]
      + passes.flatMap { pass in
        pass.failures.prefix(Self.failureLimit).map { "  \(pass.kind.title): \($0)" }
      }
  }

  /// Formats the results as JSON, with sizes in bytes.
  func json() throws -> String {
    let waves = passes.map { pass -> [String: Any] in
      let counts = pass.counts
      return [
        "name": pass.kind.rawValue, "seconds": pass.seconds, "files": readsPerPass,
        "matched": readsPerPass - pass.failures.count, "bytes": workload.byteCount * clientCount,
        "peer_ram_bytes": counts.memory, "peer_disk_bytes": counts.disk,
        "peer_peer_bytes": counts.peers, "peer_mds_bytes": counts.mdsFetched,
        "mds_read_bytes": counts.mdsReads, "mds_block_bytes": counts.mdsBlocks,
        "mds_egress_bytes": counts.mdsEgress,
        "failures": Array(pass.failures.prefix(Self.failureLimit)),
      ]
    }
    var document: [String: Any] = [
      "export": workload.root, "clients": clientCount, "files": workload.files.count,
      "bytes": workload.byteCount, "private_files": workload.privateFileCount,
      "network": "\(network)", "link_megabits": linkMegabits, "all_match": allMatch, "waves": waves,
    ]
    if let build { document["build"] = build }
    let data = try JSONSerialization.data(
      withJSONObject: document, options: [.prettyPrinted, .sortedKeys, .withoutEscapingSlashes])
    return String(decoding: data, as: UTF8.self)
  }
}
