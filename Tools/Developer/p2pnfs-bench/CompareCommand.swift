import ArgumentParser
import Benchmarks
import Commands
import Foundation
import Lab
import Terminal

/// Benchmarks the MDS and the peer against other NFS servers on this machine.
struct CompareCommand: BenchmarkCommand {
  static let configuration = CommandConfiguration(
    commandName: "compare",
    abstract: "Compare p2pnfs with another build and nfs-ganesha under the same loads.",
    discussion: """
      Starts a metadata server, a peer and nfs-ganesha, which run on one network node and serve \
      the same files. Each result is the median of several rounds in which the servers take turns.

      The keys \(DataPath.allCases.map(\.key).joined(separator: ", ")) move data once through new \
      daemons. They also report the serial time: the CPU time per GiB of the busiest thread, queue \
      or lock, which limits the rate on a machine with idle cores.
      """)

  @Option(help: "Run only benchmarks whose key has this prefix. May be repeated.")
  var only: [String] = []

  @Option(help: "The number of rounds per server and load.")
  var rounds = 5

  @Option(help: "The duration of each round, in seconds.")
  var seconds = 0.5

  @Option(help: "Size of the file that is read, in MiB.")
  var megabytes = 64

  @Option(help: "Size of the data for each path, in MiB: a multiple of 32.")
  var pathMegabytes = 1024

  @Flag(help: "For paths, mount the peers instead of using layouts.")
  var mount = false

  @Option(help: "For paths, the number of CPUs that the daemons see, with 4 GiB of RAM for each.")
  var cores = 64

  @Option(help: "For paths, the number of connections of a client, as with nconnect.")
  var connections = 8

  @Option(help: "The same for the other build. (default: --connections)")
  var otherConnections: Int?

  @Option(help: "The p2pnfsd of another build, which is measured in turn with this one.")
  var otherDaemon: String?

  @Flag(help: "Measure READ and GETATTR with krb5, krb5i and krb5p instead.")
  var kerberos = false

  @Option(help: "The size of the peer's memory cache. (default: 256MiB; for paths, its own)")
  var memory: ByteCount?

  @OptionGroup var output: OutputOptions

  @Option(help: "Write an HTML page with charts to this file.")
  var html: String?

  func validate() throws {
    try check("rounds", rounds, 1...1000)
    guard seconds > 0, seconds <= 3600 else {
      throw ValidationError(
        "--seconds: invalid value \(seconds), expected more than 0, at most 3600")
    }
    try check("megabytes", megabytes, 2...65536)
    try check("path-megabytes", pathMegabytes, 32...65536)
    guard pathMegabytes.isMultiple(of: 32) else {
      throw ValidationError(
        "--path-megabytes: invalid value \(pathMegabytes), expected a multiple of 32")
    }
    try check("cores", cores, 1...256)
    try check("connections", connections, 1...16)
    try check("other-connections", otherConnections ?? 1, 1...16)
  }

  func measure(_ progress: ProgressLine) async throws -> ComparisonReport {
    try OutputFile.check(html)
    let report: ComparisonReport = try await compare(progress)
    if let html { try Data(ComparisonPage(report).html.utf8).write(to: URL(filePath: html)) }
    return report
  }

  func lines(of report: ComparisonReport) -> [String] { [report.text] }

  private func isWanted(_ key: String) -> Bool {
    only.isEmpty || only.contains { key.hasPrefix($0) }
  }

  private func compare(_ progress: ProgressLine) async throws -> ComparisonReport {
    var report = ComparisonReport(coreCount: ProcessInfo.processInfo.activeProcessorCount)
    if only.isEmpty || !only.allSatisfy({ $0.hasPrefix("paths") }) {
      report.metrics = try await Network.temporary { try await measureLoads(on: $0, progress) }
    }
    let paths = DataPath.allCases.filter { isWanted($0.key) }
    guard !paths.isEmpty, !kerberos else { return report }
    try await Network.temporary { network in
      try await ComparePaths(paths, options: self, on: network).measure(into: &report, progress)
    }
    return report
  }

  private func measureLoads(
    on network: Network, _ progress: ProgressLine
  ) async throws -> [ComparedMetric] {
    let testBed = try await CompareTestBed(
      on: network, megabytes: megabytes, memoryBytes: memory?.bytes ?? 256 << 20,
      other: otherDaemon,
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
