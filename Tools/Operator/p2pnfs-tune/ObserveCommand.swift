import AdminAPI
import ArgumentParser
import Commands
import Reports
import Terminal

/// Compares a live cluster's traffic with the theoretical minimum.
struct ObserveCommand: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "observe",
    abstract: "Compare a live cluster's traffic with the theoretical minimum.",
    discussion: """
      Ideally the metadata server sends each block once, each block enters each rack once, all \
      peers upload the same amount, and no peer downloads a block twice. The output lists the \
      nodes and racks that delay others, the peers that upload much more or less than the rest, \
      the most-read files, and why certain peers were chosen as sources. \
      Unless you are root on the metadata server's host, \
      pass a token with --token-file.
      """)

  @OptionGroup var live: LiveOptions

  @Option(
    name: .customLong("for"),
    help: ArgumentHelp("How long to observe, such as 30s or 5m.", valueName: "TIME"))
  var duration = Duration.seconds(10)

  @Flag(help: "Print the results as JSON.")
  var json = false

  func validate() throws {
    guard (.seconds(1)...(.seconds(3600))).contains(duration) else {
      throw ValidationError("--for takes a time from 1s to 1h.")
    }
  }

  func run() async throws {
    let reads = try await LiveReads.follow(live, for: duration)
    let cluster = try await live.node.get("/v1/cluster") {
      try ClusterDocument(json: $0)
    }
    let decisions = try await live.node.get("/v1/decisions") {
      try DecisionDocument.list(json: $0)
    }
    var observation = Observation(
      from: reads.before, to: reads.after, reads: reads.documents, files: cluster.files,
      decisions: decisions.filter { $0.time >= reads.before.time })
    observation.culprits = cluster.culprits
    print(json ? String(decoding: try observation.json(), as: UTF8.self) : observation.text)
    if reads.isCutShort { throw Exit.failed }
  }
}
