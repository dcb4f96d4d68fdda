import ClusterRPC
import ClusterWire
import Logging
import NFSSessions
import NFSv4
import NIOCore
import ONCRPC
import PeerCache
import PeerDirectories
import RPC
import Support
import VFS

/// Sends the COMPOUNDs of mounts to the MDS, each on its connection's ``Relay``, and has a
/// ``ReplyRecorder`` apply the replies to the peer's tables.
package final class MountForwarder: Sendable {
  /// The COMPOUNDs that the peer has sent to the MDS on behalf of mounts.
  package let relayed: Fallbacks<RelayReason>
  let sessions: SessionService
  let lease: DirectoryLease
  let operations: MountOperations
  let delegator: Delegator
  let recognizer: MountRecognizer
  let registry: MountRegistry
  private let client: MetadataClient
  private let distance: StorageDistance

  var store: MountStore { lease.store }

  init(
    client: MetadataClient, distance: StorageDistance, sessions: SessionService,
    operations: MountOperations, delegator: Delegator, recognizer: MountRecognizer,
    registry: MountRegistry, logger: Logger
  ) {
    self.client = client
    lease = client.directories
    self.distance = distance
    self.sessions = sessions
    self.operations = operations
    self.delegator = delegator
    self.recognizer = recognizer
    self.registry = registry
    relayed = Fallbacks(
      "relayed a mount's call to the MDS; the troubleshooting guide has the reasons", logger: logger
    )
  }

  func makeRelay(for connection: RPCConnection) -> Relay {
    Relay(for: connection, client: client, delegator: delegator)
  }

  /// Sends a COMPOUND to the MDS and records the reply. Call it on the relay's event loop.
  /// - Returns: the argument for `Relay.cancel`.
  @discardableResult
  func send(
    _ compound: Forwarding, as credential: OpaqueAuth, by sender: Sender, on relay: Relay,
    _ reason: RelayReason,
    completion: @escaping @Sendable (Result<[ByteBuffer], RPCCallError>) -> Void
  ) -> Relay.Number {
    relayed.record(reason, level: reason.isRoutine ? .debug : .info)
    let epoch = lease.withCache { $0.epoch }
    let path = compound.path(in: relay.session, isMDSFar: distance.isMDSFar)
    return relay.send(compound.pieces, as: credential, over: path) { [self] result in
      var locked: NfsFh4?
      let reply = result.map { response in
        if case let export = response.statement.admitted, export != 0 {
          lease.withCache { $0.admit(sender.caller, to: export, epoch: epoch) }
        }
        var recorder = ReplyRecorder(response, to: compound, by: sender, self)
        let reply = recorder.run()
        if let id = recorder.boundSession { relay.shareConnection(with: registry.session(id)) }
        locked = recorder.handle
        return reply
      }
      guard (try? result.get())?.statement.lock != nil, let id = compound.sessionid else {
        return completion(reply)
      }
      delegator.endOutdated(of: id.high, locked: locked) { [loop = relay.connection.eventLoop] in
        if loop.inEventLoop { completion(reply) } else { loop.execute { completion(reply) } }
      }
    }
  }

  /// Renews a client's lease at the MDS.
  func renew(_ session: MountSession, _ arguments: SEQUENCE4args, on relay: Relay) {
    var builder = CompoundBuilder(minorversion: session.minorversion)
    builder.append(SEQUENCE.self, arguments)
    guard relay.connection.channel.isActive else { return session.endRenewal(isBehind: false) }
    let compound = Forwarding(builder.finish())
    relay.connection.eventLoop.execute { [self] in
      send(compound, as: .none, by: Sender(.server(for: .unknown)), on: relay, .renewal) {
        let status = try? CompoundResults($0.get().joined()).status
        session.endRenewal(isBehind: status == .NFS4ERR_SEQ_MISORDERED)
      }
    }
  }

  /// Gets the MDS's statement on an open that a call needs.
  /// - Parameter completion: called on any thread.
  func reopen(
    _ key: MountOpen.Key, for ticket: SlotTicket, completion: @escaping @Sendable () -> Void
  ) {
    assert(key.clientid == ticket.clientid)
    let waiter = Reopener.Waiter(key: key) { [self] hasClientEnded in
      if hasClientEnded { registry.endSessions(of: key.clientid) }
      completion()
    }
    lease.reopener.ask(waiter, in: .init(session: ticket.sessionid, number: ticket.slotid))
  }
}
