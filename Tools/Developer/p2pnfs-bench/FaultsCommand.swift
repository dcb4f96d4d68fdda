import ArgumentParser
import Benchmarks
import Commands
import Foundation
import Lab
import Terminal

/// Measures how failures of other machines affect the surviving clients.
struct FaultsCommand: BenchmarkCommand {
  static let configuration = CommandConfiguration(
    commandName: "faults",
    abstract: "Measure how long readers and writers stall when peers, clients or the MDS fail.",
    discussion: """
      Boots sixteen stock Linux clients behind eight peers, then kills, pauses and disconnects \
      machines while the clients read. The lease time is ten seconds. With a longer lease, \
      recovery that waits for lease expiry takes longer.

      The failover part runs three etcd members, two metadata servers with keepalived, three peers \
      and three clients, with a lease of 20 seconds. It injects faults at random moments while the \
      clients read, write, lock and run git and tar, and reports their longest waits. The faults \
      include replaced nodes and rolling upgrades. It stops with exit status 1 \
      if a write is lost, a lock is held twice, a read is stale, an application gets an error or \
      two servers lead at once. Ctrl-C ends it after the current round, with the results so far.
      """)

  enum Part: String, CaseIterable, ExpressibleByArgument { case clients, cache, failover }

  @Option(help: "Run only one part: client stalls, the restart with a full cache, or failover.")
  var only: Part?

  @Option(help: "The number of blocks in the cache of the restarted peer.")
  var blocks = 1_000_000

  @Option(help: "The number of failover rounds, each with one fault.")
  var rounds = 100

  @Option(
    name: .customLong("fault"), parsing: .upToNextOption,
    help: "The faults of the failover rounds. By default, all are used.")
  var faults: [FailoverFault] = []

  @Option(
    help: "Another build's p2pnfsd, for the faults that upgrade. By default, this one is used.")
  var otherDaemon: String?

  @Option(help: "The seed for the order and moments of those faults. By default, it is random.")
  var seed: UInt64?

  @OptionGroup var output: OutputOptions

  func validate() throws {
    try check("blocks", blocks, 1024...10_000_000)
    try check("rounds", rounds, 1...1000)
  }

  func measure(_ progress: ProgressLine) async throws -> [Metric] {
    let faults = self.faults.isEmpty ? FailoverFault.allCases : self.faults
    let seed = self.seed ?? UInt64.random(in: 0..<1_000_000)
    var metrics: [Metric] = []
    if only == nil || only == .clients {
      metrics += try await Network.temporary { network in
        try await FaultsTestBed(on: network, progress).measure()
      }
    }
    if only == nil || only == .cache {
      metrics += try await Network.temporary { network in
        [try await FullCache.restart(on: network, blockCount: blocks, progress)]
      }
    }
    if only == nil || only == .failover {
      let result = try await FailoverRounds.run(
        rounds, of: faults, seed: seed, otherDaemon: otherDaemon, progress)
      for failure in result.failures.prefix(20) { progress.note(failure) }
      metrics += result.metrics
    }
    return metrics
  }

  func passes(_ metrics: [Metric]) -> Bool {
    !metrics.contains { $0.key == FailoverRounds.violationsKey && $0.value != 0 }
  }
}
