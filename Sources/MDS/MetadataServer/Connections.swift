import RPC
import Support
import Synchronization
import VFS

/// The open connections by ID.
final class Connections: Sendable {
  private let table = Mutex<[ConnectionID: RPCConnection]>([:])
  private let relayed = Mutex<[ConnectionID: Caller]>([:])

  subscript(id: ConnectionID) -> RPCConnection? { table.withLock { $0[id] } }
  var count: Int { table.withLock { $0.count } }
  var all: [RPCConnection] { table.withLock { Array($0.values) } }
  func insert(_ connection: RPCConnection) { table.withLock { $0[connection.id] = connection } }
  func remove(_ id: ConnectionID) {
    table.withLock { $0[id] = nil }
    relayed.withLock { $0[id] = nil }
  }

  /// Returns the client whose calls a peer relays on a connection, without a principal.
  func relayedClient(on id: ConnectionID) -> Caller? { relayed.withLock { $0[id] } }
  func setRelayedClient(_ client: Caller, on id: ConnectionID) {
    relayed.withLock { $0[id] = client }
  }
}
