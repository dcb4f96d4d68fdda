import Foundation
import Placement

/// Repeats one storm, each time with a different peer failing at a different time.
///
/// The cost of a failure depends on the peer's role at that moment: a tracker, the head of a chain,
/// or the source for a rack. A handwritten scenario covers one of these, while a hundred random
/// trials cover them all.
public struct FaultSweep: Sendable {
  /// The kind of failure, named as in a scenario.
  public enum Failure: String, CaseIterable, Encodable, Sendable {
    case kill, stop
    case powerOff = "power_off"
  }

  /// The peer, kind and time of one failure.
  public struct Trial: Hashable, Encodable, Sendable {
    public var what: Failure
    /// The peer number, starting at 1.
    public var peer: Int
    /// The time since the run began.
    public var atMilliseconds: Int

    /// The equivalent entry for a scenario's `faults` list.
    public var entry: String {
      "{at: \(atMilliseconds)ms, what: \(what.rawValue), whom: peer-\(peer)}"
    }

    fileprivate var fault: Scenario.ScheduledFault {
      let fault: Fault =
        switch what {
        case .kill: .kill(peer)
        case .stop: .stop(peer)
        case .powerOff: .powerOff(peer)
        }
      return Scenario.ScheduledFault(at: .milliseconds(atMilliseconds), fault)
    }
  }

  /// The result of a trial.
  public struct Outcome: Encodable, Sendable {
    public var trial: Trial
    public var report: StormReport

    /// The longest stall of a reader on a healthy peer, after the first failure.
    public var stallSeconds: Double { report.longestStallAfterFailureSeconds ?? 0 }
  }

  /// The report of the scenario without an added failure.
  public let undisturbed: StormReport
  private let scenario: Scenario
  private let policy: Policy
  private let seed: UInt64
  /// The range of failure times, chosen so that some data is cached and some is still unread.
  private let milliseconds: ClosedRange<Int>

  /// Runs the storm once to measure its duration. Returns nil if its readers do not finish.
  /// - Parameters:
  ///   - seed: the seed for every run and for the trials.
  ///   - part: called periodically with the fraction of reads completed.
  public init?(
    _ scenario: Scenario, policy: Policy = Policy(), seed: UInt64,
    part: (Double) -> Void = { _ in }
  ) {
    let counters = Workload(scenario, seed: seed).run(policy, part: part).counters
    undisturbed = StormReport(counters)
    guard undisturbed.isComplete, let length = undisturbed.makespanSeconds,
      let start = counters.peers.map(\.startSeconds).min()
    else { return nil }
    self.scenario = scenario
    self.policy = policy
    self.seed = seed
    milliseconds = Int(1000 * (start + 0.05 * length))...Int(1000 * (start + 0.9 * length))
  }

  /// Returns the first `count` trials for the seed, cycling through the kinds of failure.
  public func trials(_ count: Int) -> [Trial] {
    var random = SeededGenerator(seed: seed)
    return (0..<count).map { number in
      Trial(
        what: Failure.allCases[number % Failure.allCases.count],
        peer: Int.random(in: scenario.peers, using: &random),
        atMilliseconds: Int.random(in: milliseconds, using: &random))
    }
  }

  /// Runs the storm with the trial's fault added.
  /// - Parameter part: called periodically with the fraction of reads completed.
  public func run(_ trial: Trial, part: (Double) -> Void = { _ in }) -> Outcome {
    var scenario = scenario
    scenario.faults.append(trial.fault)
    let counters = Workload(scenario, seed: seed).run(policy, part: part).counters
    return Outcome(trial: trial, report: StormReport(counters))
  }

  /// Returns a table as rows of cells. It has a column for the undisturbed storm and one for each
  /// kind of failure, with the median and worst result.
  public func rows(_ outcomes: [Outcome]) -> [[String]] {
    let groups = Failure.allCases.map { what in (what, outcomes.filter { $0.trial.what == what }) }
      .filter { !$1.isEmpty }
    func row(_ title: String, digits: Int = 2, _ value: (StormReport) -> Double?) -> [String] {
      func text(_ value: Double?) -> String {
        value.map { String(format: "%.\(digits)f", $0) } ?? "-"
      }
      return [title, text(value(undisturbed))]
        + groups.map { _, outcomes in
          let values = outcomes.compactMap { value($0.report) }.sorted()
          return "\(text(StormReport.percentile(50, of: values))) .. \(text(values.last))"
        }
    }
    return [
      ["median .. worst", "undisturbed"] + groups.map { "\($0.rawValue) (\($1.count))" },
      row("max read latency, s") {
        $0.longestStallAfterFailureSeconds ?? $0.longestStallSeconds
      },
      row("makespan, s", \.makespanSeconds),
      row("MDS egress / unique stored bytes", digits: 3, \.mdsEgressOverUnique),
      row("duplicates of the worst peer, %") { 100 * $0.worstDuplicateFraction },
    ]
  }
}
