import ClusterRPC
import ClusterWire
import Coherence
import Logging
import NFSSessions
import NFSv4
import NIOCore
import NIOPosix
import ONCRPC
import PeerCache
import RPC
import Supervision
import Support
import Synchronization
import Telemetry
import VFS
import XDR

/// The peer's NFS server, for clients with layouts (RFC 8881 §13.6) and for mounts on its node.
///
///     connection ─▶ session ─▶ operations ─┬─ done ─▶ reply
///                                  ▲       ├─ park ─▶ grant, data, directory or lease ─┐
///                                  │       └─ relay ─▶ MDS ─▶ reply                    │
///                                  └───────────────────────────────────────────────────┘
///
/// A call runs on the event loop of its connection, and no thread waits for it. A parked operation
/// starts again with all its checks, and its reply is queued in the same turn as those checks.
///
/// A READ with a layout either returns correct data, or fails with a status that makes the Linux
/// client drop its layout and read from the MDS immediately, or has its connection closed. It never
/// fails with NFS4ERR_IO, NFS4ERR_DELAY, NFS4ERR_BAD_STATEID, NFS4ERR_EXPIRED or NFS4ERR_OPENMODE,
/// which make the client return an error, sleep, or send every READ twice.
package final class PeerNFSService: RPCService {
  struct Limits: Sendable {
    /// How long a call may wait without progress before it falls back to the MDS. A client never
    /// times out on a data server that keeps the connection open.
    var preparation = Duration.seconds(6)
    /// How long a call may wait in all. It leaves time to relay a mount's call within Linux's
    /// default `timeo` of 60 seconds.
    var longestWait = Duration.seconds(40)
    /// The same for a READ with a layout, which is not relayed afterwards. A longer time lets more
    /// clients queue behind a slow link, and lets their READs delay a layout's recall for longer.
    /// It must stay below the default lease, after which the MDS revokes a recalled layout.
    var longestLayoutWait = Duration.seconds(80)
    /// The further time for blocks that responsive peers are passing along. If the end of a long
    /// chain fell back instead, the MDS would send a copy to each of those readers.
    var chainWait = Duration.seconds(10)
    /// The maximum number of bytes that one READ returns.
    var readBytes = 1 << 20
    /// How long a client may accept no reply data before the kernel resets its connection. This
    /// works even if this process is stalled.
    var silence = TimeAmount.seconds(5)
  }

  package let sessions: SessionService
  package let mounts: MountServer
  let grants: GrantStore
  let broker: GrantBroker
  package let reader: ObjectReader
  let control: ControlLoop
  private let distance: StorageDistance
  let counters: PeerCounters
  package let fallbacks: Fallbacks<ReadFallback>
  let limits = Limits()
  private let problems: ProblemTracker
  private let members: BlockCalls
  private let connectionCount = Atomic<Int>(0)
  private let clients = ThreadSpecificVariable<ClientConnections>()

  package init(
    mounts: MountServer, grants: GrantStore, broker: GrantBroker, members: BlockCalls,
    counters: PeerCounters, problems: ProblemTracker, logger: Logger
  ) {
    self.mounts = mounts
    sessions = mounts.sessions
    reader = mounts.reader
    control = mounts.reader.control
    distance = mounts.reader.distance
    self.grants = grants
    self.broker = broker
    self.members = members
    self.counters = counters
    self.problems = problems
    fallbacks = Fallbacks(
      "refused a READ, so the client reads from the MDS; the troubleshooting guide has the reasons",
      logger: logger)
  }

  /// Updates `PeerCounters.backlogBytes` for the clients of the current event loop.
  package func measureBacklog() {
    guard let growth = clients.currentValue?.backlogGrowth() else { return }
    counters.localBacklogBytes.wrappingAdd(growth.local, ordering: .relaxed)
    counters.backlogBytes.wrappingAdd(growth.remote, ordering: .relaxed)
  }

  // MARK: Connections

  package func opened(_ connection: RPCConnection) {
    connectionCount.wrappingAdd(1, ordering: .relaxed)
    members.opened(connection)
    guard !mounts.connections.isCutOff(connection) else {
      return mounts.connections.turnAway(connection)
    }
    connection.enableZeroCopy()
    connection.resetWhenStalled(for: limits.silence)
  }

  package func closed(_ connection: RPCConnection) {
    connectionCount.wrappingSubtract(1, ordering: .relaxed)
    if let relay = clients.currentValue?.remove(connection) {
      // Free the slots, because the client retries these calls on its next connection.
      for call in relay.waitingCalls.compactMap({ $0.take() }) {
        sessions.release(call.run)
        // Nothing is sent, but only a reply returns the call's share of the memory budget.
        call.reply(.systemErr)
      }
      mounts.connections.close(relay)
    }
    members.closed(connection)
    sessions.connectionClosed(connection.id)
  }

  package func received(_ call: RPCCall, on connection: RPCConnection) {
    if call.prog == BlockProtocol.program {
      return members.received(call, on: connection)
    }
    guard call.prog == NFS4.program else { return connection.reply(to: call, .progUnavail) }
    guard call.vers == NFS4.version else {
      return connection.reply(to: call, .progMismatch(low: NFS4.version, high: NFS4.version))
    }
    switch call.proc {
    case NFS4.PROC_NULL: connection.reply(to: call, .success)
    case NFS4.PROC_COMPOUND: compound(call, on: connection)
    default: connection.reply(to: call, .procUnavail)
    }
  }

  private func entry(of connection: RPCConnection) -> ClientConnections.Entry {
    clients.value(making: ClientConnections.init)[connection]
  }

  private func relay(for connection: RPCConnection) -> Relay {
    let entry = entry(of: connection)
    let relay = entry.relay ?? mounts.forwarder.makeRelay(for: connection)
    entry.relay = relay
    return relay
  }

  // MARK: Sessions

  private func compound(_ request: RPCCall, on connection: RPCConnection) {
    guard connection.channel.isActive else { return connection.reply(to: request, .systemErr) }
    let principal: RPCPrincipal
    do throws(AuthStat) {
      principal = try request.principal()
    } catch {
      return connection.reply(to: request, .authError(error))
    }
    let entry = entry(of: connection)
    if entry.idle?.context.sender.caller.principal != principal { entry.idle = nil }
    var call = entry.idle.take() ?? makeCall(request, by: principal, on: connection)
    start(call, with: request)
    guard isKnownUniquelyReferenced(&call) else { return }
    call.end()
    entry.idle = call
  }

  private func makeCall(
    _ request: RPCCall, by principal: RPCPrincipal, on connection: RPCConnection
  ) -> Call {
    let caller = Caller(
      principal: principal,
      address: connection.remoteHost, isPrivileged: members.isPrivileged(connection),
      member: connection.identity.member?.id, transport: connection.identity.transport)
    return Call(
      request, by: caller, on: connection, in: sessions.makeRun(for: caller, on: connection.id))
  }

  private func start(_ call: Call, with request: RPCCall) {
    guard call.begin(request) else { return call.reply(.garbageArgs) }
    guard call.run.decoder.nextUInt32 != NfsOpnum4.OP_SEQUENCE.rawValue,
      call.context.caller.member == nil, call.run.remainingOperations == 1,
      let operation = Operations(request.arguments).first(where: { _ in true })
    else { return enterSession(call) }
    mounts.recognizer.isForMount(operation, by: call.context.caller, on: call.connection) {
      [self] isMount in
      guard call.connection.channel.isActive else { return call.reply(.systemErr) }
      guard isMount else { return enterSession(call) }
      guard let id = operation.arguments(DESTROY_SESSION.self)?.sessionid else {
        return relayWithoutSlot(call, .session)
      }
      // DESTROY_CLIENTID follows, and Linux waits a second if the MDS still has the client's state.
      mounts.lease.reopener.flush()
      mounts.delegator.endAll(of: id.high) { [self] in
        call.connection.eventLoop.execute { [self] in
          guard call.connection.channel.isActive else { return call.reply(.systemErr) }
          relayWithoutSlot(call, .session)
        }
      }
    }
  }

  private func restart(_ call: Call) { start(call, with: call.request) }

  private func relayWithoutSlot(_ call: Call, _ reason: RelayReason) {
    let relay = relay(for: call.connection)
    relay.sessionlessCount += 1
    var compound = Forwarding(call.request.arguments)
    try? compound.translate()
    mounts.forwarder.send(
      compound, as: call.request.relayedCredential, by: call.context.sender, on: relay, reason
    ) { reply in
      relay.sessionlessCount -= 1
      call.connection.reply(to: call.request, with: reply)
    }
  }

  /// Sends the session layer's reply to a call, unless the MDS may have a better one. A new leader
  /// replies to the changes that its predecessor has made, although their session has ended. After
  /// NFS4ERR_BADSESSION from the peer, the client would make such a change a second time.
  private func reply(_ results: [ByteBuffer], to call: Call) {
    guard results.first?.peekInteger(as: UInt32.self) == Nfsstat4.NFS4ERR_BADSESSION.rawValue,
      call.context.caller.member == nil, case let forwarding = Forwarding(call.request.arguments),
      forwarding.outlastsSession, let id = forwarding.sessionid
    else { return call.reply(.success, results) }
    mounts.recognizer.isFormerSession(id, on: call.connection) { [self] isFormer in
      guard isFormer, call.connection.channel.isActive else { return call.reply(.success, results) }
      relayWithoutSlot(call, .endedSession)
    }
  }

  /// Runs a call's first operation, and then the others.
  private func enterSession(_ call: Call) {
    let context = call.context
    if case .reply(let results) = sessions.start(&call.run, now: context.now) {
      return reply(results, to: call)
    }
    guard let ticket = call.run.ticket else { return call.reply(.systemErr) }
    context.clientid = ticket.clientid
    call.relay = ticket.isAdopted ? call.relay ?? relay(for: call.connection) : nil
    context.mount = call.relay.flatMap { mounts.connections.session(ticket.sessionid, on: $0) }
    guard let mount = context.mount, let relay = call.relay else {
      return isForMount(call.run) ? replaceSession(of: call) : advance(call)
    }
    // A client that only renews its lease must learn of an MDS restart within the grace period.
    let isInDoubt =
      !mount.admitCall(on: relay, at: context.now)
      || call.run.remainingOperations == 0 && !relay.isConnected
      || ticket.isRetry && !Forwarding(call.request.arguments).isReadOnly
    context.isInDoubt = isInDoubt && !isForLayout(call.run)
    if context.isInDoubt, pinnedOpen(firstHandle(of: call.run), call) == nil {
      mounts.counters.calls.add(1, ordering: .relaxed)
      return divert(call, .relay(.session))
    }
    advance(call)
    if !context.hasLayout { mounts.counters.calls.add(1, ordering: .relaxed) }
  }

  /// Whether a filehandle was issued for a data server, although perhaps not for this one.
  private func isFromLayout(_ handle: NfsFh4) -> Bool {
    !ObjectName.isFilehandle(handle.bytes) || grants.isRoutedHere(handle)
  }

  private func isForLayout(_ run: CompoundRun) -> Bool {
    firstHandle(of: run).map(isFromLayout) ?? false
  }

  private func firstHandle(of run: CompoundRun) -> NfsFh4? {
    var decoder = run.decoder
    guard run.remainingOperations > 0, (try? decoder.uint32()) == NfsOpnum4.OP_PUTFH.rawValue
    else { return nil }
    return try? NfsFh4(from: &decoder)
  }

  private func pinnedOpen(_ handle: NfsFh4?, _ call: Call) -> (MountOpen, Pin)? {
    guard let handle else { return nil }
    return mounts.store.withTable { $0.pinned(handle, for: call.context) }
  }

  private func isForMount(_ run: CompoundRun) -> Bool {
    guard run.remainingOperations > 0, !isForLayout(run) else { return false }
    let first = run.decoder.nextUInt32.flatMap(NfsOpnum4.init)
    // A mount can outlast `serve.metadata`, but no new one starts without it.
    return first == .OP_PUTFH
      || [.OP_PUTROOTFH, .OP_PUTPUBFH].contains(first) && mounts.lease.exports?.isEmpty != true
  }

  /// Handles a mount's call in a session of this data server. Linux uses one session for a mount
  /// and a data server at the same address, whichever came first. The peer ends that session, and
  /// the client's recovery creates one at the MDS, which serves both purposes.
  private func replaceSession(of call: Call) {
    let waiting = WaitingCall(call)
    mounts.recognizer.gate.check(call.connection) { isOnNode in
      waiting.resume { [self] call in
        let caller = call.context.caller
        let clientid = call.context.clientid
        guard let isOnNode else { return divert(call, .fail(.NFS4ERR_DELAY)) }
        guard isOnNode, caller.member == nil else {
          mounts.counters.refused.add(1, ordering: .relaxed)
          problems.logger.audit(.hostRefused, by: caller, object: "the mounts of this node")
          return divert(call, .fail(.NFS4ERR_ACCESS))
        }
        if let client = sessions.withTable({ $0.client(clientid) }) {
          mounts.recognizer.expect(client.owner)
        }
        sessions.cutOff(clientid)
        restart(call)
      }
    }
  }

  // MARK: Operations

  /// Runs a call's remaining operations, until it has a reply or has to wait.
  private func advance(_ call: Call) {
    if let detour = perform(&call.run, call.context) { divert(call, detour) } else { reply(call) }
    if distance.isAnyFar, let relay = call.relay { mounts.directories.lookAhead(on: relay) }
  }

  /// Runs operations until one takes a detour. Through `inout`, reading `run` does not copy it.
  private func perform(_ run: inout CompoundRun, _ context: Call.Context) -> Detour? {
    if run.remainingOperations > 0 { control.recordActivity() }
    var detour: Detour?
    while run.remainingOperations > 0 {
      let mark = run.mark
      run.step { opnum, run, encoder throws(OperationFailure) in
        try perform(opnum, &run, context, &encoder, detour: &detour)
      }
      guard detour == nil else {
        run.rewind(to: mark)
        break
      }
      if context.hasLoaded { context.loaded = nil }
      context.hasUsedGrant = false
    }
    return detour
  }

  /// - Parameter detour: set if the operation's results must be discarded.
  private func perform(
    _ opnum: NfsOpnum4, _ run: inout CompoundRun, _ context: Call.Context,
    _ encoder: inout XDREncoder, detour: inout Detour?
  ) throws(OperationFailure) {
    let isMount = context.mount != nil
    guard opnum == .OP_PUTFH || opnum == .OP_READ || isMount && !context.hasLayout else {
      // This status makes the Linux client send the operation to the MDS instead.
      if opnum == .OP_WRITE || opnum == .OP_COMMIT {
        try run.refuse(opnum, .NFS4ERR_PNFS_NO_LAYOUT)
      }
      guard !isMount, try sessions.performSessionOperation(opnum, &run, &encoder) else {
        return try run.refuse(opnum)
      }
      return
    }
    do throws(Detour) {
      switch opnum {
      case .OP_PUTFH:
        let handle = try run.arguments(PUTFH.self).object
        context.set(handle, hasLayout: !isMount || isFromLayout(handle))
        if context.hasLayout { try check(handle) }
        guard context.hasLayout || !context.sender.usesKerberos else {
          throw .fail(.NFS4ERR_WRONGSEC)
        }
      case .OP_READ:
        try read(run.arguments(READ.self), context, &run.meter).encode(to: &encoder)
      case .OP_READ_PLUS:
        let wanted = try run.arguments(READ_PLUS.self)
        let arguments = READ4args(
          stateid: wanted.stateid, offset: wanted.offset, count: wanted.count)
        let results = try read(arguments, context, &run.meter)
        // Holes are sent as zeros, in one data segment.
        let segments = results.data.contains { $0.readableBytes > 0 } ? [results.data] : []
        encoder.bool(results.eof)
        encoder.array(segments) { data, encoder in
          DataContent4.NFS4_CONTENT_DATA.encode(to: &encoder)
          encoder.uint64(wanted.offset)
          encoder.opaqueSlices(data)
        }
      default: try mounts.operations.perform(opnum, &run, context, &encoder)
      }
    } catch {
      if case .fail(let status) = error { throw OperationFailure(status) }
      detour = error
    }
  }

  /// Checks that a filehandle belongs to the current registration. A data server filehandle is the
  /// registration's 8-byte routing cookie, possibly a `SignedGrant`, and the MDS filehandle.
  private func check(_ handle: NfsFh4) throws(Detour) {
    guard handle.bytes.readableBytes > 8 else { throw .fail(.NFS4ERR_BADHANDLE) }
    guard grants.isRoutedHere(handle) else { throw .fallBack(.outdatedLayout, .NFS4ERR_STALE) }
  }

  private func read(
    _ arguments: READ4args, _ context: Call.Context, _ meter: inout CompoundMeter
  ) throws(Detour) -> READ4resok {
    let count = min(Int(arguments.count), limits.readBytes)
    if !context.hasLayout, var data = try mounts.operations.pinnedData(context) {
      data.moveReaderIndex(forwardBy: Int(min(arguments.offset, UInt64(data.readableBytes))))
      let slice = data.readSlice(length: min(count, data.readableBytes)) ?? ByteBuffer()
      return READ4resok(eof: data.readableBytes == 0, data: [slice])
    }
    let source = try source(arguments.stateid, context)
    let (range, isEOF) = source.contents.range(offset: arguments.offset, count: count)
    let read = try reader.read(source.contents.object, range, by: source.reader, context)
    guard let slices = read.slices else { throw .fallBack(.blockUnavailable) }
    let bytes = reader.deliver(read, of: source.contents.handle)
    // A READ that waited for the same bytes as another one does not have the latency of RAM.
    context.reads[max(bytes.farthest, read.awaited)] += 1
    meter.exportID = source.contents.handle.exportID
    meter.readBytes += bytes.total
    return READ4resok(eof: isEOF, data: slices)
  }

  /// Decides whether the caller may read the current file with a stateid, and which version.
  private func source(_ stateid: Stateid4, _ context: Call.Context) throws(Detour)
    -> ReadSource
  {
    let handle = try context.currentHandle()
    guard !context.hasLayout else { return ReadSource(try grant(handle, stateid, context)) }
    switch try mounts.operations.authority(stateid, context) {
    case .directory(let source): return source
    case .grant(let stateid):
      guard let cookie = grants.cookie else { throw .relay(.noLease) }
      let grant = try grant(handle, stateid, mountCookie: cookie, context)
      return try mounts.operations.source(grant, context)
    }
  }

  private func grant(
    _ handle: NfsFh4, _ stateid: Stateid4, mountCookie: UInt64? = nil, _ context: Call.Context
  ) throws(Detour) -> Grant {
    let caller = context.caller
    let now = context.now
    var key = GrantKey(
      client: context.clientid, stateid: stateid.other, handle: handle,
      principal: caller.principal, isPrivileged: caller.isPrivileged)
    key.mountCookie = mountCookie
    key.address = caller.address
    let hadGrant = exchange(&context.hasUsedGrant, with: true)
    let grant =
      grants.grant(for: key, now: now)
      ?? broker.signedGrant(
        for: key, from: caller.address, over: caller.transport ?? .plain, now: now)
    // A grant that has merely expired while the READ waited for data is requested again.
    let hasExpired = exchange(&context.grantExpiry, with: grant?.expires).map { $0 <= now } == true
    if let grant { return grant }
    guard grants.lease.isValid(now: now) else { throw .fallBack(.noLease) }
    throw hadGrant && !hasExpired
      ? .fallBack(.grantEnded) : .park(.grant(key, seqid: stateid.seqid))
  }

  // MARK: Waiting

  private func divert(_ call: Call, _ detour: Detour) {
    switch detour {
    case .fail(let status):
      call.fail(status)
      reply(call)
    case .park(let awaited): park(call, until: awaited)
    case .relay(let reason): relay(call, reason)
    case .fallBack(let reason, let status) where call.context.hasLayout:
      if reason != .outdatedLayout { counters.refused(status) }
      fallbacks.record(reason)
      divert(call, .fail(status))
    case .fallBack(let reason, _):
      if let handle = call.context.handle { mounts.operations.relayReads(of: handle) }
      relay(call, RelayReason(reason))
    }
  }

  private func park(_ call: Call, until awaited: Awaited) {
    let waiting = WaitingCall(call)
    let resume: @Sendable (Result<ObjectRead?, Detour>) -> Void = { result in
      waiting.resume { [self] call in
        // One block usually completes several READs, so batch their replies.
        call.connection.cork()
        switch result {
        case .success(let loaded):
          call.context.loaded = loaded
          if loaded != nil { call.context.loadedAt = call.context.now }
          if case .reopening(let key) = awaited { call.context.asked.append(key) }
          proceed(call)
        case .failure(let detour): divert(call, detour)
        }
      }
    }
    var (mayTimeOut, needsNetwork) = (true, true)
    switch awaited {
    case .grant(let key, let seqid): requestGrant(key, seqid: seqid, for: call, resume)
    case .data(let read):
      needsNetwork = call.relay != nil && !reader.isLocal(read)
      reader.load(read) { [mounts] result in
        if read.file.objectID.name?.kind == .bundle, case .success = result {
          mounts.counters.bundles.add(1, ordering: .relaxed)
        }
        resume(
          result.map { $0 }.mapError {
            .fallBack($0 == .versionGone ? .fileChanged : .blockUnavailable)
          })
      }
    case .directory(let name):
      reader.users.record(call.context.caller.principal, reading: .named(name))
      mounts.directories.load(name) { resume(.success(nil)) }
    case .verdict(let question):
      mounts.directories.ask(question, for: call) {
        resume($0 ? .success(nil) : .failure(.relay(.noLease)))
      }
    case .revalidation(let name, let since):
      mounts.directories.revalidate(name, since: since, on: call.relay) {
        resume($0 ? .success(nil) : .failure(.relay(.changed)))
      }
    case .lease: mounts.lease.afterNextSync { resume(.success(nil)) }
    case .window(let handle): mounts.operations.awaitWindow(of: handle) { resume(.success(nil)) }
    case .reopening(let key):
      // Like a relayed call, it waits for as long as the MDS is away.
      mayTimeOut = false
      if let ticket = call.run.ticket {
        mounts.forwarder.reopen(key, for: ticket) { resume(.success(nil)) }
      }
    }
    if mayTimeOut { limitWait(of: waiting, for: awaited, call.context) }
    guard needsNetwork else { return }
    // The MDS may have run a change that is being retried; see `relay` and `Relay.send`.
    let isNew = call.run.ticket?.isRetry == false && call.relay?.hasHadReply == true
    waiting.limitStalls { [reader, arguments = call.request.arguments] in
      guard isNew || !Forwarding(arguments).isChange else { return false }
      guard case .data(let read) = awaited else { return true }
      return MonotonicClock.now() - reader.lastProgress(of: read) >= MountSession.stallTime
    } giveUp: { [self] in
      delay($0)
    }
  }

  /// Makes a call fall back when its wait stops making progress. If a READ gave up while blocks
  /// still arrive, the MDS would send its data twice over a link that is already the limit.
  private func limitWait(of waiting: WaitingCall, for awaited: Awaited, _ context: Call.Context) {
    let earliest = (context.loadedAt ?? context.began) + limits.preparation
    let latest = context.began + (context.hasLayout ? limits.longestLayoutWait : limits.longestWait)
    let deadline: @Sendable () -> Instant = { [self] in
      var deadline = earliest
      if case .data(let read) = awaited {
        // Lost packets can stall a far link for seconds, and a relayed READ would cross it too.
        let isFar = reader.distance.roundTrip(to: read.file.id.export) > .zero
        if isFar, !reader.isLocal(read) { return latest }
        deadline = max(deadline, reader.lastProgress(of: read) + limits.preparation)
        if reader.awaitsPeers(read) { deadline += limits.chainWait }
      }
      return min(latest, deadline + control.slack)
    }
    waiting.resume(at: min(earliest, latest), postponedTo: deadline) { [self] call in
      counters.timedOut.wrappingAdd(1, ordering: .relaxed)
      divert(call, .fallBack(.timeout))
    }
  }

  /// Continues a call that has waited. If its session has ended meanwhile, SEQUENCE says so.
  private func proceed(_ call: Call) {
    guard call.context.mount?.hasEnded == true else { return advance(call) }
    restart(call)
  }

  private func delay(_ call: Call) {
    mounts.counters.delayed.add(1, ordering: .relaxed)
    divert(call, .fail(.NFS4ERR_DELAY))
  }

  private func requestGrant(
    _ key: GrantKey, seqid: UInt32, for call: Call,
    _ resume: @escaping @Sendable (Result<ObjectRead?, Detour>) -> Void
  ) {
    let caller = call.context.caller
    let hasLayout = call.context.hasLayout
    let connection = call.connection
    let known = sessions.withTable { $0.client(key.client)?.owner }
    guard let owner = hasLayout ? known : try? known?.relayed(by: mounts.member) else {
      return resume(.failure(.fallBack(.noGrant)))
    }
    // Copy the filehandle, so that the long-lived key does not retain the receive buffer.
    var local = key
    local.handle = key.handle.detached()
    // The MDS applies `clients` and `secure` to this address. Port 0 stands for a connection that
    // is privileged because it comes from a member.
    let isExempt = caller.isPrivileged && !connection.identity.hasReservedPort
    let port = isExempt ? 0 : UInt16(clamping: connection.remoteAddress?.port ?? .max)
    let from =
      Uaddr(host: connection.remoteHost, port: port)?.netaddr
      ?? Netaddr4(netid: Netaddr4.tcp, addr: Array("0.0.0.0.255.255".utf8))
    let credential = caller.principal.kerberos.map { .gss($0.xdr) } ?? call.request.cred
    broker.acquire(
      local,
      asking: PROXY_OPEN4args(
        fh: local.routedHandle, stateid: Stateid4(seqid: seqid, other: key.stateid), access: 1,
        client: owner, cred: credential.xdr, from: from)
    ) { [self] outcome in
      guard case .failure(let status) = outcome else { return resume(.success(nil)) }
      if status == .NFS4ERR_ACCESS, hasLayout {
        // If only some exports are secure, only the MDS knows the reason, and reports it.
        if !caller.isPrivileged, sessions.withTable({ $0.secureExports }) == .SECURE1_ALL {
          problems.reportUnprivileged(caller, using: "READ")
        } else {
          problems.logger.audit(.openRefused, by: caller, handle: key.routedHandle)
        }
      }
      let hasLease = grants.lease.isValid(now: MonotonicClock.now())
      resume(.failure(.fallBack(hasLease ? .noGrant : .noLease, status)))
    }
  }

  // MARK: Replying

  private func relay(_ call: Call, _ reason: RelayReason) {
    assert(!call.context.hasClosed, "the MDS would run the CLOSE again")
    guard let relay = call.relay else { return divert(call, .fail(.NFS4ERR_NOTSUPP)) }
    var compound = Forwarding(call.request.arguments)
    // A READ that the MDS does not serve would keep its place in `DirectWindows`.
    let closeWindow: @Sendable () -> Void = { [mounts, handle = call.context.handle] in
      guard reason == .loneReader, let handle else { return }
      mounts.operations.setDirect(false, isRead: true, for: handle)
    }
    do throws(Detour) {
      // The MDS may no longer have a file that is open here.
      if let (open, pin) = pinnedOpen(call.context.handle, call), !open.awaitsReclaim,
        !compound.mayReclaim
      {
        guard call.context.asked.contains(open.key) else { throw .park(.reopening(open.key)) }
        if open.verdict == .gone { compound.askAboutFileSystem(at: pin.file.source.directory) }
      }
      try compound.translate { [context = call.context] stateid, opnum throws(Detour) in
        guard opnum != .OP_DELEGRETURN else {
          mounts.delegator.forget(stateid, on: context.handle, of: context.clientid)
          return stateid
        }
        return try mounts.store.withTable { table throws(Detour) in
          try table.translate(stateid, for: opnum, context)
        }
      }
    } catch {
      closeWindow()
      return divert(call, error)
    }
    if compound.writes, call.context.now >= relay.nextWarning, !IOFlusher.isEnabled,
      call.connection.isFromThisHost
    {
      relay.nextWarning = call.context.now + .seconds(1)
      problems.report(Problem(.mountWritesMayHang, subject: "this host"), for: .seconds(600))
    }
    if let export = call.context.handle?.exportID, !compound.isChange {
      mounts.counters.relayed.withLock {
        $0[export, default: [:]][reason.rawValue, default: 0] += 1
      }
    }
    let waiting = WaitingCall(call)
    let message = mounts.forwarder.send(
      compound, as: call.request.relayedCredential, by: call.context.sender, on: relay, reason
    ) { [self] reply in
      let status: UInt32? = try? reply.get().first?.integer(at: 0)
      if status != Nfsstat4.NFS4_OK.rawValue { closeWindow() }
      guard let call = waiting.take(hasProgressed: true) else { return }
      sessions.release(call.run)
      call.connection.reply(to: call.request, with: reply)
    }
    // After NFS4ERR_DELAY the client sends a new call, which the MDS would run a second time.
    waiting.limitStalls { [isReadOnly = compound.isReadOnly, ticket = call.run.ticket] in
      (isReadOnly || ticket?.isRetry == false) && relay.cancel(message, evenIfSent: isReadOnly)
    } giveUp: { [self] in
      closeWindow()
      delay($0)
    }
  }

  private func reply(_ call: Call) {
    let context = call.context
    if !context.hasLayout, context.handle != nil {
      call.run.meter.exportID = context.id.export
      if call.run.status != .NFS4ERR_DELAY { call.relay?.hasAnswered = true }
    }
    if context.replacesServerCall, call.run.status != .NFS4ERR_DELAY {
      counters.sparedCalls.wrappingAdd(1, ordering: .relaxed)
    }
    if context.hasOpened || context.hasClosed { mounts.lease.reopener.schedule() }
    let results = sessions.close(&call.run)
    call.reply(.success, results)
    call.run.reuse(results)
    guard context.reads.total > 0 else { return }
    counters.took(MonotonicClock.now() - context.began, reads: context.reads)
  }

  package var tableSizes: [TableSize] {
    let local: [TableSize] = [
      TableSize("connections", connectionCount.load(ordering: .relaxed)),
      TableSize("grants", grants.count),
    ]
    let parts: [[TableSize]] = [
      sessions.withTable { $0.tableSizes }, broker.tableSizes, reader.blocks.tableSizes,
      mounts.tableSizes, sessions.traffic.tableSizes,
    ]
    return local + parts.joined()
  }
}

extension RPCCall {
  /// A peer cannot pass on Kerberos credentials. Linux uses them for the session of a mount with
  /// `sec=sys` too, and those calls need no identity.
  fileprivate var relayedCredential: OpaqueAuth { protection == nil ? cred : .none }
}

extension ReadSource {
  init(_ grant: Grant) {
    self.init(contents: FileContents(grant.file), reader: grant.clientid)
  }
}

extension ObjectReader {
  /// Returns a complete read for an operation, or parks the operation until there is one.
  func read(
    _ object: BlockFile, _ range: Range<UInt64>, by client: UInt64?, _ context: Call.Context
  ) throws(Detour) -> ObjectRead {
    if context.hasLoaded, let loaded = context.loaded, loaded.object == object,
      loaded.range == range
    {
      return loaded
    }
    if users.isWanted { users.record(context.caller.principal, reading: object.objectID) }
    guard let read = read(object, range, by: client) else { throw .fallBack(.blockUnavailable) }
    guard read.isComplete else { throw .park(.data(read)) }
    return read
  }
}

extension CompoundRun {
  /// Decodes the arguments of the running operation.
  /// - Throws: NFS4ERR_BADXDR.
  mutating func arguments<Op: NfsOperation>(_ operation: Op.Type) throws(Detour) -> Op.Arguments {
    guard let arguments = try? self.arguments(of: operation) else { throw .fail(.NFS4ERR_BADXDR) }
    return arguments
  }
}
