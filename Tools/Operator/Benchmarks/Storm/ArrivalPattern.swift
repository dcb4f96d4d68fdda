import Support
import Terminal

/// The schedule on which peers join and readers start.
public enum ArrivalPattern: Hashable, Sendable, CustomStringConvertible {
  /// All peers are running, and all readers start simultaneously.
  case barrier
  /// All peers are running, and the readers' starts are spread over `seconds`.
  case stagger(seconds: Double)
  /// The peers' joins are spread over `seconds`, and each reader starts when its peer has joined.
  case rolling(seconds: Double)
  /// Like `barrier`, but one peer joins after the others have finished.
  case late

  /// Parses `barrier`, `stagger:SECONDS`, `rolling:SECONDS` or `late`. Returns nil otherwise.
  public init?(_ text: String) {
    let words = text.split(separator: ":", maxSplits: 1, omittingEmptySubsequences: false)
    let seconds = words.count == 2 ? Double(words[1]) : nil
    switch (words.first, words.count) {
    case ("barrier", 1): self = .barrier
    case ("late", 1): self = .late
    case ("stagger", 2):
      guard let seconds, (0...3600).contains(seconds) else { return nil }
      self = .stagger(seconds: seconds)
    case ("rolling", 2):
      guard let seconds, (0...3600).contains(seconds) else { return nil }
      self = .rolling(seconds: seconds)
    default: return nil
    }
  }

  public var description: String {
    switch self {
    case .barrier: "barrier"
    case .stagger(let seconds): "stagger:\(Text.number(seconds))"
    case .rolling(let seconds): "rolling:\(Text.number(seconds))"
    case .late: "late"
    }
  }

  /// Returns the peers in start order. Staggered starts are shuffled, because peers are numbered by
  /// rack, and starting rack by rack from the MDS's rack would be the easiest case.
  public func ordered<Peer>(_ peers: [Peer], seed: UInt64) -> [Peer] {
    switch self {
    case .barrier, .late: return peers
    case .stagger, .rolling:
      var random = SplitMix64(seed: seed)
      return peers.shuffled(using: &random)
    }
  }

  /// Returns a reader's start time, in seconds after the first reader's.
  /// - Parameter index: the reader's position in the start order, from zero.
  public func offset(of index: Int, count: Int) -> Double {
    switch self {
    case .barrier, .late: 0
    case .stagger(let seconds), .rolling(let seconds):
      count > 1 ? seconds * Double(index) / Double(count - 1) : 0
    }
  }
}
