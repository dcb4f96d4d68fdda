import NFSv4
import NIOCore
import Support
import XDR

/// How SEQUENCE classified a request.
public enum SequenceVerdict: Sendable {
  /// A new request. Run it, then call `completeSequence`.
  case run(SlotTicket, SEQUENCE4resok)
  /// A retry of a finished request. Resend this cached reply.
  case replay([ByteBuffer])
  /// A retry of a request whose reply was not cached (RFC 8881 §15.1.10.3). SEQUENCE succeeds and
  /// the next operation fails with NFS4ERR_RETRY_UNCACHED_REP.
  case uncached(SEQUENCE4resok)
  /// A retry of a request that is still running.
  case running
}

extension SessionTable {
  /// The size of SEQUENCE's results, including its number and status.
  private static let resultBytes = 8 + 36

  /// SEQUENCE (RFC 8881 §18.46, §2.10.6). Takes the slot for a new request, or recognises a retry.
  /// - Parameters:
  ///   - fingerprint: distinguishes a retry from a different request with the same sequence ID.
  ///   - operationCount: the number of operations in the COMPOUND.
  ///   - requestBytes: the size of the COMPOUND.
  ///   - provenance: that of the caller, to whom a foreign session appears not to exist.
  /// - Throws: NFS4ERR_BADSESSION, NFS4ERR_BADSLOT, NFS4ERR_BAD_HIGH_SLOT, NFS4ERR_SEQ_MISORDERED,
  ///   NFS4ERR_SEQ_FALSE_RETRY, NFS4ERR_DELAY while the slot's previous request is running, or the
  ///   status for a request that exceeds the session's limits. Under SP4_MACH_CRED, a new
  ///   connection gets NFS4ERR_CONN_NOT_BOUND_TO_SESSION.
  public mutating func sequence(
    _ arguments: SEQUENCE4args, fingerprint: UInt64, operationCount: Int, requestBytes: Int,
    connection: ConnectionID, from provenance: Provenance? = nil, now: Instant
  ) throws(Nfsstat4) -> SequenceVerdict {
    guard let session = sessions.change(arguments.sessionid, { $0.terms(on: connection) }),
      provenance ?? session.provenance == session.provenance
    else { throw .NFS4ERR_BADSESSION }
    try check(arguments, operationCount: operationCount, requestBytes: requestBytes, session)
    if !session.isBound {
      guard clients[session.clientid]?.stateProtection == nil else {
        throw .NFS4ERR_CONN_NOT_BOUND_TO_SESSION
      }
      bind(connection, to: arguments.sessionid, back: false)
    }
    let running = Slot.State.running(since: now)
    let retried = try take(arguments, session, fingerprint: fingerprint, leaving: running)
    if let slot = retried {
      guard session.sharing == .adopted, case .idle = slot.state else {
        return try retry(arguments, of: slot, fingerprint: fingerprint, session: session, now: now)
      }
      slots.change(arguments.sessionid) {
        $0[Int(arguments.slotid)] = Slot(
          sequenceid: arguments.sequenceid, state: running, fingerprint: fingerprint)
      }
    }
    let ticket = SlotTicket(
      clientid: session.clientid, sessionid: arguments.sessionid, connection: connection,
      slotid: arguments.slotid, sequenceid: arguments.sequenceid,
      cachethis: arguments.cachethis, maxResponseBytes: session.responseBytes,
      maxCachedResponseBytes: session.cachedResponseBytes, maxOperations: session.operationCount,
      fingerprint: fingerprint, isAdopted: session.sharing == .adopted, isRetry: retried != nil)
    return .run(ticket, renew(arguments, session, now: now))
  }

  /// Checks a request against the limits negotiated for its session.
  private func check(
    _ arguments: SEQUENCE4args, operationCount: Int, requestBytes: Int, _ session: Session.Terms
  ) throws(Nfsstat4) {
    guard arguments.slotid < session.slotCount else { throw .NFS4ERR_BADSLOT }
    guard arguments.highestSlotid >= arguments.slotid, arguments.highestSlotid < session.slotCount
    else { throw .NFS4ERR_BAD_HIGH_SLOT }
    guard requestBytes <= session.requestBytes else { throw .NFS4ERR_REQ_TOO_BIG }
    guard operationCount <= session.operationCount else { throw .NFS4ERR_TOO_MANY_OPS }
    // Even the result of SEQUENCE alone would be too large to cache (RFC 8881 §2.10.6.4).
    guard
      !arguments.cachethis
        || session.cachedResponseBytes >= CompoundRun.headerBytes + Self.resultBytes
    else { throw .NFS4ERR_REP_TOO_BIG_TO_CACHE }
  }

  /// Takes the slot for a new request.
  /// - Parameter state: the slot's new state.
  /// - Returns: nil for a new request, or the unchanged slot for a retry.
  private mutating func take(
    _ arguments: SEQUENCE4args, _ session: Session.Terms, fingerprint: UInt64,
    leaving state: Slot.State
  ) throws(Nfsstat4) -> Slot? {
    let slotIndex = Int(arguments.slotid)
    guard let table = slots.index(forKey: arguments.sessionid) else { throw .NFS4ERR_BADSLOT }
    while slots.values[table].count <= slotIndex { slots.values[table].append(Slot()) }
    let slot = slots.values[table][slotIndex]
    let isUsed = slot.sequenceid != 0 || slot.fingerprint != 0
    let step = Int32(bitPattern: arguments.sequenceid &- slot.sequenceid)
    if step == 0, isUsed { return slot }
    guard step == 1 || session.sharing != .none && (step > 0 || !isUsed) else {
      throw .NFS4ERR_SEQ_MISORDERED
    }
    if case .running = slot.state { throw .NFS4ERR_DELAY }
    if case .cached = slot.state { cachedReplies.release(slot.cachedBytes, of: session.host) }
    slots.values[table][slotIndex] = Slot(
      sequenceid: arguments.sequenceid, state: state, fingerprint: fingerprint)
    return nil
  }

  private mutating func retry(
    _ arguments: SEQUENCE4args, of slot: Slot, fingerprint: UInt64, session: Session.Terms,
    now: Instant
  ) throws(Nfsstat4) -> SequenceVerdict {
    guard slot.fingerprint == fingerprint else { throw .NFS4ERR_SEQ_FALSE_RETRY }
    let resok = renew(arguments, session, now: now)
    switch slot.state {
    case .running: return .running
    case .cached(let reply): return .replay([reply])
    case .idle: return .uncached(resok)
    }
  }

  /// Frees the request's slot, and caches its reply if the client asked for that.
  public mutating func completeSequence(_ ticket: SlotTicket, reply: [ByteBuffer]?) {
    let index = Int(ticket.slotid)
    guard let table = slots.index(forKey: ticket.sessionid),
      slots.values[table][index].sequenceid == ticket.sequenceid
    else { return }
    guard ticket.cachethis, let reply, let host = sessions.change(ticket.sessionid, { $0.host }),
      case let replyBytes = reply.reduce(0, { $0 + $1.readableBytes }),
      cachedReplies.has(replyBytes, for: host)
    else { return slots.values[table][index].state = .idle }
    cachedReplies.take(replyBytes, for: host)
    // Copy the reply, so that the cache does not pin a pooled buffer or a receive buffer.
    var kept = XDREncoder(capacity: replyBytes)
    for piece in reply { kept.append(piece) }
    slots.values[table][index].state = .cached(kept.finishContiguous())
  }

  /// Renews the client's lease and returns the SEQUENCE result with its status flags.
  private mutating func renew(
    _ arguments: SEQUENCE4args, _ session: Session.Terms, now: Instant
  ) -> SEQUENCE4resok {
    var flags: Seq4Status = []
    if !session.hasBackchannel {
      if session.wantsBackchannel { flags.insert(.CB_PATH_DOWN_SESSION) }
      // A data server sends no recalls, so it needs a backchannel only if the client asked for one.
      let isNeeded = session.wantsBackchannel || identity.roles.contains(.USE_PNFS_MDS)
      if isNeeded, !hasBackchannel(session.clientid) { flags.insert(.CB_PATH_DOWN) }
    }
    clients.change(session.clientid) { client in
      client.renewed = now
      if client.hasRevokedState { flags.insert(.RECALLABLE_STATE_REVOKED) }
      if client.mayReclaim, !client.hasReclaimed { flags.insert(.RESTART_RECLAIM_NEEDED) }
    }
    let highest = session.slotCount - 1
    return SEQUENCE4resok(
      sessionid: arguments.sessionid, sequenceid: arguments.sequenceid, slotid: arguments.slotid,
      highestSlotid: highest, targetHighestSlotid: highest, statusFlags: flags)
  }
}
