import NIOCore
import RPC
import Support

/// Tells from their connections to the MDS which nodes are alive.
struct NodePresence: Sendable {
  /// How long a node without a connection may take to return, also after the start of the MDS.
  private static let returnTime = TimeAmount.seconds(15)

  private let start: NIODeadline
  private var connections: [MemberID: [RPCConnection]] = [:]
  /// When the last connection of a node closed, for those that may still return.
  private var departures: [MemberID: NIODeadline] = [:]
  /// When a new node first asked for the name of a connected one.
  private var challenges: [MemberID: NIODeadline] = [:]

  init(now: NIODeadline) { start = now }

  var count: Int { connections.count + departures.count }

  mutating func opened(_ connection: RPCConnection, by member: MemberID) {
    connections[member, default: []].append(connection)
    departures[member] = nil
  }

  mutating func closed(_ connection: RPCConnection, by member: MemberID, now: NIODeadline) {
    connections[member]?.removeAll { $0 === connection }
    guard connections[member]?.isEmpty == true else { return }
    connections[member] = nil
    departures[member] = now
  }

  mutating func expire(now: NIODeadline) {
    departures = departures.filter { now - $0.value < Self.returnTime }
    challenges = challenges.filter { now - $0.value < Self.returnTime }
  }

  /// Records that a new node wants the name of this one, which may just have lost power. It counts
  /// as alive again with its next call, which an idle peer makes within four seconds.
  mutating func challenge(_ member: MemberID, now: NIODeadline) {
    if connections[member] != nil { challenges[member] = challenges[member] ?? now }
  }

  /// - Parameter hasSameAddress: whether a new node has appeared at this node's address, in which
  ///   case this one is not going to return.
  func of(_ member: MemberID, hasSameAddress: Bool, now: NIODeadline) -> IdentityTable.Presence {
    guard let open = connections[member] else {
      let mayReturn = now - (departures[member] ?? start) < Self.returnTime
      return mayReturn && !hasSameAddress ? .doubtful : .absent
    }
    // TCP keepalive soon closes the connections of a dead host, but not those of a stopped process.
    let heard = open.compactMap(\.lastHeard?.at).max() ?? now
    guard let challenge = challenges[member], heard < challenge else { return .alive }
    // A host that is up closes the connections of a dead process at once.
    let isAwaited = hasSameAddress ? now - challenge < .seconds(1) : now - heard < Self.returnTime
    return isAwaited ? .doubtful : .alive
  }
}
