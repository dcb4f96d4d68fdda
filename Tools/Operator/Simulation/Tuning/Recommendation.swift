import Foundation
import Placement
import Settings
import Support

/// The findings of a search, as configuration sections with a reason for each line.
public struct Recommendation: Sendable {
  let sweep: SimulationSweep
  let findings: Sweep.Findings
  let reports: [Sweep.Run: StormReport]
  let caseCount: Int

  /// - Parameter reports: the runs' reports, for comparing the new settings with the current ones.
  public init(
    _ sweep: SimulationSweep, _ findings: Sweep.Findings, _ reports: [Sweep.Run: StormReport],
    caseCount: Int
  ) {
    self.sweep = sweep
    self.findings = findings
    self.reports = reports
    self.caseCount = caseCount
  }

  /// A recommended change, with its values as in a configuration file.
  public struct Change: Sendable {
    public var section, key, from, to, reason: String
    var gain: Interval
  }

  /// The recommended changes.
  public var changes: [Change] {
    findings.changes.map { change in
      let path = sweep.knobs[change.knob].name.split(separator: ".").map(String.init)
      let key = path[path.count - 1]
      return Change(
        section: path.count > 1 ? path[0] : "placement", key: key, from: text(change.from, key),
        to: text(change.to, key), reason: Self.reason(key, isMore: change.to > change.from),
        gain: change.gain)
    }
  }

  /// How many times lower the metric is with all changes; nil if there are none.
  public var factor: Double? { findings.gain.map { 1 / (1 - $0.mean) } }

  /// Whether the search finished within its budget.
  public var isComplete: Bool { findings.isComplete }

  /// The YAML, with a trailing newline. It has only comments if no change is recommended.
  public var yaml: String {
    var lines = metrics
    if !findings.isComplete { lines.append("# The search ran out of time before it was complete.") }
    guard brokenLimits.isEmpty else {
      lines.append("# No tested settings satisfy: \(brokenLimits.joined(separator: ", ")).")
      return lines.joined(separator: "\n") + "\n"
    }
    if findings.changes.isEmpty {
      lines.append(
        findings.isComplete
          ? "# No change gives a significant improvement; keep the current settings."
          : "# No improvement was found yet; allow the search more time.")
    }
    for section in ["placement", "cache"] where changes.contains(where: { $0.section == section }) {
      lines.append("\(section):")
      for change in changes where change.section == section {
        lines += [
          "  # Currently \(change.from). \(gain(change.gain))", "  # \(change.reason)",
          "  \(change.key): \(change.to)",
        ]
      }
    }
    return lines.joined(separator: "\n") + "\n"
  }

  /// Descriptions of the limits that the best settings exceed in at least one run.
  public var brokenLimits: [String] {
    sweep.limits.filter { limit in
      (caseCount..<2 * caseCount).contains { testCase in
        let report = reports[Sweep.Run(valueIndices: findings.valueIndices, testCase: testCase)]
        return report.flatMap(limit.metric.value).map { $0 > limit.value } ?? false
      }
    }.map { "\($0.metric.title) at most \($0.value)" }
  }

  /// Each metric before and after the changes, as the mean over the confirmation cases.
  private var metrics: [String] {
    let isChanged = !findings.changes.isEmpty
    var lines = [
      "# Based on \(reports.count) simulated runs, minimizing \(sweep.objective.title)."
    ]
    if isChanged {
      lines.append(
        "# Means of \(caseCount) runs on fresh seeds, with the current and the recommended "
          + "settings:"
      )
    }
    for metric in TuningMetric.allCases {
      guard let before = mean(metric, sweep.knobs.map(\.start)) else { continue }
      let after = isChanged ? mean(metric, findings.valueIndices) : nil
      let texts = [before, after].compactMap { $0 }.map {
        String(format: metric.isSeconds ? "%.3f s" : "%.3f", $0)
      }
      let limit = sweep.limits.first { $0.metric == metric }.map { " (at most \($0.value))" }
      let title = metric.title.padding(toLength: 26, withPad: " ", startingAt: 0)
      lines.append("#   \(title)\(texts.joined(separator: " → "))\(limit ?? "")")
    }
    return lines
  }

  private func mean(_ metric: TuningMetric, _ valueIndices: [Int]) -> Double? {
    let values = (caseCount..<2 * caseCount).compactMap { testCase in
      reports[Sweep.Run(valueIndices: valueIndices, testCase: testCase)].flatMap(metric.value)
    }
    return values.isEmpty ? nil : values.reduce(0, +) / Double(values.count)
  }

  private func gain(_ gain: Interval) -> String {
    guard gain.mean > 0 else { return "Without it a limit is exceeded." }
    let percent = [gain.mean, gain.low, gain.high].map { String(format: "%.1f", 100 * $0) }
    return
      "Reduces \(sweep.objective.title) by \(percent[0]) % (\(percent[1]) to \(percent[2]))."
  }

  private func text(_ value: Double, _ key: String) -> String {
    Policy.Knob.allCases.first { $0.name == key }?.text(value)
      ?? "\(ByteSize(bytes: Int(value)))"
  }

  /// Returns a one-line explanation of a change.
  static func reason(_ key: String, isMore: Bool) -> String {
    switch key {
    case "turn_length":
      isMore
        ? "Each rack serves fewer other racks, which uses less of its bandwidth."
        : "Each rack serves more other racks: fewer hops to the last peer."
    case "upload_slots", "origin_slots":
      isMore
        ? "More concurrent uploads keep the link busy."
        : "With fewer concurrent uploads, each block arrives and can be forwarded sooner."
    case "hedge_after":
      isMore
        ? "Sources are slow rather than dead, so a longer wait avoids duplicate downloads."
        : "An unresponsive source is abandoned sooner."
    default:
      isMore
        ? "Larger blocks need fewer requests. Change all peers together; caches are reset."
        : "Smaller blocks are forwarded sooner. Change all peers together; caches are reset."
    }
  }
}
