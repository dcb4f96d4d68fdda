import ArgumentParser
import Benchmarks
import Lab
import Support
import Synchronization
import Terminal

extension FailoverFault: ExpressibleByArgument {}

/// Injects faults into a `FailoverTestBed` at random moments, and collects the clients' waits.
struct FailoverRounds: Sendable {
  private final class Stop: Sendable {
    let isRequested = Atomic<Bool>(false)
  }

  /// The key of the number of failures.
  static let violationsKey = "failover.violations"

  private var rounds: [FailoverRound] = []
  private var operationCount = 0
  /// After each round, the resources of the leader and of two peers.
  private var samples: [[SoakSample]] = []
  /// The violations in the history, and the error if the test bed did not recover.
  private(set) var failures: [String] = []

  /// Runs until the last round or the first failure. Each fault is used equally often. After
  /// cancellation, it finishes the current round and checks the history.
  static func run(
    _ count: Int, of faults: [FailoverFault], seed: UInt64, otherDaemon: String?,
    _ progress: ProgressLine
  )
    async throws -> FailoverRounds
  {
    let stop = Stop()
    let work = Task {
      try await Network.temporary { network in
        try await run(
          count, of: faults, seed: seed, otherDaemon: otherDaemon, on: network, progress, stop)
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
    _ count: Int, of faults: [FailoverFault], seed: UInt64, otherDaemon: String?,
    on network: Network,
    _ progress: ProgressLine, _ stop: Stop
  ) async throws -> FailoverRounds {
    progress.note("Starting etcd, two metadata servers, three peers and three clients")
    let testBed = try await FailoverTestBed(on: network)
    testBed.otherDaemon = otherDaemon
    progress.note("Seed \(seed); logs in \(network.directory) (set LAB_KEEP=1 to keep them)")
    var result = FailoverRounds()
    var random = SplitMix64(seed: seed)
    var pending: [FailoverFault] = []
    do {
      for number in 1...count {
        if stop.isRequested.load(ordering: .relaxed) || !testBed.history.violations().isEmpty {
          break
        }
        if pending.isEmpty { pending = faults.shuffled(using: &random) }
        let fault = pending.removeLast()
        try await Task.sleep(for: .milliseconds(Int.random(in: 0..<4000, using: &random)))
        // Random renewals keep the faults from always hitting the same point of the idle client's
        // lease period.
        if Bool.random(using: &random) { try await testBed.renewIdleLease() }
        let round = try await testBed.inject(fault, variant: .random(in: 0..<1, using: &random))
        result.rounds.append(round)
        var samples: [SoakSample] = []
        for daemon in try await testBed.daemons() {
          samples.append(try await SoakSample(of: daemon))
        }
        result.samples.append(samples)
        let waits = Self.waits(in: [round]).map { "\($0.title) \($0.text)" }
        progress.note(
          "\(number)/\(count) \(fault.rawValue) at \(Text.fixed(round.time, digits: 1)) s: "
            + waits.joined(separator: ", "))
      }
      result.failures = try await testBed.finish()
    } catch {
      result.failures = ["after \(result.rounds.count) rounds: \(error)"]
      result.failures += testBed.history.violations()
    }
    result.operationCount = testBed.history.operations.count { $0.kind != .lead }
    return result
  }

  /// The longest waits for each fault, followed by the totals.
  var metrics: [Metric] {
    var metrics: [Metric] = []
    for fault in FailoverFault.allCases {
      let matching = rounds.filter { $0.fault == fault }
      for var metric in Self.waits(in: matching) {
        metric.key = "failover.\(fault.rawValue).\(metric.key)"
        metric.title = "\(fault.rawValue), longest of \(matching.count): \(metric.title)"
        metrics.append(metric)
      }
    }
    let quarter = samples.count / 4
    for (index, name) in ["leader", "peer 1", "peer 2"].enumerated() where quarter > 0 {
      for (resource, value) in [
        ("memory", \SoakSample.residentBytes), ("descriptors", \.descriptors),
      ] {
        let peaks = [samples[quarter..<2 * quarter], samples.suffix(quarter)].map { part in
          Double(part.map { $0[index][keyPath: value] }.max() ?? 0)
        }
        metrics.append(
          Metric(
            "failover.growth.\(index).\(resource)",
            "\(name): \(resource), last over second quarter",
            peaks[1] / peaks[0], .ratio))
      }
    }
    return metrics + [
      Metric("failover.rounds", "Failover rounds", Double(rounds.count), .number),
      Metric("failover.operations", "Operations checked", Double(operationCount), .number),
      Metric(Self.violationsKey, "Violations", Double(failures.count), .number),
    ]
  }

  private static func waits(in rounds: [FailoverRound]) -> [Metric] {
    let metrics: [Metric] = [
      Metric("takeover", "takeover", rounds.compactMap(\.takeover).max(), .seconds),
      Metric("read", "cached read", rounds.map(\.cachedRead).max(), .seconds),
      Metric("start", "program start", rounds.map(\.programStart).max(), .seconds),
      Metric("open", "open", rounds.map(\.open).max(), .seconds),
      Metric("write", "write", rounds.map(\.write).max(), .seconds),
    ]
    return metrics.filter { $0.value != nil }
  }
}
