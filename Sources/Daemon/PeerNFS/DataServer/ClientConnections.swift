import NIOCore
import RPC
import Support

/// The client connections of one event loop.
///
/// It is `@unchecked Sendable` because only that loop's thread accesses it.
final class ClientConnections: @unchecked Sendable {
  /// The maximum backlog counted per connection, so that a few slow clients do not make the peer
  /// appear overloaded.
  private static let countedLimitBytes = 2 << 20

  private var all: [ConnectionID: RPCConnection] = [:]
  private var relays: [ConnectionID: Relay] = [:]
  private var lastBacklogBytes = 0

  func insert(_ connection: RPCConnection) { all[connection.id] = connection }
  /// - Returns: the connection's relay, if it has one.
  func remove(_ connection: RPCConnection) -> Relay? {
    all[connection.id] = nil
    return relays.removeValue(forKey: connection.id)
  }

  /// Returns the relay of a connection, which is created for its first call from a mount.
  func relay(for connection: RPCConnection, making make: (RPCConnection) -> Relay) -> Relay {
    if let known = relays[connection.id] { return known }
    let relay = make(connection)
    relays[connection.id] = relay
    return relay
  }

  /// Returns the change in undelivered reply bytes since the last call.
  func backlogGrowth() -> Int {
    var bytes = 0
    for connection in all.values {
      let local = min(connection.unconfirmedBytes, Self.countedLimitBytes)
      // Traffic to a client on this host does not use the network link.
      if local > 0, connection.localAddress?.hostAddress != connection.remoteHost {
        bytes += local
      }
    }
    defer { lastBacklogBytes = bytes }
    return bytes - lastBacklogBytes
  }
}
