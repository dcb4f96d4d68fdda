import ClusterWire
import Glibc
import Logging
import NFSSessions
import NFSv4
import NIOCore
import NIOPosix
import ONCRPC
import PeerCache
import PeerDirectories
import RPC
import Supervision
import Support
import Synchronization
import Telemetry
import VFS

/// Counters for the NFS calls from clients that mount this peer.
package final class MountCounters: Sendable {
  /// The COMPOUNDs that mounts have sent in their sessions.
  package let calls = Atomic<Int>(0)
  /// The COMPOUNDs that were refused because they came from another node.
  package let refused = Atomic<Int>(0)
  /// The COMPOUNDs that got NFS4ERR_DELAY because too many others were stalled.
  package let delayed = Atomic<Int>(0)
  /// The directory objects that were loaded.
  package let directories = Atomic<Int>(0)
  /// The bundles that were loaded.
  package let bundles = Atomic<Int>(0)
  /// The relayed COMPOUNDs by export and reason, for `PeerReport.ExportCounts`.
  package let relayed = TableLock(BoundedCache<UInt32, [String: Int]>(capacity: 1024))
}

/// The part of ``PeerNFSService`` that concerns mounts on the peer's own node. It keeps track of their
/// sessions, which are the MDS's, and passes their calls to a ``Relay``.
package final class MountServer: Sendable {
  private struct State: Sendable {
    var sessions: [Sessionid4: MountSession] = [:]
    /// The owners of client IDs that the MDS has issued, until they have a session.
    var exchanged = BoundedCache<Clientid4, ClientOwner4>(capacity: 1024)
    /// The owners of clients whose next EXCHANGE_ID is for a mount, whatever its flags say.
    var expected = BoundedCache<[UInt8], Bool>(capacity: 1024)
    /// When each client of `store` was last seen to be alive.
    var seen: [Clientid4: Instant] = [:]
    /// The connections from ordinary ports that are exempt from the listener's memory budget.
    var exempt: Set<ConnectionID> = []
    /// The node's addresses and kinds of port whose mounts have been cut off in this outage.
    var cutOff: Set<Caller> = []
    /// The listening sockets on port 2049.
    var listeners: [Int32] = []
  }

  /// The maximum number of connections in `State.exempt`. It is the highest `nconnect` that
  /// Linux allows.
  private static let exemptLimit = 16
  /// How long port 2049 ignores connections after one was cut off. It must outlast the client's
  /// immediate attempt, and end well before TCP repeats that after a second.
  private static let pause = TimeAmount.milliseconds(250)
  /// The number of clients beyond which the peer keeps none whose lease has ended.
  private static let courtesyLimit = 16

  let member: MemberID
  let sessions: SessionService
  package let lease: DirectoryLease
  let reader: ObjectReader
  let operations: MountOperations
  let delegator: Delegator
  let gate: MountGate
  package let counters = MountCounters()
  /// The COMPOUNDs that the peer has sent to the MDS on behalf of mounts.
  package let relayed: Fallbacks<RelayReason>
  /// Whether other users are kept from port 2049. Otherwise only known clients may mount.
  let isPortProtected = Atomic(false)
  private let client: MetadataClient
  private let threads: NIOThreadPool
  private let state = TableLock(State())

  var store: MountStore { lease.store }

  /// - Parameters:
  ///   - directory: where to save the table of opens, unless the service manager provides a place.
  ///   - threads: for decoding directory objects.
  package init(
    member: MemberID, sessions: SessionService, client: MetadataClient, reader: ObjectReader,
    directory: String, threads: NIOThreadPool, problems: ProblemTracker, logger: Logger
  ) {
    self.member = member
    self.sessions = sessions
    self.client = client
    lease = client.directories
    self.reader = reader
    self.threads = threads
    delegator = Delegator(lease: lease, mds: client.session, sessions: sessions)
    operations = MountOperations(
      lease: lease, reader: reader, delegator: delegator, now: MonotonicClock.now)
    gate = MountGate(client: client)
    relayed = Fallbacks(
      "relayed a mount's call to the MDS; the troubleshooting guide has the reasons", logger: logger
    )
    lease.withView { $0.distance = reader.distance }
    let folder = RuntimeDirectory.path ?? directory
    store.restore("mounts-\(String(member.rawValue, radix: 16))", in: folder, problems: problems)
    for client in store.withTable({ $0.clients.values }) { accept(client, isRestored: true) }
  }

  /// Reads the files of the previous process's pins from the disk cache. Call it before any mount
  /// can connect. An open whose file is not there is left to the MDS.
  package func loadPins() async {
    let reads = store.withTable { $0.unloadedPins }.map { key, file in
      let contents = reader.contents(of: file, loaded: nil)
      let range = contents.range(offset: 0, count: Int(file.size)).range
      let read = reader.read(contents.object, range)
      return (key: key, read: read.flatMap { reader.isLocal($0) ? $0 : nil })
    }
    let loaded = TableLock<[MountOpen.Key: [ByteBuffer]?]>([:])
    for (key, read) in reads {
      let finish: @Sendable ([ByteBuffer]?) -> Void = { data in
        loaded.withLock { $0[key] = .some(data) }
      }
      if let read { reader.load(read) { finish(try? $0.get().slices) } } else { finish(nil) }
    }
    // The disk may hang.
    for _ in 0..<200 where loaded.withLock({ $0.count }) < reads.count {
      try? await Task.sleep(for: .milliseconds(10))
    }
    let all = loaded.withLock { $0 }
    store.withTable { table in for (key, _) in reads { table.loadPin(key, all[key] ?? nil) } }
  }

  // MARK: Clients and sessions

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

  private func owner(of clientid: Clientid4) -> ClientOwner4? {
    store.withTable { $0.clients[clientid]?.owner } ?? state.withLock { $0.exchanged[clientid] }
  }

  /// Starts to accept calls in a session that the MDS has created.
  func adopt(_ session: MountClient.Session, of clientid: Clientid4, by caller: Caller) {
    guard let owner = owner(of: clientid) else { return }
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
      state.exchanged[client.clientid] = nil
    }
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

  /// Returns the session of a call on a relay's connection.
  func session(_ id: Sessionid4, on relay: Relay) -> MountSession? {
    if relay.session?.id != id { relay.session = session(id) }
    if !relay.isExempt, relay.session?.isAdmitted == true { exempt(relay) }
    return relay.session
  }

  /// Lets a session's slots bound a connection's memory. The listener's budget would stop reading
  /// after some 30 stalled calls, and so block the cached reads behind them.
  private func exempt(_ relay: Relay) {
    let connection = relay.connection
    relay.isExempt =
      connection.identity.hasReservedPort
      || state.withLock { $0.exempt.count < Self.exemptLimit && $0.exempt.insert(connection.id).0 }
    guard relay.isExempt else { return }
    let slotCount = min(relay.session?.peerSlot ?? 0, SessionLimits.farSlots)
    connection.setCallsInFlight(max(RPCConnectionLimits().callsInFlight, Int(slotCount) * 3 / 2))
  }

  /// Ends a relay, because the client's connection has closed.
  func close(_ relay: Relay) {
    state.withLock { state in
      state.exempt.remove(relay.connection.id)
      if relay.isCutOff { state.cutOff.insert(origin(of: relay.connection)) }
    }
    relay.close()
  }

  /// Whether to close a new connection at once, because the MDS is still unreachable. Linux 6.1 to
  /// 7.2 start a soft call's timeout again if it expires while they are connected, however briefly.
  func isCutOff(_ connection: RPCConnection) -> Bool {
    state.withLock { $0.cutOff.contains(origin(of: connection)) } && client.isUnreachable
  }

  /// Closes a connection for which `isCutOff` holds, and delays the next one. Linux would connect
  /// again without a pause, and so be connected for most of the time.
  func turnAway(_ connection: RPCConnection) {
    setPaused(true)
    connection.eventLoop.scheduleTask(in: Self.pause) { [self] in setPaused(false) }
    connection.close()
  }

  /// Sets the sockets on which mounts connect. An earlier process may have left them paused.
  func setListeners(_ sockets: [Int32]) {
    if state.withLock({ exchange(&$0.listeners, with: sockets) }) != sockets { setPaused(false) }
  }

  private func setPaused(_ isPaused: Bool) {
    for socket in state.withLock({ $0.listeners }) { MountSocket.setPaused(isPaused, socket) }
  }

  private func origin(of connection: RPCConnection) -> Caller {
    Caller(
      principal: .none, address: connection.remoteHost,
      isPrivileged: connection.identity.hasReservedPort, member: connection.identity.member?.id)
  }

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

  // MARK: Relaying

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
    let path = compound.path(in: relay.session, isMDSFar: reader.distance.isMDSFar)
    return relay.send(compound.pieces, as: credential, over: path) { [self] result in
      var locked: NfsFh4?
      let reply = result.map { response in
        if case let export = response.statement.admitted, export != 0 {
          lease.withCache { $0.admit(sender.caller, to: export, epoch: epoch) }
        }
        var recorder = ReplyRecorder(response, to: compound, by: sender, self)
        let reply = recorder.run()
        if let id = recorder.boundSession { relay.shareConnection(with: session(id)) }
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

  /// The number of delegations that the peer has given to its mounts.
  package var grantedDelegationCount: Int { delegator.grantedCount.load(ordering: .relaxed) }

  /// Leaves the mounts' opens to the next process, which may be of the previous release.
  package func handOver() { store.handOver() }

  /// Ends the mounts' delegations, because the peer is about to exit.
  package func endDelegations() async { await delegator.stop() }

  /// Renews a client's lease at the MDS.
  private func renew(_ session: MountSession, _ arguments: SEQUENCE4args, on relay: Relay) {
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
      if hasClientEnded { endSessions(of: key.clientid) }
      completion()
    }
    lease.reopener.ask(waiter, in: .init(session: ticket.sessionid, number: ticket.slotid))
  }

  // MARK: Directory objects

  /// Asks the MDS for the rights of a call's user, and records the reply. Call it on the call's
  /// event loop.
  /// - Parameter completion: called with false if the MDS is not reachable.
  func ask(_ question: ADMIT1args, for call: Call, completion: @escaping @Sendable (Bool) -> Void) {
    ask(question, for: call.context.caller, as: call.request.cred, on: call.relay) {
      completion($0 != nil)
    }
  }

  private func ask(
    _ question: ADMIT1args, for caller: Caller, as credential: OpaqueAuth, on relay: Relay?,
    completion: @escaping @Sendable (ADMIT1res?) -> Void
  ) {
    guard let relay, relay.isConnected else { return completion(nil) }
    let epoch = lease.withCache { $0.epoch }
    _ = relay.send([question.xdr], to: .ADMIT, as: credential) { [lease] result in
      guard let response = try? result.get(), let verdict = try? ADMIT1res(xdr: response.results)
      else { return completion(nil) }
      let sentAt = response.sentAt
      let now = MonotonicClock.now()
      lease.withCache {
        $0.record(verdict, to: question, for: caller, epoch: epoch, sentAt: sentAt, now: now)
      }
      completion(verdict)
    }
  }

  /// Asks the MDS to check a remote directory, and records the reply. Call it on the relay's event
  /// loop.
  /// - Parameter completion: called with whether the object is current.
  func revalidate(
    _ name: ObjectName, since: Instant, on relay: Relay?,
    completion: @escaping @Sendable (Bool) -> Void
  ) {
    guard let relay, relay.isConnected else { return completion(false) }
    let sentAt = MonotonicClock.now()
    let arguments = REVALIDATE1args(name, maxAge: sentAt - since)
    _ = relay.send([arguments.xdr], to: .REVALIDATE, as: .none) { [lease] result in
      let age = try? REVALIDATE1res(xdr: result.get().results).ageMilliseconds
      if let age {
        lease.withCache { $0.recordCheck(of: name, sentAt: sentAt, age: .milliseconds(age)) }
      }
      completion(age != nil)
    }
  }

  /// Sends the requests that calls are likely to need soon. Call it on the relay's event loop.
  func lookAhead(on relay: Relay, after loaded: ObjectName? = nil) {
    @Sendable func proceed(after name: ObjectName) {
      relay.connection.eventLoop.execute { self.lookAhead(on: relay, after: name) }
    }
    for request in lease.withView({ $0.takeLookahead(after: loaded) }) {
      switch request {
      case .check(let name, let since): revalidate(name, since: since, on: relay) { _ in }
      case .load(let name): load(name, isDemand: false) { proceed(after: name) }
      case .admit(let name, let id, let caller):
        let question = ADMIT1args(
          object: name.directory, directory: name.directory, permissionClass: id)
        ask(question, for: caller, as: caller.credential, on: relay) { [self] verdict in
          guard verdict?.admission == .granted else { return proceed(after: name) }
          load(name, isDemand: false) { proceed(after: name) }
        }
      }
    }
  }

  /// Loads a directory object into the cache, or records that it is not available.
  /// - Parameter completion: called on any thread.
  func load(_ name: ObjectName, isDemand: Bool = true, completion: @escaping @Sendable () -> Void) {
    reader.loadWhole(reader.directory(name), isDemand: isDemand) { [self] body in
      threads.submit { [self] _ in
        defer { completion() }
        // Another call may have waited for the same object.
        guard case .missing(name) = lookup(name.directory, part: name.part) else { return }
        let directory = body.flatMap { try? DirectoryObject(xdr: $0) }
          .flatMap { Directory($0, named: name) }
        if let directory {
          counters.directories.add(1, ordering: .relaxed)
          reader.recordClass(directory.file.permissions, of: reader.directory(name))
        }
        lease.insert(directory, named: name)
        guard isDemand, name.part == 0 else { return }
        lease.withCache { $0.demand.charge(directory?.totalEntryCount, to: name.directory) }
      }
    }
  }

  private func lookup(_ directory: NfsFh4, part: UInt32) -> DirectoryCache.Lookup {
    lease.withCache { $0.directory(directory, part: part, now: MonotonicClock.now()) }
  }

  /// Loads all parts of a directory ahead of their first use. Not every directory has any.
  /// - Parameter file: the filehandle of an entry, at whose part to stop.
  /// - Returns: that entry, if a part lists it.
  package func warm(_ directory: NfsFh4, until file: NfsFh4?) async -> ListedFile? {
    await lease.catchUp()
    var part = UInt32(0)
    var lastPart = 0
    while part <= lastPart, !Task.isCancelled {
      // If the directory has changed meanwhile, its new head comes first.
      for _ in 0..<2 {
        guard case .missing(let name) = lookup(directory, part: part) else { break }
        await withCheckedContinuation { done in
          load(name, isDemand: !reader.distance.isAnyFar) { done.resume() }
        }
      }
      guard case .found(let object) = lookup(directory, part: part) else { return nil }
      if let entry = file.flatMap({ object.byHandle[$0] }) { return entry }
      lastPart += object.pages.count + DirectoryObject.shardCount(pageCount: object.pages.count)
      part += 1
    }
    return nil
  }

  // MARK: Maintenance

  /// Renews the MDS leases of active clients and removes expired clients. Call it about once a
  /// second.
  package func expire(now: Instant) {
    sessions.expire()
    operations.expire(now: now)
    lease.withView { view in
      view.lookahead.expire(now: now)
      view.cache.demand.expire(now: now)
    }
    lease.reopener.expire(now: now)
    store.withTable { $0.savePins(openedBefore: now - MountTable.savingDelay) }
    store.maintain()
    var seen = state.withLock { state in
      state.exchanged.expire(unusedFor: .seconds(300), now: now)
      state.expected.expire(unusedFor: .seconds(300), now: now)
      return state.seen
    }
    for session in state.withLock({ Array($0.sessions.values) }) {
      let lastCall = sessions.withTable { $0.client(session.clientid)?.renewed } ?? .zero
      seen[session.clientid] =
        session.isWaiting ? now : max(lastCall, seen[session.clientid] ?? now)
      if let (relay, arguments) = session.beginRenewal(lastCall: lastCall, now: now) {
        renew(session, arguments, on: relay)
      }
    }
    // The lease of such a client has ended by now, unless the MDS is away and the client waits for
    // it.
    let isAway = client.session.connection == nil
    let limit = now - max(.seconds(60), lease.leaseTime * 2)
    for (clientid, time) in seen where time < limit && !isAway {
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
      if !isAway { state.cutOff = [] }
      state.seen.merge(isAway ? seen.mapValues { _ in now } : seen, uniquingKeysWith: max)
      state.seen = state.seen.filter { known[$0.key] != nil || $0.value > now }
    }
  }

  var tableSizes: [TableSize] {
    let (clients, opens) = store.withTable { ($0.clients.count, $0.opens.count) }
    let (pins, unsettled) = store.withTable { ($0.pinCount, $0.unsettled.count) }
    let pending = state.withLock { $0.exchanged.count + $0.expected.count }
    return lease.withCache { $0.tableSizes } + [
      TableSize("mount_clients", clients + pending), TableSize("mount_open_files", opens),
      TableSize("mount_pins", pins), TableSize("mount_unsettled", unsettled),
      TableSize("mount_delegations", delegator.count),
      TableSize("mount_reads", lease.reopener.readCount),
      TableSize("directory_lookahead", lease.withView { $0.lookahead.count }),
      TableSize("mount_addresses", gate.count),
      TableSize("mount_unavailable_files", operations.unavailableCount),
      TableSize("mount_relayed_exports", counters.relayed.withLock { $0.count }),
    ] + reader.tableSizes
  }
}
