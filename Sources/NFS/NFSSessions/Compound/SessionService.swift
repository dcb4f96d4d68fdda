import NFSv4
import NIOCore
import ONCRPC
import Support
import Synchronization
import VFS
import XDR

/// Sessions and COMPOUND framing, shared by the MDS and the data servers. It handles a COMPOUND up
/// to the first role-specific operation and after the last one.
///
/// Thread-safe. `onDropped` notifies the role of removed clients and is called outside the lock.
public final class SessionService: Sendable {
  private let table: TableLock<SessionTable>
  private let now: @Sendable () -> Instant
  private let hasState: @Sendable (Clientid4) -> Bool
  private let mayReclaim: @Sendable (ClientRecord) -> Bool
  private let isNameTaken: @Sendable (ReclaimKey) -> Bool
  private let awaitsPrivilegedClient: @Sendable (_ ownerid: [UInt8]) -> Bool
  private let hasRun: @Sendable (CallID, _ fingerprint: UInt64, Caller) -> Bool
  private let onDropped: @Sendable ([ClientRecord]) -> Void
  private let onUnprivileged: @Sendable (Caller) -> Void
  public let limits: SessionLimits
  public let identity: ServerIdentity
  /// The statistics of the COMPOUNDs that have ended.
  public let traffic = TrafficCounters()

  /// How the caller should proceed with a request.
  public enum Opening: Sendable {
    /// Send this reply.
    case reply([ByteBuffer])
    /// Run the remaining operations and call `close`.
    case run(CompoundRun)
    /// The arguments are not a valid COMPOUND. Reply with GARBAGE_ARGS.
    case garbage
  }

  /// How the caller should proceed after `start`.
  public enum Start: Sendable {
    /// Run the remaining operations and call `close`.
    case run
    /// Send this reply.
    case reply([ByteBuffer])
    /// The request repeats one that is still running. Start again shortly, because Linux sleeps for
    /// 15 s after NFS4ERR_DELAY from SEQUENCE.
    case wait
  }

  /// - Parameters:
  ///   - now: a monotonic clock.
  ///   - hasState: whether a client still has opens, delegations or layouts; may be called with the
  ///     table locked.
  ///   - mayReclaim: whether a returning client held state when the server restarted; called with
  ///     the table locked.
  ///   - isNameTaken: whether another client with that name may still return after a restart;
  ///     called with the table locked.
  ///   - awaitsPrivilegedClient: whether a privileged client with that owner may still return after
  ///     a restart; called with the table locked.
  ///   - hasRun: whether a request in an unknown session is one that a previous leader has run.
  ///   - onUnprivileged: called when a request is refused because of its source port.
  ///   - onDropped: called with clients that expired, were destroyed or restarted.
  public init(
    identity: ServerIdentity, limits: SessionLimits = SessionLimits(),
    now: @escaping @Sendable () -> Instant,
    hasState: @escaping @Sendable (Clientid4) -> Bool,
    mayReclaim: @escaping @Sendable (ClientRecord) -> Bool = { _ in false },
    isNameTaken: @escaping @Sendable (ReclaimKey) -> Bool = { _ in false },
    awaitsPrivilegedClient: @escaping @Sendable (_ ownerid: [UInt8]) -> Bool = { _ in false },
    hasRun: @escaping @Sendable (CallID, _ fingerprint: UInt64, Caller) -> Bool = { _, _, _ in false
    },
    onUnprivileged: @escaping @Sendable (Caller) -> Void = { _ in },
    onDropped: @escaping @Sendable ([ClientRecord]) -> Void
  ) {
    self.table = TableLock(SessionTable(identity: identity, limits: limits))
    self.identity = identity
    self.limits = limits
    self.now = now
    self.hasState = hasState
    self.mayReclaim = mayReclaim
    self.isNameTaken = isNameTaken
    self.awaitsPrivilegedClient = awaitsPrivilegedClient
    self.hasRun = hasRun
    self.onUnprivileged = onUnprivileged
    self.onDropped = onDropped
  }

  /// Calls `body` with the table locked. The closure must neither block nor call out.
  public func withTable<Result>(_ body: (inout SessionTable) -> Result) -> Result {
    table.withLock { body(&$0) }
  }

  /// See `SessionTable.expire`. Call it about once a second.
  @discardableResult
  public func expire(courtesy: (ClientRecord) -> Duration = { _ in .zero }) -> [ClientRecord] {
    let now = now()
    traffic.expire(now: now)
    return (try? change { $0.expire(now: now, courtesy: courtesy) }) ?? []
  }

  /// Drops the courtesy clients among these, and returns whether there were any.
  @discardableResult
  public func endCourtesy(of clients: [Clientid4]) -> Bool {
    let hasDropped = try? change { table in
      for clientid in clients where !table.hasLease(clientid) { table.drop(clientid) }
      return !table.dropped.isEmpty
    }
    return hasDropped == true
  }

  /// Drops a client that does not reply to callbacks. See `SessionTable.cutOff`.
  public func cutOff(_ clientid: Clientid4) { try? change { $0.cutOff(clientid) } }

  /// - Returns: the clients that used the connection.
  @discardableResult
  public func connectionClosed(_ connection: ConnectionID) -> [Clientid4] {
    table.withLock { $0.connectionClosed(connection) }
  }

  // MARK: COMPOUND

  /// Whether a COMPOUND begins with an operation other than SEQUENCE. Such operations create and
  /// destroy clients and sessions, which can be slow for a client with a lot of state.
  public static func isOutsideSession(_ arguments: ByteBuffer) -> Bool {
    var decoder = XDRDecoder(arguments)
    // Skip the tag, the minor version and the operation count.
    guard (try? decoder.skipOpaque(limit: .max)) != nil, (try? decoder.uint64()) != nil,
      let number = decoder.nextUInt32
    else { return false }
    return number != NfsOpnum4.OP_SEQUENCE.rawValue
  }

  /// Combines `makeRun`, `CompoundRun.begin` and `start`. A retry of a running request gets
  /// NFS4ERR_DELAY.
  public func open(_ arguments: ByteBuffer, caller: Caller, connection: ConnectionID) -> Opening {
    var run = makeRun(for: caller, on: connection)
    guard run.begin(arguments) else { return .garbage }
    guard case .reply(let results) = start(&run, now: now()) else { return .run(run) }
    return .reply(results)
  }

  /// Returns a value in which a caller's COMPOUNDs can run, one after the other.
  public func makeRun(for caller: Caller, on connection: ConnectionID) -> CompoundRun {
    CompoundRun(
      caller: caller, connection: connection, maxResponseBytes: Int(limits.maxResponseBytes))
  }

  /// Runs a COMPOUND's first operation.
  /// - Parameters:
  ///   - now: the time on the service's clock.
  ///   - mayWait: whether the result may be `wait`.
  public func start(_ run: inout CompoundRun, now: Instant, mayWait: Bool = false) -> Start {
    guard (1...2).contains(run.minorversion) else {
      run.status = .NFS4ERR_MINOR_VERS_MISMATCH
      return .reply(close(&run))
    }
    guard run.operationCount > 0 else { return .reply(close(&run)) }
    guard run.decoder.nextUInt32 == NfsOpnum4.OP_SEQUENCE.rawValue else {
      run.step { opnum, run, encoder throws(OperationFailure) in
        try self.performOutsideSession(opnum, &run, &encoder)
      }
      return .reply(close(&run))
    }
    var verdict: SequenceVerdict?
    run.step { _, run, encoder throws(OperationFailure) in
      let arguments = try run.arguments(of: SEQUENCE.self)
      do throws(Nfsstat4) {
        verdict = try self.sequence(arguments, in: run, now: now)
      } catch {
        throw OperationFailure(error)
      }
      switch verdict {
      case .run(_, let resok), .uncached(let resok): resok.encode(to: &encoder)
      case .replay, .running, nil: throw OperationFailure(.NFS4ERR_DELAY)
      }
    }
    switch verdict {
    case .replay(let reply): return .reply(reply)
    case .uncached where run.operationCount == 1: return .reply(close(&run))
    case .uncached:
      run.step { _, _, _ throws(OperationFailure) in
        throw OperationFailure(.NFS4ERR_RETRY_UNCACHED_REP)
      }
      return .reply(close(&run))
    case .run(let ticket, _):
      run.enter(ticket)
      return .run
    case .running where mayWait: return .wait
    case .running, nil: return .reply(close(&run))
    }
  }

  /// - Parameter run: positioned after the arguments.
  private func sequence(_ arguments: SEQUENCE4args, in run: borrowing CompoundRun, now: Instant)
    throws(Nfsstat4) -> SequenceVerdict
  {
    let fingerprint = Self.fingerprint(
      operationCount: run.operationCount, requestBytes: run.requestBytes,
      principal: run.caller.principal, operations: arguments.cachethis ? run.decoder.remainder : nil
    )
    if !run.caller.isPrivileged {
      try checkPort(of: run.caller, for: .session(arguments.sessionid))
    }
    do throws(Nfsstat4) {
      return try table.withLock { table throws(Nfsstat4) in
        // The RPC header and the COMPOUND header count towards the size (RFC 8881 §18.36.3).
        try table.sequence(
          arguments, fingerprint: fingerprint, operationCount: run.operationCount,
          requestBytes: run.requestBytes, connection: run.connection, from: .init(run.caller),
          now: now)
      }
    } catch {
      guard error == .NFS4ERR_BADSESSION,
        let retry = inherited(arguments, fingerprint, by: run.caller, on: run.connection)
      else { throw error }
      return retry
    }
  }

  /// Accepts a request in a previous leader's session if that leader has run it. The reply tells
  /// the client to start its recovery.
  private func inherited(
    _ arguments: SEQUENCE4args, _ fingerprint: UInt64, by caller: Caller,
    on connection: ConnectionID
  ) -> SequenceVerdict? {
    let ticket = SlotTicket(
      clientid: 0, sessionid: arguments.sessionid, connection: connection, slotid: arguments.slotid,
      sequenceid: arguments.sequenceid, cachethis: false,
      maxResponseBytes: Int(limits.maxResponseBytes), maxCachedResponseBytes: 0, maxOperations: 0,
      fingerprint: fingerprint, isInherited: true)
    guard hasRun(CallID(ticket), fingerprint, caller) else { return nil }
    let highest = arguments.highestSlotid
    let results = SEQUENCE4resok(
      sessionid: arguments.sessionid, sequenceid: arguments.sequenceid, slotid: arguments.slotid,
      highestSlotid: highest, targetHighestSlotid: highest, statusFlags: .RESTART_RECLAIM_NEEDED)
    return .run(ticket, results)
  }

  /// Finishes a COMPOUND: counts it, frees its slot, and caches the reply if the client asked to.
  public func close(_ run: inout CompoundRun) -> [ByteBuffer] {
    traffic.record(
      run.meter, operationCount: run.resultCount, status: run.status, from: run.caller.address,
      on: run.connection)
    let reply = run.finish()
    if let ticket = run.ticket {
      let kept = ticket.cachethis ? reply : nil
      table.withLock { $0.completeSequence(ticket, reply: kept) }
    }
    return reply
  }

  /// Frees the slot of a COMPOUND that this server does not answer itself. In an adopted session,
  /// a retry is then run again.
  public func release(_ run: borrowing CompoundRun) {
    if let ticket = run.ticket { table.withLock { $0.completeSequence(ticket, reply: nil) } }
  }

  /// Returns a hash that distinguishes a retry from a different request with the same sequence ID.
  /// It is the same in every process, and is stored in intents.
  /// - Parameter operations: what follows SEQUENCE, if the reply will be cached. The retry of any
  ///   other request gets no results, so READs and WRITEs need not be hashed.
  public static func fingerprint(
    operationCount: Int, requestBytes: Int, principal: RPCPrincipal, operations: ByteBuffer? = nil
  ) -> UInt64 {
    var hash = mix64(UInt64(operationCount) << 32 ^ UInt64(requestBytes))
    if let operations { hash = xxh3Hash64(operations, seed: hash) }
    if let user = principal.kerberos {
      // The low bits differ by flavor, so that a cached reply is never sent with less protection.
      return mix64(hash ^ user.name.stableHash) << 3 | UInt64(user.service.rawValue) << 1
    }
    if case .sys(let uid, let gid, let gids) = principal {
      hash = gids.reduce(mix64(hash ^ UInt64(uid) << 32 ^ UInt64(gid))) { mix64($0 ^ UInt64($1)) }
    }
    return hash | 1
  }

  // MARK: Operations of the session layer

  /// Runs an operation that can start a COMPOUND without SEQUENCE. It must be the only operation in
  /// its COMPOUND (RFC 8881 §2.10.8.3).
  private func performOutsideSession(
    _ opnum: NfsOpnum4, _ run: inout CompoundRun, _ encoder: inout XDREncoder
  ) throws(OperationFailure) {
    switch opnum {
    case .OP_EXCHANGE_ID, .OP_CREATE_SESSION, .OP_BIND_CONN_TO_SESSION, .OP_DESTROY_SESSION,
      .OP_DESTROY_CLIENTID:
      guard run.operationCount == 1 else { throw OperationFailure(.NFS4ERR_NOT_ONLY_OP) }
      try performSessionOperation(opnum, &run, &encoder)
    default:
      throw OperationFailure(.NFS4ERR_OP_NOT_IN_SESSION)
    }
  }

  /// Runs an operation on clients or sessions, inside or outside a session.
  /// - Returns: false if `opnum` is not such an operation.
  /// - Throws: the status with which the operation fails; NFS4ERR_SEQUENCE_POS for SEQUENCE.
  @discardableResult
  public func performSessionOperation(
    _ opnum: NfsOpnum4, _ run: inout CompoundRun, _ encoder: inout XDREncoder
  ) throws(OperationFailure) -> Bool {
    let caller = run.caller
    let connection = run.connection
    let now = now()
    let minorversion = run.minorversion
    switch opnum {
    case .OP_SEQUENCE:
      throw OperationFailure(.NFS4ERR_SEQUENCE_POS)
    case .OP_EXCHANGE_ID:
      try run.run(EXCHANGE_ID.self, &encoder) { arguments throws(Nfsstat4) in
        var arguments = arguments
        arguments.clientowner = try arguments.clientowner.qualified(by: caller.transport ?? .plain)
        if let relay = caller.relay {
          arguments.clientowner = try arguments.clientowner.relayed(by: relay.member)
        }
        try self.checkAccess(of: caller, for: .owner(arguments.clientowner))
        return try self.change { table throws(Nfsstat4) in
          try table.exchangeId(
            arguments, principal: caller.principal, address: caller.address, now: now,
            isPrivileged: caller.isPrivileged, member: caller.member, relay: caller.relay,
            transport: caller.transport, hasState: self.hasState, isNameTaken: self.isNameTaken)
        }
      }
    case .OP_CREATE_SESSION:
      try run.run(CREATE_SESSION.self, &encoder) { arguments throws(Nfsstat4) in
        try self.checkAccess(of: caller, for: .client(arguments.clientid))
        var random = SystemRandomNumberGenerator()
        return try self.change { table throws(Nfsstat4) in
          try table.createSession(
            arguments, minorversion: minorversion, principal: caller.principal,
            connection: connection, now: now, random: &random,
            privilegedCreator: caller.isPrivileged ? caller.address : nil,
            mayReclaim: self.mayReclaim)
        }
      }
    case .OP_BIND_CONN_TO_SESSION:
      // It must be the only operation, without SEQUENCE (RFC 8881 §18.34.3).
      guard run.operationCount == 1 else { throw OperationFailure(.NFS4ERR_NOT_ONLY_OP) }
      try run.run(BIND_CONN_TO_SESSION.self, &encoder) { arguments throws(Nfsstat4) in
        try self.checkAccess(of: caller, for: .session(arguments.sessid))
        return try self.change { table throws(Nfsstat4) in
          try table.bindConnToSession(arguments, connection: connection, now: now)
        }
      }
    case .OP_DESTROY_SESSION:
      try performDestroySession(&run, &encoder)
    case .OP_DESTROY_CLIENTID:
      try run.run(DESTROY_CLIENTID.self, &encoder) { arguments throws(Nfsstat4) in
        try self.checkAccess(of: caller, for: .client(arguments.clientid))
        let hasState = self.hasState(arguments.clientid)
        return try self.change { table throws(Nfsstat4) in
          try table.destroyClientid(arguments, hasState: hasState)
          return Void4()
        }
      }
    case .OP_BACKCHANNEL_CTL, .OP_RECLAIM_COMPLETE, .OP_SET_SSV:
      try performInSession(opnum, &run, &encoder)
    default:
      return false
    }
    return true
  }

  private func performDestroySession(
    _ run: inout CompoundRun, _ encoder: inout XDREncoder
  ) throws(OperationFailure) {
    let ticket = run.ticket
    let connection = run.connection
    let isLast = run.isLastOperation
    let caller = run.caller
    try run.run(DESTROY_SESSION.self, &encoder) { arguments throws(Nfsstat4) in
      try self.checkAccess(of: caller, for: .session(arguments.sessionid))
      // A COMPOUND may destroy its own session only in its last operation (RFC 8881 §18.37.3).
      guard ticket?.sessionid != arguments.sessionid || isLast else { throw .NFS4ERR_NOT_ONLY_OP }
      return try self.change { table throws(Nfsstat4) in
        try table.destroySession(arguments, by: caller, connection: connection)
        return Void4()
      }
    }
  }

  private func performInSession(
    _ opnum: NfsOpnum4, _ run: inout CompoundRun, _ encoder: inout XDREncoder
  ) throws(OperationFailure) {
    guard let ticket = run.ticket else { throw OperationFailure(.NFS4ERR_OP_NOT_IN_SESSION) }
    switch opnum {
    case .OP_BACKCHANNEL_CTL:
      try run.run(BACKCHANNEL_CTL.self, &encoder) { arguments throws(Nfsstat4) in
        try self.change { table throws(Nfsstat4) in
          try table.backchannelCtl(arguments, sessionid: ticket.sessionid)
          return Void4()
        }
      }
    case .OP_RECLAIM_COMPLETE:
      try run.run(RECLAIM_COMPLETE.self, &encoder) { arguments throws(Nfsstat4) in
        try self.change { table throws(Nfsstat4) in
          try table.reclaimComplete(arguments, clientid: ticket.clientid)
          return Void4()
        }
      }
    default:
      // SET_SSV without SP4_SSV (RFC 8881 §18.47.3).
      try run.refuse(.OP_SET_SSV, .NFS4ERR_INVAL)
    }
  }

  /// Refuses a request that names a client owner, client ID or session that its caller may not use.
  private func checkAccess(of caller: Caller, for target: SessionTable.Target) throws(Nfsstat4) {
    try checkPort(of: caller, for: target)
    if table.withLock({ $0.isForeign(target, to: caller) || $0.isAdopted(target) }) {
      throw target.refusal
    }
    try change { table throws(Nfsstat4) in try table.checkMachine(caller.principal, for: target) }
  }

  /// Refuses an unprivileged caller that refers to a privileged client.
  /// - Throws: NFS4ERR_CLID_INUSE for an owner; a client ID or session appears not to exist.
  private func checkPort(of caller: Caller, for target: SessionTable.Target) throws(Nfsstat4) {
    guard !caller.isPrivileged else { return }
    let isRefused = table.withLock { table in
      if table.isProtected(target) { return true }
      // After a restart the table is empty, and an impostor's RECLAIM_COMPLETE would make the real
      // client lose its state.
      guard table.secureExports != .SECURE1_NONE, case .owner(let owner) = target else {
        return false
      }
      return awaitsPrivilegedClient(owner.ownerid)
    }
    guard isRefused else { return }
    onUnprivileged(caller)
    throw target.refusal
  }

  /// Modifies the table under the lock, then notifies the role of any clients that were dropped.
  private func change<Value: Sendable>(
    _ body: (inout SessionTable) throws(Nfsstat4) -> Value
  ) throws(Nfsstat4) -> Value {
    let (outcome, dropped) = table.withLock { table in
      let outcome = Result { () throws(Nfsstat4) in try body(&table) }
      return (outcome, table.takeDropped())
    }
    if !dropped.isEmpty { onDropped(dropped) }
    return try outcome.get()
  }
}
