import Foundation

/// A search for better settings that varies one knob at a time.
///
///     start ─▶ for each knob: run all values on two cases, the better half on four, …
///                │   accept the winner if it costs less on all cases with 95% confidence
///                │ until a pass changes nothing or time runs out
///                ▼
///              on fresh cases: keep a change only if reverting it alone is worse ─▶ findings
///
/// Comparisons are paired: both settings run on the same cases. Fresh cases are needed because the
/// best of many candidates is partly chosen by luck.
public struct Sweep: Sendable {
  /// A setting that the search can vary.
  public struct Knob: Hashable, Sendable {
    public var name: String
    /// The candidate values, in ascending order.
    public var values: [Double]
    /// The index of the current value.
    public var start: Int
  }

  /// One combination of settings on one case.
  public struct Run: Hashable, Sendable {
    /// The index of each knob's value.
    public var valueIndices: [Int]
    /// The case number, from 0. It determines the scenario and the seed.
    public var testCase: Int
  }

  /// The result of a run.
  public struct Outcome: Hashable, Sendable {
    /// The positive value to minimize.
    public var cost: Double
    /// The fraction by which a limit was exceeded, or 0 if all limits were met.
    public var excess: Double = 0
  }

  /// Runs that may be performed in any order or in parallel.
  public struct Batch: Sendable {
    public var runs: [Run]
    /// The name of the knob under test, or nil during confirmation.
    public var knob: String?
    /// The estimated number of further runs to finish this pass and confirm its changes.
    public var runsAhead: Int
  }

  /// A recommended change to one knob.
  public struct Change: Hashable, Sendable {
    /// The index of the knob.
    public var knob: Int
    public var from: Double
    public var to: Double
    /// The relative cost reduction, compared with reverting only this change.
    public var gain: Interval
  }

  /// The result of a search.
  public struct Findings: Hashable, Sendable {
    /// The best settings, as the index of each knob's value.
    public var valueIndices: [Int]
    public var changes: [Change] = []
    /// The relative cost reduction of all changes together, or nil if there are none.
    public var gain: Interval?
    /// Whether the search finished within its budget.
    public var isComplete = true
    /// The worst excess over a limit with the current settings and with the best ones.
    public var excessBefore = 0.0
    public var excessAfter = 0.0
  }

  /// The budget for runs is exhausted.
  private struct Stopped: Error {}

  /// Performs the runs of a batch. Returns nil if the budget is exhausted.
  public typealias Evaluation = (Batch) async -> [Outcome]?

  public let knobs: [Knob]
  /// The number of cases for the search. The same number of fresh cases is used for confirmation.
  public let caseCount: Int
  /// The smallest relative gain for which a change is recommended.
  public let leastGain: Double
  private var outcomes: [Run: Outcome] = [:]
  /// The maximum number of passes through all knobs.
  private static let turnLimit = 4

  /// - Parameter caseCount: at least 2, as a confidence interval requires.
  public init(knobs: [Knob], caseCount: Int, leastGain: Double = 0.01) {
    precondition(caseCount >= 2, "\(caseCount) cases")
    self.knobs = knobs
    self.caseCount = caseCount
    self.leastGain = leastGain
  }

  /// The number of runs performed so far.
  public var runCount: Int { outcomes.count }

  /// Searches until nothing improves or `evaluate` returns nil.
  public mutating func search(_ evaluate: Evaluation) async -> Findings {
    let start = knobs.map(\.start)
    var best = start
    var isComplete = true
    do {
      turns: for turn in 0..<Self.turnLimit {
        let before = best
        for knob in knobs.indices {
          best = try await turned(knob, of: best, isFirst: turn == 0, evaluate)
        }
        if best == before { break turns }
      }
    } catch {
      isComplete = false
    }
    var findings = await confirmed(best, evaluate)
    findings.isComplete = findings.isComplete && isComplete
    return findings
  }

  // MARK: Searching

  /// Returns `present` with the best value of one knob.
  private mutating func turned(
    _ knob: Int, of present: [Int], isFirst: Bool, _ evaluate: Evaluation
  ) async throws -> [Int] {
    // Only the first pass tries all values. Later passes try the neighbours of the current one.
    var rivals = knobs[knob].values.indices.filter { valueIndex in
      valueIndex != present[knob] && (isFirst || abs(valueIndex - present[knob]) == 1)
    }.map { valueIndex in
      var valueIndices = present
      valueIndices[knob] = valueIndex
      return valueIndices
    }
    var count = min(2, caseCount)
    while !rivals.isEmpty {
      let cases = 0..<count
      try await run([present] + rivals, on: cases, for: knob, evaluate)
      if count == caseCount {
        return ranked(rivals, over: present, on: cases)
          .first { isBetter($0, than: present, on: cases) } ?? present
      }
      rivals = Array(ranked(rivals, over: present, on: cases).prefix((rivals.count + 1) / 2))
      count = min(caseCount, 2 * count)
    }
    return present
  }

  /// Returns the rivals that could still beat `present`, best first.
  private func ranked(
    _ rivals: [[Int]], over present: [Int], on cases: Range<Int>
  ) -> [[Int]] {
    let allowed = excess(present, on: cases)
    let judged = rivals.map { rival in
      (
        valueIndices: rival, excess: excess(rival, on: cases),
        gain: gain(of: rival, over: present, on: cases)?.mean ?? 0
      )
    }
    let least = leastGain / 2 - 0.025
    let hopeful = judged.filter { $0.excess <= allowed && ($0.gain > least || allowed > 0) }
    return hopeful.sorted {
      $0.excess == $1.excess ? $0.gain > $1.gain : $0.excess < $1.excess
    }.map(\.valueIndices)
  }

  /// Returns whether `one` is significantly better than `other`: it exceeds the limits much less,
  /// or else it costs less.
  private func isBetter(_ one: [Int], than other: [Int], on cases: Range<Int>) -> Bool {
    let (excess, otherExcess) = (excess(one, on: cases), excess(other, on: cases))
    if excess != otherExcess { return excess < otherExcess / 2 }
    guard let gain = gain(of: one, over: other, on: cases) else { return false }
    return gain.low > 0 && gain.mean >= leastGain
  }

  // MARK: Confirming

  /// Keeps only the changes that also help on fresh cases.
  private mutating func confirmed(
    _ found: [Int], _ evaluate: Evaluation
  ) async -> Findings {
    let start = knobs.map(\.start)
    let cases = caseCount..<2 * caseCount
    var findings = Findings(valueIndices: start)
    var best = found
    do {
      try await run([start], on: cases, for: nil, evaluate)
      repeat {
        let changed = knobs.indices.filter { best[$0] != start[$0] }
        let previous = changed.map { knob in
          var valueIndices = best
          valueIndices[knob] = start[knob]
          return valueIndices
        }
        try await run([best] + previous, on: cases, for: nil, evaluate)
        // Revert one change at a time: of two redundant changes, either may help on its own.
        let idle = previous.filter { !isBetter(best, than: $0, on: cases) }
        if let least = ranked(idle, over: best, on: cases).first ?? idle.first {
          best = least
          continue
        }
        findings.changes = zip(changed, previous).compactMap { knob, previous in
          gain(of: best, over: previous, on: cases).map { gain in
            Change(
              knob: knob, from: knobs[knob].values[start[knob]],
              to: knobs[knob].values[best[knob]], gain: gain)
          }
        }
        findings.valueIndices = best
        findings.gain = changed.isEmpty ? nil : gain(of: best, over: start, on: cases)
        findings.excessBefore = excess(start, on: cases)
        findings.excessAfter = excess(best, on: cases)
        return findings
      } while true
    } catch {
      findings.isComplete = false
      return findings
    }
  }

  // MARK: Runs

  /// Returns the relative cost reduction of `one` over `other`, or nil if runs are missing.
  private func gain(of one: [Int], over other: [Int], on cases: Range<Int>) -> Interval? {
    let gains = cases.compactMap { testCase -> Double? in
      guard let cost = outcomes[Run(valueIndices: one, testCase: testCase)]?.cost,
        let otherCost = outcomes[Run(valueIndices: other, testCase: testCase)]?.cost, otherCost > 0
      else { return nil }
      return 1 - cost / otherCost
    }
    return gains.count == cases.count ? Interval(gains) : nil
  }

  /// Returns the largest limit excess in any of the cases.
  private func excess(_ valueIndices: [Int], on cases: Range<Int>) -> Double {
    cases.compactMap { outcomes[Run(valueIndices: valueIndices, testCase: $0)]?.excess }.max() ?? 0
  }

  /// Performs the runs that have no outcome yet.
  private mutating func run(
    _ settings: [[Int]], on cases: Range<Int>, for knob: Int?, _ evaluate: Evaluation
  ) async throws {
    // Order by case, so that runs on the same case finish together.
    let runs = cases.flatMap { testCase in
      settings.map { Run(valueIndices: $0, testCase: testCase) }
    }.filter { outcomes[$0] == nil }
    guard !runs.isEmpty else { return }
    let batch = Batch(
      runs: runs, knob: knob.map { knobs[$0].name }, runsAhead: runsAhead(after: knob))
    guard let results = await evaluate(batch), results.count == runs.count else {
      throw Stopped()
    }
    for (run, outcome) in zip(runs, results) { outcomes[run] = outcome }
  }

  /// Estimates the remaining runs, assuming that each round drops half of the values and that two
  /// changes need confirmation.
  private func runsAhead(after knob: Int?) -> Int {
    guard let knob else { return 0 }
    let rounds = Int(log2(Double(caseCount)).rounded(.up))
    let searching = knobs[(knob + 1)...].reduce(0) { $0 + ($1.values.count - 1) * (1 + rounds) }
    return searching + 4 * caseCount
  }
}
