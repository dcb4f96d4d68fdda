import Terminal

/// The parts of one daemon that only one CPU can run at a time, with their cost on a data path. The
/// busiest one limits the path's rate, however many CPUs the machine has.
public struct SerialStages: Encodable, Sendable {
  /// What makes a stage serial.
  public enum Kind: String, Encodable, Sendable {
    case thread, queue, lock
  }

  /// A thread, dispatch queue or lock.
  public struct Stage: Encodable, Sendable {
    public var name: String
    /// CPU seconds per GiB.
    public var seconds: Double
    /// The sum over all stages with this name.
    public var totalSeconds: Double

    var text: String {
      let total =
        totalSeconds > 1.5 * seconds ? " (all: \(Text.fixed(totalSeconds, digits: 2)))" : ""
      return "\(Text.fixed(seconds, digits: 3)) \(name)\(total)"
    }
  }

  public var path = ""
  public var build = ""
  public let daemon: String
  public let kind: Kind
  /// The four busiest stages with different names, the busiest first.
  public let stages: [Stage]

  /// - Parameter times: CPU seconds per GiB. Stages with the same name, such as the threads of a
  ///   pool, run in parallel, so only the busiest counts.
  public init(daemon: String, kind: Kind, times: [(String, Double)]) {
    self.daemon = daemon
    self.kind = kind
    let all = Dictionary(times.map { ($0, [$1]) }, uniquingKeysWith: +).map {
      Stage(name: $0, seconds: $1.max() ?? 0, totalSeconds: $1.reduce(0, +))
    }
    stages = Array(all.sorted { $0.seconds > $1.seconds }.prefix(4))
  }

  /// The CPU seconds per GiB of the busiest stage.
  public var seconds: Double { stages.first?.seconds ?? 0 }

  /// Returns, for each daemon and kind, the round whose busiest stage is the median.
  public static func medians(_ rounds: [[SerialStages]]) -> [SerialStages] {
    (rounds.first ?? []).map { first in
      let all = rounds.joined().filter { $0.daemon == first.daemon && $0.kind == first.kind }
      return all.sorted { $0.seconds < $1.seconds }[all.count / 2]
    }
  }

  /// Formats the stages that take at least 5 ms per GiB.
  static func table(_ all: [SerialStages]) -> [String] {
    let busy = all.filter { $0.seconds >= 0.005 }
    let rows = busy.map { [$0.path, $0.build, $0.daemon, $0.kind.rawValue] }
    let lists = busy.map { entry in
      entry.stages.filter { $0.seconds >= 0.005 }.map(\.text).joined(separator: ", ")
    }
    let lines = TextTable.lines([["path", "build", "daemon", "busiest"]] + rows)
    return zip(lines, ["CPU s/GiB"] + lists).map { "\($0)   \($1)" }
  }
}
