import NFSv4
import ONCRPC
import Support

extension SessionTable {
  /// CREATE_SESSION (RFC 8881 §18.36). Confirms the client ID if needed and creates a session.
  ///
  /// Confirmation drops the client's previous instance; see `takeDropped`.
  /// - Parameters:
  ///   - minorversion: the COMPOUND's minor version, which the session's callbacks also use.
  ///   - privilegedCreator: the caller's address, if the caller is privileged.
  ///   - mayReclaim: whether a returning client held state when the server restarted.
  /// - Throws: NFS4ERR_STALE_CLIENTID, NFS4ERR_SEQ_MISORDERED, NFS4ERR_CLID_INUSE for another
  ///   principal, NFS4ERR_INVAL or NFS4ERR_TOOSMALL for unusable arguments, or NFS4ERR_DELAY or
  ///   NFS4ERR_NOSPC at a limit on sessions.
  public mutating func createSession(
    _ arguments: CREATE_SESSION4args, minorversion: UInt32, principal: RPCPrincipal,
    connection: ConnectionID, now: Instant, random: inout some RandomNumberGenerator,
    privilegedCreator: HostAddress? = nil, mayReclaim: (ClientRecord) -> Bool = { _ in false }
  ) throws(Nfsstat4) -> CREATE_SESSION4resok {
    guard let record = clients[arguments.clientid] else { throw .NFS4ERR_STALE_CLIENTID }
    if arguments.sequence == record.createSequence &- 1, let reply = record.createReply {
      let created = try reply.get()
      // Client IDs can be guessed, and any privileged caller that knows a session ID can use it.
      let creator = sessions[created.sessionid]?.privilegedCreator
      guard creator == nil || creator == privilegedCreator else { throw .NFS4ERR_SEQ_MISORDERED }
      return created
    }
    guard arguments.sequence == record.createSequence else { throw .NFS4ERR_SEQ_MISORDERED }
    // Only the request that confirms the client ID must come from its principal (§18.36.4).
    guard record.isConfirmed || record.principal == PrincipalKey(principal) else {
      throw .NFS4ERR_CLID_INUSE
    }
    // Do not cache this error, because the client retries with the same sequence ID.
    guard sessions.count < limits.sessions else { throw refuse(at: "\(limits.sessions) sessions") }
    // With `sessionsPerClient` alone, the clients of one host could take all sessions.
    guard
      sessions.count < limits.sessions - limits.clients / 2
        || clients[arguments.clientid]?.sessions.isEmpty != false
    else { throw refuse(at: "\(sessions.count) sessions") }
    let reply: Result<CREATE_SESSION4resok, Nfsstat4>
    do {
      reply = .success(
        try makeSession(
          arguments, minorversion, client: record, privilegedCreator: privilegedCreator,
          connection: connection, random: &random))
    } catch {
      reply = .failure(error)
    }
    clients[arguments.clientid]?.createSequence &+= 1
    clients[arguments.clientid]?.createReply = reply
    if case .success = reply {
      clients[arguments.clientid]?.renewed = now
      confirm(arguments.clientid, on: connection, mayReclaim)
    }
    return try reply.get()
  }

  private mutating func confirm(
    _ clientid: Clientid4, on connection: ConnectionID, _ mayReclaim: (ClientRecord) -> Bool
  ) {
    guard let record = clients[clientid], !record.isConfirmed else { return }
    if let previous = confirmedByOwner[record.owner.ownerid] {
      // Another host may use the same owner name. The previous one then relies on its cache until
      // its lease expires.
      let isDuplicateID = clients[previous]?.address != record.address
      clients[previous]?.isDuplicateID = isDuplicateID
      clients[previous]?.isReplaced = true
      let previousSessions = (clients[previous]?.sessions ?? []).compactMap { sessions[$0] }
      clients[previous]?.replacement = ClientReplacement(
        address: record.address, verifier: record.owner.verifier, connection: connection,
        previousConnections: previousSessions.flatMap { $0.backConnections + $0.foreConnections },
        previousCallbackProgram: previousSessions.first?.cbProgram)
      drop(previous)
    }
    unconfirmedByOwner[record.owner.ownerid] = nil
    confirmedByOwner[record.owner.ownerid] = clientid
    if record.relay != nil { relayedByOwner[record.owner.unrelayed] = clientid }
    clients[clientid]?.isConfirmed = true
    clients[clientid]?.mayReclaim = mayReclaim(record)
  }

  private mutating func makeSession(
    _ arguments: CREATE_SESSION4args, _ minorversion: UInt32, client: ClientRecord,
    privilegedCreator: HostAddress?, connection: ConnectionID,
    random: inout some RandomNumberGenerator
  ) throws(Nfsstat4) -> CREATE_SESSION4resok {
    let known: CreateSession4Flags = [.PERSIST, .CONN_BACK_CHAN, .CONN_RDMA]
    guard arguments.flags.isSubset(of: known) else { throw .NFS4ERR_INVAL }
    guard client.sessions.count < limits.sessionsPerClient else { throw .NFS4ERR_NOSPC }
    let wantsBackchannel = arguments.flags.contains(.CONN_BACK_CHAN)
    var fore = try negotiatedFore(arguments.foreChanAttrs)
    // Linux asks for 64 slots, and uses as many as it is granted (RFC 8881 §18.36.3).
    if fore.maxrequests == limits.maxSlots, farHosts[client.relay?.address ?? client.address] != nil
    {
      fore.maxrequests = max(limits.maxSlots, SessionLimits.farSlots)
    }
    let back = try negotiatedBack(arguments.backChanAttrs)
    // Without a usable security flavor, the session is created without a backchannel.
    let credential = callbackCredential(arguments.secParms)
    let sessionid = Sessionid4(high: client.clientid, low: random.next())
    sessions[sessionid] = Session(
      sessionid: sessionid, clientid: client.clientid, host: client.host,
      provenance: Provenance(client), privilegedCreator: privilegedCreator,
      foreAttrs: fore, backAttrs: back, cbProgram: arguments.cbProgram,
      cbCredential: credential ?? .none,
      wantsBackchannel: wantsBackchannel, minorversion: minorversion,
      sharing: client.relay == nil ? .none : .relayed)
    slots[sessionid] = [Slot()]
    backSlots[sessionid] = Array(repeating: BackSlot(), count: Int(back.maxrequests))
    clients[client.clientid]?.sessions.append(sessionid)
    let hasBackchannel = wantsBackchannel && credential != nil && Self.takesCallbacks(back)
    bind(connection, to: sessionid, back: hasBackchannel)
    return CREATE_SESSION4resok(
      sessionid: sessionid, sequence: arguments.sequence,
      flags: hasBackchannel ? .CONN_BACK_CHAN : [], foreChanAttrs: fore, backChanAttrs: back)
  }

  private func negotiatedFore(_ wanted: ChannelAttrs4) throws(Nfsstat4) -> ChannelAttrs4 {
    guard wanted.maxrequestsize >= SessionLimits.minRequestBytes,
      wanted.maxresponsesize >= SessionLimits.minResponseBytes,
      wanted.maxoperations > 0, wanted.maxrequests > 0
    else { throw .NFS4ERR_TOOSMALL }
    return ChannelAttrs4(
      headerpadsize: 0,
      maxrequestsize: min(wanted.maxrequestsize, limits.maxRequestBytes),
      maxresponsesize: min(wanted.maxresponsesize, limits.maxResponseBytes),
      maxresponsesizeCached: min(wanted.maxresponsesizeCached, limits.maxCachedResponseBytes),
      maxoperations: min(wanted.maxoperations, limits.maxOperations),
      maxrequests: min(wanted.maxrequests, limits.maxSlots), rdmaIrd: nil)
  }

  private static func takesCallbacks(_ back: ChannelAttrs4) -> Bool {
    back.maxrequestsize >= SessionLimits.usableBackRequestBytes
      && back.maxresponsesize >= SessionLimits.usableBackResponseBytes
  }

  private func negotiatedBack(_ wanted: ChannelAttrs4) throws(Nfsstat4) -> ChannelAttrs4 {
    guard wanted.maxrequestsize >= SessionLimits.minBackRequestBytes,
      wanted.maxresponsesize >= SessionLimits.minBackResponseBytes,
      wanted.maxoperations >= SessionLimits.minBackOperations
    else { throw .NFS4ERR_TOOSMALL }
    return ChannelAttrs4(
      headerpadsize: 0, maxrequestsize: wanted.maxrequestsize,
      maxresponsesize: wanted.maxresponsesize,
      maxresponsesizeCached: wanted.maxresponsesizeCached, maxoperations: wanted.maxoperations,
      maxrequests: max(1, min(wanted.maxrequests, limits.maxBackSlots)), rdmaIrd: nil)
  }

  /// Returns the credential of the first offered flavor that is supported for callbacks.
  func callbackCredential(_ offered: [CallbackSecParms4]) -> OpaqueAuth? {
    for parms in offered {
      switch parms {
      case .none: return OpaqueAuth.none
      case .sys(let authsys): return authsys.credential
      case .gss: continue
      }
    }
    return nil
  }
}
