import Settings
import Support

/// The start times of the readers and their peers.
public struct ArrivalPattern: Hashable, Sendable {
  /// The distribution of the start times.
  public enum Pattern: String, CaseIterable, Hashable, Sendable {
    /// All readers start simultaneously.
    case barrier
    /// Each reader starts at a random time in a period.
    case stagger
    /// The readers start at even intervals over a period.
    case rolling
  }

  /// When the daemons of the peers start.
  public enum Daemons: String, CaseIterable, Hashable, Sendable {
    /// At the start of the run, so that they know each other before reading begins.
    case first
    /// Each peer starts together with the reader on its node, as when machines boot.
    case withReader = "with_reader"
  }

  /// The distribution of the start times, `barrier` by default.
  public var pattern: Pattern
  /// The moment of the barrier, or the beginning of the period; 1 s by default.
  public var at: Instant
  /// The period's length.
  public var over: Duration
  /// When the daemons start, `first` by default. Late joiners always start with their readers.
  public var daemons: Daemons
  /// The peers that have their own start time.
  public var late: [Late]

  /// A late joiner.
  public struct Late: Hashable, Sendable {
    /// The peers' node indices.
    public var nodes: [Int]
    /// Their start time.
    public var at: Instant
  }

  static let keys = ["pattern", "at", "over", "daemons", "late"]

  init(_ section: Section, _ nodeNames: NodeNames) {
    pattern = section.optional("pattern", .word()) ?? .barrier
    at = Instant(sinceOrigin: section.duration("at") ?? .seconds(1))
    over = section.duration("over") ?? .zero
    daemons = section.optional("daemons", .word()) ?? .first
    if pattern != .barrier, !section.has("over") {
      section.missing("over", "the period of the pattern '\(pattern)', such as 10s")
    }
    late = section.sections("late", keys: ["whom", "at"], mayBeEmpty: true).compactMap { entry in
      if !entry.has("whom") { entry.missing("whom", nodeNames.expected) }
      if !entry.has("at") { entry.missing("at", "a time, such as 60s") }
      guard let nodes = entry.nodes("whom", nodeNames), let at = entry.duration("at") else {
        return nil
      }
      return Late(nodes: nodes.filter { $0 != NodeNames.mds }, at: Instant(sinceOrigin: at))
    }
  }

  /// Returns the start time of each node's reader. The MDS has no reader.
  func moments(nodeCount: Int, _ random: inout SeededGenerator) -> [Instant] {
    let peerCount = nodeCount - 1
    var moments = [Instant.zero]
    for peer in 0..<peerCount {
      switch pattern {
      case .barrier: moments.append(at)
      case .stagger:
        let nanoseconds = Double(over.wholeNanoseconds) * random.unit()
        moments.append(at + .nanoseconds(Int64(nanoseconds)))
      case .rolling: moments.append(at + over * peer / max(1, peerCount - 1))
      }
    }
    for entry in late {
      for node in entry.nodes { moments[node] = entry.at }
    }
    return moments
  }
}
