import RPC
import Support
import Synchronization

/// The open connections by ID.
final class Connections: Sendable {
  private let table = Mutex<[ConnectionID: RPCConnection]>([:])

  subscript(id: ConnectionID) -> RPCConnection? { table.withLock { $0[id] } }
  var count: Int { table.withLock { $0.count } }
  var all: [RPCConnection] { table.withLock { Array($0.values) } }
  func insert(_ connection: RPCConnection) { table.withLock { $0[connection.id] = connection } }
  func remove(_ id: ConnectionID) { table.withLock { $0[id] = nil } }
}
