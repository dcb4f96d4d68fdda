import RPC
import Supervision
import Support

/// The client connections of one event loop.
///
/// It is `@unchecked Sendable` because only that loop's thread accesses it.
final class ClientConnections: @unchecked Sendable {
  /// The maximum backlog counted per connection, so that a few slow clients do not make the peer
  /// appear overloaded.
  private static let countedLimitBytes = 2 << 20

  /// A connection, and what its calls share.
  final class Entry {
    let connection: RPCConnection
    /// It is created for the first call from a mount.
    var relay: Relay?
    /// The last call, unless that is still waiting.
    var idle: Call?

    fileprivate init(_ connection: RPCConnection) { self.connection = connection }
  }

  private var all: [ConnectionID: Entry] = [:]
  private var lastBacklogBytes = (local: 0, remote: 0)

  /// Call it only for an open connection.
  subscript(connection: RPCConnection) -> Entry {
    if let known = all[connection.id] { return known }
    let entry = Entry(connection)
    all[connection.id] = entry
    return entry
  }

  /// - Returns: the connection's relay, if it has one.
  func remove(_ connection: RPCConnection) -> Relay? {
    all.removeValue(forKey: connection.id)?.relay
  }

  /// Returns the change in undelivered reply bytes since the last call. Clients on this host are
  /// counted apart, because their traffic does not use the network link.
  func backlogGrowth() -> (local: Int, remote: Int) {
    var bytes = (local: 0, remote: 0)
    // The backlog counts only the replies to clients.
    for connection in all.values.lazy.map(\.connection) where connection.identity.member == nil {
      let count = min(connection.unconfirmedBytes, Self.countedLimitBytes)
      guard count > 0 else { continue }
      if connection.localAddress?.hostAddress == connection.remoteHost
        || connection.localAddress?.isMountAddress == true
      {
        bytes.local += count
      } else {
        bytes.remote += count
      }
    }
    defer { lastBacklogBytes = bytes }
    return (bytes.local - lastBacklogBytes.local, bytes.remote - lastBacklogBytes.remote)
  }
}
