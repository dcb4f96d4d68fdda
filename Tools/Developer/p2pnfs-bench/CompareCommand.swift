import ArgumentParser
import Benchmarks
import Commands
import Foundation
import Lab
import Terminal

/// Benchmarks the MDS and the peer against other NFS servers on this machine.
struct CompareCommand: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "compare",
    abstract: "Compare p2pnfs with another build and nfs-ganesha under the same loads.",
    discussion: """
      Starts a metadata server, a peer and nfs-ganesha, which run on one network node and serve \
      the same files. Each result is the median of several rounds in which the servers take turns.

      The key "paths" selects a file that is read once straight from the MDS, through cold peers \
      and from a peer's disk.
      """)

  @Option(help: "Run only benchmarks whose key has this prefix. May be repeated.")
  var only: [String] = []

  @Option(help: "The number of rounds per server and load.")
  var rounds = 5

  @Option(help: "The duration of each round, in seconds.")
  var seconds = 0.5

  @Option(help: "Size of the file that is read, in MiB.")
  var megabytes = 64

  @Option(help: "Size of the file for paths, in MiB.")
  var pathMegabytes = 1024

  @Flag(help: "For paths, mount the peers instead of using layouts.")
  var mount = false

  @Option(help: "For paths, the number of threads of this build's peers. (default: one per CPU)")
  var threads: Int?

  @Option(help: "The p2pnfsd of another build, which is measured in turn with this one.")
  var otherDaemon: String?

  @Flag(help: "Measure READ and GETATTR with krb5, krb5i and krb5p instead.")
  var kerberos = false

  @Option(help: "The size of the peer's memory cache of decompressed blocks.")
  var memory = ByteCount(256 << 20)

  @Option(help: "Write the results as JSON to this file.")
  var json: String?

  @Option(help: "Write an HTML page with charts to this file.")
  var html: String?

  func validate() throws {
    try check("rounds", rounds, 1...1000)
    guard seconds > 0, seconds <= 3600 else {
      throw ValidationError(
        "--seconds: invalid value \(seconds), expected more than 0, at most 3600")
    }
    try check("megabytes", megabytes, 2...65536)
    try check("path-megabytes", pathMegabytes, 2...65536)
  }

  func run() async throws {
    try OutputFile.check(json, html)
    let report = try await interruptible { try await measure(ProgressLine()) }
    print(report.text)
    try writeJSON(report, to: json)
    if let html { try Data(ComparisonPage(report).html.utf8).write(to: URL(filePath: html)) }
  }

  private func isWanted(_ key: String) -> Bool {
    only.isEmpty || only.contains { key.hasPrefix($0) }
  }

  private func measure(_ progress: ProgressLine) async throws -> ComparisonReport {
    var report = ComparisonReport(coreCount: ProcessInfo.processInfo.activeProcessorCount)
    if only != ["paths"] {
      report.metrics = try await Network.temporary { try await measureLoads(on: $0, progress) }
    }
    guard isWanted("paths"), !kerberos else { return report }
    try await Network.temporary { network in
      var paths = try ComparePaths(
        root: network.directory, megabytes: pathMegabytes, rounds: rounds, progress)
      paths.isMount = mount
      paths.threads = threads
      try await paths.measure(other: otherDaemon, memoryBytes: memory.bytes, into: &report)
    }
    return report
  }

  private func measureLoads(
    on network: Network, _ progress: ProgressLine
  ) async throws -> [ComparedMetric] {
    let testBed = try await CompareTestBed(
      on: network, megabytes: megabytes, memoryBytes: memory.bytes, other: otherDaemon,
      realm: kerberos ? KerberosRealm(on: network) : nil, progress)
    let verifier = UInt64.random(in: 1...(.max))
    var metrics: [ComparedMetric] = []
    for item in testBed.cases(seconds: seconds) where isWanted(item.key) {
      try Task.checkCancellation()
      progress.note(item.title)
      metrics.append(
        try await testBed.node.inside { [rounds] in
          try item.measure(rounds: rounds, verifier: verifier)
        })
    }
    return metrics
  }
}
