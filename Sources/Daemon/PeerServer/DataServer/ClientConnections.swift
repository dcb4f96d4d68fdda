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
  private var lastBacklogBytes = 0

  func insert(_ connection: RPCConnection) { all[connection.id] = connection }
  func remove(_ connection: RPCConnection) { all[connection.id] = nil }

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
