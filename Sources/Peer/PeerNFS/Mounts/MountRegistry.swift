import NFSSessions
import NFSv4
import Support
import VFS

/// The clients that mount this peer, and their sessions. The MDS creates those sessions, and the
/// peer accepts calls in them until they end or their client falls silent.
package final class MountRegistry: Sendable {
  private struct State: Sendable {
    var sessions: [Sessionid4: MountSession] = [:]
    /// When each client of `store` was last seen to be alive.
    var seen: [Clientid4: Instant] = [:]
  }

  /// The number of clients beyond which the peer keeps none whose lease has ended.
  private static let courtesyLimit = 16

  private let sessions: SessionService
  private let lease: DirectoryLease
  private let delegator: Delegator
  private let recognizer: MountRecognizer
  private let state = TableLock(State())

  private var store: MountStore { lease.store }

  init(
    sessions: SessionService, lease: DirectoryLease, delegator: Delegator,
    recognizer: MountRecognizer
  ) {
    self.sessions = sessions
    self.lease = lease
    self.delegator = delegator
    self.recognizer = recognizer
  }

  /// Starts to accept calls in the sessions that the previous process has saved.
  func acceptRestoredClients() {
    for client in store.withTable({ $0.clients.values }) { accept(client, isRestored: true) }
  }

  /// Starts to accept calls in a session that the MDS has created.
  func adopt(_ session: MountClient.Session, of clientid: Clientid4, by caller: Caller) {
    guard let owner = recognizer.owner(of: clientid) else { return }
    var client = MountClient(clientid: clientid, owner: owner, caller: caller)
    client.caller.principal = .none
    store.withTable { $0.add(session, of: client) }.forEach(endSession)
    client.sessions = [session]
    accept(client, isRestored: false)
  }

  private func accept(_ client: MountClient, isRestored: Bool) {
    let now = MonotonicClock.now()
    state.withLock { state in
      for session in client.sessions where state.sessions[session.id] == nil {
        state.sessions[session.id] = MountSession(session, of: client.clientid)
      }
      state.seen[client.clientid] = now
    }
    recognizer.recordSession(of: client.clientid)
    for case let session? in client.sessions.map({ session($0.id) }) {
      delegator.add(session, isRestored: isRestored)
    }
    sessions.withTable { table in
      for session in client.sessions {
        table.adopt(
          session.id, channel: session.channel, of: client.clientid, owner: client.owner,
          caller: client.caller, now: now)
      }
    }
  }

  /// Forgets a session that the MDS no longer has. Its client keeps its opens, to reclaim them.
  func endSession(_ id: Sessionid4) {
    sessions.withTable { $0.abandon(id) }
    guard let session = state.withLock({ $0.sessions.removeValue(forKey: id) }) else { return }
    session.end()
    delegator.endAll(of: session.clientid)
    store.withTable { $0.endSession(id, of: session.clientid) }
  }

  func endSessions(of clientid: Clientid4) {
    for session in store.withTable({ $0.clients[clientid]?.sessions }) ?? [] {
      endSession(session.id)
    }
  }

  func endClient(_ clientid: Clientid4) {
    endSessions(of: clientid)
    store.withTable { if $0.clients[clientid] != nil { $0.apply(.client(clientid, nil)) } }
  }

  /// Forgets a client that unmounts after the MDS has forgotten it. The MDS can then no longer
  /// check that the caller is that client.
  func endExpiredClient(_ clientid: Clientid4, for caller: Caller) {
    guard let creator = store.withTable({ $0.clients[clientid]?.caller }),
      caller.address == creator.address, caller.isPrivileged || !creator.isPrivileged
    else { return }
    endClient(clientid)
  }

  func session(_ id: Sessionid4) -> MountSession? { state.withLock { $0.sessions[id] } }

  /// Whether any client has a session. Linux destroys it at the last unmount.
  package var hasMounts: Bool { state.withLock { !$0.sessions.isEmpty } }

  /// Whether there is a client that has no mount here.
  package var hasLayoutClients: Bool {
    let mounting = Set(state.withLock { $0.sessions.values.map(\.clientid) })
    return sessions.withTable { table in table.clientCount > mounting.count(where: table.knows) }
  }

  /// Whether any client has a session, or is recovering from the loss of one.
  package var mayBeInUse: Bool { store.withTable { !$0.clients.isEmpty } }

  /// Whether such a client is not on this host, and so has mounted the `listen` address.
  package var hasRemoteClients: Bool {
    store.withTable { $0.clients.values.contains { $0.caller.address.scope != .host } }
  }

  /// Finds the active clients whose leases at the MDS are due, and removes expired clients.
  /// - Parameter renew: sends a SEQUENCE to the MDS.
  func expire(
    now: Instant, isMDSAway: Bool, renew: (MountSession, SEQUENCE4args, Relay) -> Void
  ) {
    var seen = state.withLock { $0.seen }
    for session in state.withLock({ Array($0.sessions.values) }) {
      let lastCall = sessions.withTable { $0.client(session.clientid)?.renewed } ?? .zero
      seen[session.clientid] =
        session.isWaiting ? now : max(lastCall, seen[session.clientid] ?? now)
      if let (relay, arguments) = session.beginRenewal(lastCall: lastCall, now: now) {
        renew(session, arguments, relay)
      }
    }
    // The lease of such a client has ended by now, unless the MDS is away and the client waits for
    // it.
    let limit = now - max(.seconds(60), lease.leaseTime * 2)
    for (clientid, time) in seen where time < limit && !isMDSAway {
      // The MDS keeps its state until another client wants it.
      let isKept = store.withTable { $0.clients.count < Self.courtesyLimit }
      guard isKept, limit - time < SessionLimits.courtesyTime else {
        endClient(clientid)
        continue
      }
      endSessions(of: clientid)
    }
    let known = store.withTable { $0.clients }
    delegator.expire(now: now) { id in store.withTable { $0.clients[id] != nil } }
    state.withLock { state in
      state.seen.merge(isMDSAway ? seen.mapValues { _ in now } : seen, uniquingKeysWith: max)
      state.seen = state.seen.filter { known[$0.key] != nil || $0.value > now }
    }
  }
}
