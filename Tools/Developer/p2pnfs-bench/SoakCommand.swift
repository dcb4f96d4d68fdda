import ArgumentParser
import Commands
import Foundation
import Lab
import Terminal

/// Checks that the daemons' state and cost stay flat under a long run of ordinary jobs.
struct SoakCommand: BenchmarkCommand {
  static let configuration = CommandConfiguration(
    commandName: "soak",
    abstract:
      "Check that descriptors, tables, memory and CPU per operation stay flat over time.",
    discussion: """
      Runs an MDS and two nodes. On each node a stock Linux client and a userspace client share an \
      address with the peer. The run has ten equal parts. In each, the stock clients mount, read \
      new and old files, write and unmount, while the userspace clients supply the volume. One \
      peer is restarted in every second part. All data that is read is verified.

      The last tenth must be within 10% of the second, and state must fall back when the clients \
      leave. Only the MDS's tables of files may grow, by an entry and 300 bytes for each new file. \
      The exit status is 1 if a check fails. The full run needs 1.3 GB in TMPDIR.
      """)

  @Flag(
    help: """
      Run 6,000 files and 2,000 revocations. Caches do not fill in so short a run, so only the \
      MDS's descriptors and the protocol state are judged.
      """)
  var short = false

  @Option(help: "Distinct files that the userspace clients read. (default: 300000)")
  var files: Int?

  @Option(
    help: "Opens of hot files without a delegation, each ending in a revocation. (default: 100000)")
  var revocations: Int?

  @Option(help: "The MDS's limit on file descriptors.")
  var descriptors = 1024

  @OptionGroup var output: OutputOptions

  func validate() throws {
    if let files { try check("files", files, 6000...10_000_000) }
    if let revocations { try check("revocations", revocations, 0...100_000_000) }
    try check("descriptors", descriptors, 512...1_048_576)
  }

  func measure(_ progress: ProgressLine) async throws -> [SoakCheck] {
    let plan = SoakPlan(
      files: files ?? (short ? 6000 : 300_000),
      revocations: revocations ?? (short ? 2000 : 100_000),
      descriptors: descriptors, isShort: short)
    return try await Network.temporary { try await SoakTestBed(plan, on: $0, progress).run() }
  }

  func lines(of checks: [SoakCheck]) -> [String] {
    TextTable.lines([["", "measured", "limit"]] + checks.map(\.row))
  }

  func passes(_ checks: [SoakCheck]) -> Bool { checks.allSatisfy(\.passes) }
}
