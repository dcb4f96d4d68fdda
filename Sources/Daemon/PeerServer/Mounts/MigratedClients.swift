import NFSSessions
import NFSv4
import NIOCore
import Support
import VFS
import XDR

/// The clients that this peer has sent to the MDS, until they have destroyed their client IDs here.
final class MigratedClients: Sendable {
  /// How long a DESTROY_SESSION is postponed while the client completes its migration. A
  /// longer time tolerates a slower MDS, but one program on the client may pause for that long.
  static let sessionLinger = TimeAmount.seconds(2)

  private let clients = TableLock(Set<Clientid4>())
  private let sessions: SessionService
  private let releaseState: @Sendable (ClientRecord) -> Void

  /// - Parameter releaseState: drops a client's opens and locks.
  init(sessions: SessionService, releaseState: @escaping @Sendable (ClientRecord) -> Void) {
    self.sessions = sessions
    self.releaseState = releaseState
  }

  var count: Int { clients.withLock { $0.count } }

  func insert(_ client: Clientid4) { clients.withLock { _ = $0.insert(client) } }

  func remove(_ dropped: [Clientid4]) { clients.withLock { $0.subtract(dropped) } }

  /// Prepares for a COMPOUND with which a migrated client leaves. Call it before the COMPOUND runs.
  /// - Returns: how long to postpone the COMPOUND; nil to run it at once.
  func prepare(for arguments: ByteBuffer, from caller: Caller) -> TimeAmount? {
    guard SessionService.isOutsideSession(arguments) else { return nil }
    var decoder = XDRDecoder(arguments)
    // A session ID begins with its client ID.
    guard (try? CompoundArguments(from: &decoder)) != nil, let number = try? decoder.uint32(),
      let clientid = try? decoder.uint64(), clients.withLock({ $0.contains(clientid) }),
      let client = sessions.withTable({ $0.client(clientid) }),
      client.address == caller.address, caller.isPrivileged || !client.isPrivileged,
      client.transport == caller.transport
    else { return nil }
    // The client never closes its files here, and retries NFS4ERR_CLIENTID_BUSY for ten seconds.
    if number == NfsOpnum4.OP_DESTROY_CLIENTID.rawValue, client.sessions.isEmpty {
      releaseState(client)
    }
    return number == NfsOpnum4.OP_DESTROY_SESSION.rawValue ? Self.sessionLinger : nil
  }
}
