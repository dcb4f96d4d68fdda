/// One direction of one link.
public enum LinkDirection: Hashable, Sendable, CustomStringConvertible {
  /// The outbound direction.
  case up(LinkEnd)
  /// The inbound direction.
  case down(LinkEnd)

  /// The node, rack or zone that a link belongs to.
  public enum LinkEnd: Hashable, Sendable {
    /// The link between a node and its rack's switch.
    case node(Int)
    /// The link between a rack and its zone.
    case rack(Int)
    /// The link between a zone and the others.
    case zone(Int)
  }

  /// A description such as `rack 1 up`.
  public var description: String {
    switch self {
    case .up(let end): "\(end.words) up"
    case .down(let end): "\(end.words) down"
    }
  }
}

extension LinkDirection.LinkEnd {
  fileprivate var words: String {
    switch self {
    case .node(let index): "node \(index)"
    case .rack(let index): "rack \(index)"
    case .zone(let index): "zone \(index)"
    }
  }
}

/// The traffic on one direction of a link, including packet headers.
public struct LinkTraffic: Hashable, Sendable {
  /// Bytes of reliable messages.
  public var streamBytes: Int
  /// Bytes of datagrams, including those lost on this link.
  public var datagramBytes: Int
  /// The number of datagrams dropped on this link by random loss or a full queue.
  public var droppedDatagramCount: Int

  /// The total number of bytes.
  public var bytes: Int { streamBytes + datagramBytes }
}

/// The traffic counters of one node.
public struct NodeTraffic: Hashable, Sendable {
  /// The bytes of datagrams sent, including packet headers.
  public var sentDatagramBytes = 0
  /// The number of datagrams received.
  public var receivedDatagramCount = 0
  /// The bytes of datagrams received, including packet headers.
  public var receivedDatagramBytes = 0
  /// The number of sent datagrams that the network lost.
  public var lostDatagramCount = 0
  /// The CPU time that the traffic took, according to the node's ``ProcessorCost``.
  public var cpuNanoseconds: Int64 = 0
}

/// The reliable messages that were delivered from one node to another.
public struct PairTraffic: Hashable, Sendable {
  /// The sender.
  public var source: Int
  /// The receiver.
  public var destination: Int
  /// The network distance between the two nodes.
  public var tier: Tier
  /// Bytes of the messages that arrived, without packet headers.
  public var bytes: Int
  /// The number of messages that arrived.
  public var messageCount: Int
}
