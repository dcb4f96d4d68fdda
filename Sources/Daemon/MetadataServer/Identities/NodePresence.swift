import NIOCore
import RPC
import Support

/// Tells from their connections to the MDS which nodes are alive.
struct NodePresence: Sendable {
  /// A connected node that has been silent for longer may have lost power. An idle peer calls every
  /// four seconds.
  private static let silenceLimit = TimeAmount.seconds(6)
  /// How long a node without a connection may take to return, also after the start of the MDS.
  private static let returnTime = TimeAmount.seconds(15)

  private let start: NIODeadline
  private var connections: [MemberID: [RPCConnection]] = [:]
  /// When the last connection of a node closed, for those that may still return.
  private var departures: [MemberID: NIODeadline] = [:]

  init(now: NIODeadline) { start = now }

  var count: Int { connections.count + departures.count }

  mutating func opened(_ connection: RPCConnection, by member: MemberID) {
    connections[member, default: []].append(connection)
    departures[member] = nil
  }

  mutating func closed(_ connection: RPCConnection, by member: MemberID, now: NIODeadline) {
    connections[member]?.removeAll { $0 === connection }
    guard connections[member]?.isEmpty == true else { return }
    (connections[member], departures[member]) = (nil, now)
  }

  mutating func expire(now: NIODeadline) {
    departures = departures.filter { now - $0.value < Self.returnTime }
  }

  /// - Parameter hasSameAddress: whether a new node has appeared at this node's address, in which
  ///   case this one is not going to return.
  func of(_ member: MemberID, hasSameAddress: Bool, now: NIODeadline) -> IdentityTable.Presence {
    guard let open = connections[member] else {
      let mayReturn = now - (departures[member] ?? start) < Self.returnTime
      return mayReturn && !hasSameAddress ? .doubtful : .absent
    }
    // TCP keepalive soon closes the connections of a dead host, but not those of a stopped process.
    let silence = now - (open.compactMap(\.lastHeard?.at).max() ?? now)
    return (Self.silenceLimit..<Self.returnTime).contains(silence) ? .doubtful : .alive
  }
}
