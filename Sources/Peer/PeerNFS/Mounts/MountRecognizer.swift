import NFSSessions
import NFSv4
import NIOCore
import RPC
import Support
import Synchronization
import VFS

/// Tells the clients that mount this peer from those that come for a layout. The MDS issues the
/// client IDs and sessions of the former, and the peer those of the latter.
final class MountRecognizer: Sendable {
  private struct State: Sendable {
    /// The owners of client IDs that the MDS has issued, until they have a session.
    var exchanged = BoundedCache<Clientid4, ClientOwner4>(capacity: 1024)
    /// The owners of clients whose next EXCHANGE_ID is for a mount, whatever its flags say.
    var expected = BoundedCache<[UInt8], Bool>(capacity: 1024)
  }

  let gate: MountGate
  /// Whether other users are kept from port 2049. Otherwise only known clients may mount.
  let isPortProtected = Atomic(false)
  private let sessions: SessionService
  private let lease: DirectoryLease
  private let state = TableLock(State())

  private var store: MountStore { lease.store }

  init(gate: MountGate, sessions: SessionService, lease: DirectoryLease) {
    self.gate = gate
    self.sessions = sessions
    self.lease = lease
  }

  /// Decides whether the only operation of a COMPOUND concerns a mount, and so is relayed.
  /// - Parameter completion: called on the connection's event loop.
  func isForMount(
    _ operation: Operations.Operation, by caller: Caller, on connection: RPCConnection,
    completion: @escaping @Sendable (Bool) -> Void
  ) {
    guard let arguments = operation.arguments(EXCHANGE_ID.self) else {
      let id =
        operation.arguments(BIND_CONN_TO_SESSION.self)?.sessid
        ?? operation.arguments(DESTROY_SESSION.self)?.sessionid
      // A session ID starts with the client ID. The peer forgets the sessions of a silent client.
      let clientid =
        operation.arguments(CREATE_SESSION.self)?.clientid
        ?? operation.arguments(DESTROY_CLIENTID.self)?.clientid ?? id?.high
      guard let clientid, owner(of: clientid) != nil else { return completion(false) }
      return check(connection, otherwise: true, completion)
    }
    let name = (try? arguments.clientowner.qualified(by: caller.transport ?? .plain))?.ownerid ?? []
    let isExpected = state.withLock { $0.expected[name] != nil }
    // Linux sets this flag if it has connected for a layout.
    guard isExpected || !arguments.flags.contains(.USE_PNFS_DS) else { return completion(false) }
    let isKnown =
      isExpected || store.withTable { $0.clients.values.contains { $0.owner.ownerid == name } }
    let takesNew = lease.exports?.isEmpty == false && isPortProtected.load(ordering: .relaxed)
    guard isKnown || takesNew else { return completion(false) }
    check(connection, otherwise: isKnown, completion)
  }

  /// Decides whether a session may be one that a mount on this node has had and the peer has
  /// forgotten.
  /// - Parameter completion: called on the connection's event loop.
  func isFormerSession(
    _ id: Sessionid4, on connection: RPCConnection, completion: @escaping @Sendable (Bool) -> Void
  ) {
    guard sessions.withTable({ $0.clientid(of: id) == nil }) else { return completion(false) }
    check(connection, otherwise: owner(of: id.high) != nil, completion)
  }

  /// - Parameter otherwise: the result if the MDS cannot be asked about the client's address.
  private func check(
    _ connection: RPCConnection, otherwise: Bool, _ completion: @escaping @Sendable (Bool) -> Void
  ) {
    gate.check(connection) { isOnNode in
      connection.eventLoop.execute { completion(isOnNode ?? otherwise) }
    }
  }

  /// Makes the next client ID of this owner a mount's.
  func expect(_ owner: ClientOwner4) { state.withLock { $0.expected[owner.ownerid] = true } }

  /// Records a client ID that the MDS has issued.
  func exchanged(_ clientid: Clientid4, for owner: ClientOwner4, by caller: Caller) {
    let qualified = try? owner.qualified(by: caller.transport ?? .plain)
    state.withLock { $0.exchanged[clientid] = qualified }
  }

  /// Returns the owner of a mount's client ID, or nil for any other client ID.
  func owner(of clientid: Clientid4) -> ClientOwner4? {
    store.withTable { $0.clients[clientid]?.owner } ?? state.withLock { $0.exchanged[clientid] }
  }

  /// Forgets an issued client ID, because the table of mounts has it now.
  func recordSession(of clientid: Clientid4) { state.withLock { $0.exchanged[clientid] = nil } }

  /// Forgets the clients that have not gone on to create a session.
  func expire(now: Instant) {
    state.withLock { state in
      state.exchanged.expire(unusedFor: .seconds(300), now: now)
      state.expected.expire(unusedFor: .seconds(300), now: now)
    }
  }

  /// The number of clients that are about to create a session.
  var pendingCount: Int { state.withLock { $0.exchanged.count + $0.expected.count } }
}
