import ArgumentParser
import Benchmarks
import Lab
import Support
import Synchronization
import Terminal

extension FailoverFault: ExpressibleByArgument {}

/// Injects faults into a `FailoverSite` at random moments, and collects the clients' waits.
struct FailoverRounds: Sendable {
  private final class Stop: Sendable {
    let isRequested = Atomic<Bool>(false)
  }

  /// The key of the number of failures.
  static let violationsKey = "failover.violations"

  private var rounds: [FailoverRound] = []
  private var operationCount = 0
  /// The violations in the history, and the error if the site did not recover.
  private(set) var failures: [String] = []

  /// Runs until the last round or the first failure. Each fault is used equally often. After
  /// cancellation, it finishes the current round and checks the history.
  static func run(_ count: Int, of faults: [FailoverFault], seed: UInt64, _ progress: ProgressLine)
    async throws -> FailoverRounds
  {
    let stop = Stop()
    let work = Task {
      try await Network.temporary { network in
        try await run(count, of: faults, seed: seed, on: network, progress, stop)
      }
    }
    return try await withTaskCancellationHandler {
      try await work.value
    } onCancel: {
      stop.isRequested.store(true, ordering: .relaxed)
      progress.note("Finishing this round; interrupt again to exit without results")
    }
  }

  private static func run(
    _ count: Int, of faults: [FailoverFault], seed: UInt64, on network: Network,
    _ progress: ProgressLine, _ stop: Stop
  ) async throws -> FailoverRounds {
    progress.note("Starting etcd, two metadata servers, two peers and three clients")
    let site = try await FailoverSite(on: network)
    progress.note("Seed \(seed); logs in \(network.directory) (set LAB_KEEP=1 to keep them)")
    var result = FailoverRounds()
    var random = SplitMix64(seed: seed)
    var pending: [FailoverFault] = []
    do {
      for number in 1...count {
        if stop.isRequested.load(ordering: .relaxed) || !site.history.violations().isEmpty { break }
        if pending.isEmpty { pending = faults.shuffled(using: &random) }
        let fault = pending.removeLast()
        try await Task.sleep(for: .milliseconds(Int.random(in: 0..<4000, using: &random)))
        // Random renewals keep the faults from always hitting the same point of the idle client's
        // lease period.
        if Bool.random(using: &random) { try await site.renewIdleLease() }
        let round = try await site.inject(fault, variant: .random(in: 0..<1, using: &random))
        result.rounds.append(round)
        let waits = Self.waits(in: [round]).map { "\($0.title) \($0.text)" }
        progress.note(
          "\(number)/\(count) \(fault.rawValue) at \(Text.fixed(round.time, digits: 1)) s: "
            + waits.joined(separator: ", "))
      }
      result.failures = try await site.finish()
    } catch {
      result.failures = ["after \(result.rounds.count) rounds: \(error)"]
    }
    result.operationCount = site.history.operations.count { $0.kind != .lead }
    return result
  }

  /// The longest waits for each fault, followed by the totals.
  var figures: [Figure] {
    var figures: [Figure] = []
    for fault in FailoverFault.allCases {
      let matching = rounds.filter { $0.fault == fault }
      for var figure in Self.waits(in: matching) {
        figure.key = "failover.\(fault.rawValue).\(figure.key)"
        figure.title = "\(fault.rawValue), longest of \(matching.count): \(figure.title)"
        figures.append(figure)
      }
    }
    return figures + [
      Figure("failover.rounds", "Failover rounds", Double(rounds.count), .number),
      Figure("failover.operations", "Operations checked", Double(operationCount), .number),
      Figure(Self.violationsKey, "Violations", Double(failures.count), .number),
    ]
  }

  private static func waits(in rounds: [FailoverRound]) -> [Figure] {
    let figures: [Figure] = [
      Figure("takeover", "takeover", rounds.compactMap(\.takeover).max(), .seconds),
      Figure("read", "cached read", rounds.map(\.cachedRead).max(), .seconds),
      Figure("start", "program start", rounds.map(\.programStart).max(), .seconds),
      Figure("open", "open", rounds.map(\.open).max(), .seconds),
      Figure("write", "write", rounds.map(\.write).max(), .seconds),
    ]
    return figures.filter { $0.value != nil }
  }
}
