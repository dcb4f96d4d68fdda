import NIOCore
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

  private var all: [ConnectionID: RPCConnection] = [:]
  private var relays: [ConnectionID: Relay] = [:]
  /// The buffer of the last small reply, for the next one.
  var spare: ByteBuffer?
  private var lastBacklogBytes = (local: 0, remote: 0)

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

  /// Returns the change in undelivered reply bytes since the last call. Clients on this host are
  /// counted apart, because their traffic does not use the network link.
  func backlogGrowth() -> (local: Int, remote: Int) {
    var bytes = (local: 0, remote: 0)
    for connection in all.values {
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
