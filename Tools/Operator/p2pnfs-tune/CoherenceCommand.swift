import ArgumentParser
import Foundation
import Simulation
import Terminal

/// Runs simulated histories with injected faults and checks that no client reads wrong data.
struct CoherenceCommand: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "coherence",
    abstract: "Search simulated fault histories for stale or incorrect reads.",
    discussion: """
      In each history, three clients read and write two files through a metadata server and two \
      peers. Meanwhile processes are killed or paused, links fail in one or both directions, \
      clocks jump, disks fail, the server fails over, and files are modified directly on the \
      server. The simulation runs the daemons' real state machines. Each failing seed is printed \
      and reproduces its history.

      With --directories, two clients rename, link, remove, create and rewrite files while two \
      peers reply from directory objects, under similar faults.
      """)

  @Option(help: "The number of histories to run.")
  var histories = 100_000

  @Option(help: "The seed of the first history. Later histories use consecutive seeds.")
  var seed: UInt64 = 0

  @Flag(help: "Run only the first history and print all its events.")
  var tell = false

  @Flag(help: "Simulate metadata on peers instead of reads through layouts.")
  var directories = false

  func validate() throws {
    guard (1...1_000_000_000).contains(histories) else {
      throw ValidationError("--histories: invalid value \(histories), expected 1 to 1000000000")
    }
  }

  func run() async throws {
    if tell {
      let failure =
        directories
        ? DirectoryHistory.run(seed: seed) { print($0) }.failure
        : CoherenceHistory.run(seed: seed) { print($0) }.failure
      print(failure ?? "no violation found")
      if failure != nil { throw ExitCode.failure }
      return
    }
    let failures = directories ? await searchDirectories() : await searchReads()
    for (seed, failure) in failures.sorted(by: { $0.seed < $1.seed }) {
      print("seed \(seed): \(failure)")
    }
    if !failures.isEmpty { throw ExitCode.failure }
  }

  private typealias Failures = [(seed: UInt64, failure: String)]

  private func searchReads() async -> Failures {
    var sum = CoherenceHistory.Outcome()
    let failures = await search {
      CoherenceHistory.run(seed: $0)
    } record: { outcome in
      sum.readCount += outcome.readCount
      sum.servedCount += outcome.servedCount
      sum.retainedCount += outcome.retainedCount
      sum.failoverCount += outcome.failoverCount
      sum.signedGrants.merge(outcome.signedGrants, uniquingKeysWith: +)
      sum.worstLocalSeconds = max(sum.worstLocalSeconds, outcome.worstLocalSeconds)
      return outcome.failure
    }
    print(
      """
      reads      \(sum.readCount), of which peers served \(sum.servedCount)
      failovers  \(sum.failoverCount), with \(sum.retainedCount) reads under retained grants
      signed     \(Self.list(sum.signedGrants))
      local      changes made directly on the server went undetected for at most \
      \(String(format: "%.1f", sum.worstLocalSeconds)) s
      """)
    return failures
  }

  private func searchDirectories() async -> Failures {
    var counts: [DirectoryHistory.Event: Int] = [:]
    let failures = await search {
      DirectoryHistory.run(seed: $0)
    } record: { outcome in
      counts.merge(outcome.counts, uniquingKeysWith: +)
      return outcome.failure
    }
    print("events     \(Self.list(counts))")
    return failures
  }

  private static func list<Kind: CaseIterable>(_ counts: [Kind: Int]) -> String {
    Kind.allCases.map { "\($0) \(counts[$0, default: 0])" }.joined(separator: ", ")
  }

  /// Runs histories on all CPUs until one fails.
  /// - Parameter record: called with each outcome, and returns its failure.
  private func search<Outcome: Sendable>(
    _ history: @escaping @Sendable (UInt64) -> Outcome, record: (Outcome) -> String?
  ) async -> Failures {
    let taskCount = max(1, ProcessInfo.processInfo.activeProcessorCount)
    let (histories, first) = (histories, seed)
    let progress = ProgressLine()
    var failures: Failures = []
    var done = 0
    let clock = ContinuousClock()
    let began = clock.now
    // Run in batches, so that progress can be reported.
    let batch = 200 * taskCount
    for start in stride(from: 0, to: histories, by: batch) where failures.isEmpty {
      let end = min(histories, start + batch)
      let outcomes = await withTaskGroup(of: [(UInt64, Outcome)].self) { tasks in
        for task in 0..<taskCount {
          tasks.addTask {
            stride(from: start + task, to: end, by: taskCount).map { number in
              let seed = first &+ UInt64(number)
              return (seed, history(seed))
            }
          }
        }
        return await tasks.reduce(into: []) { $0 += $1 }
      }
      for (seed, outcome) in outcomes {
        if let failure = record(outcome) { failures.append((seed, failure)) }
      }
      done = end
      progress.show("\(done) of \(histories) histories")
    }
    progress.clear()
    let seconds = (clock.now - began) / .seconds(1)
    print("histories  \(done) from seed \(first), in \(String(format: "%.1f", seconds)) s")
    return failures
  }
}
