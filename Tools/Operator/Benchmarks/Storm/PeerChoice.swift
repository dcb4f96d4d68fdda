import Terminal

/// A scheduled fault for one peer. Peers are numbered from 1.
public struct PeerFault: Hashable, Sendable, CustomStringConvertible {
  public let peer: Int
  /// The fraction of all readers' total bytes after which the fault is injected.
  public let fraction: Double

  /// Parses `PEER@FRACTION`, such as `3@0.5`. Returns nil if the text is malformed.
  public init?(_ text: String) {
    let words = text.split(separator: "@", omittingEmptySubsequences: false)
    guard words.count == 2, let peer = Int(words[0]), peer > 0, let fraction = Double(words[1]),
      (0...1).contains(fraction)
    else { return nil }
    self.peer = peer
    self.fraction = fraction
  }

  public var description: String { "\(peer)@\(Text.number(fraction))" }
}

/// A bandwidth override for one peer's link.
public struct PeerRate: Hashable, Sendable, CustomStringConvertible {
  public let peer: Int
  public let rate: LinkRate

  /// Parses `PEER=RATE`, such as `3=10mbit`. Returns nil if the text is malformed.
  public init?(_ text: String) {
    let words = text.split(separator: "=", omittingEmptySubsequences: false)
    guard words.count == 2, let peer = Int(words[0]), peer > 0,
      let rate = LinkRate(String(words[1]))
    else { return nil }
    self.peer = peer
    self.rate = rate
  }

  public var description: String { "\(peer)=\(rate)" }
}
