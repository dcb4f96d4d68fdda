import NFSv4
import NIOCore
import ONCRPC
import RPC
import Support
import XDR

// Client IDs, sessions, slots and callbacks.
extension ScriptedNFSv4Server {
  struct Client {
    var id: Clientid4
    var verifier: Verifier4
    var isConfirmed = false
    var hasReclaimed = false
    /// The sequence number of the next CREATE_SESSION.
    var createSequence: UInt32 = 1
    var lastCreation: CREATE_SESSION4resok?
  }

  struct Slot {
    /// What a retry must repeat. The operations count only if the reply is to be cached.
    struct Request: Equatable {
      var operationCount: Int
      var byteCount: Int
      var operations: ByteBuffer?
    }

    var sequence: UInt32
    var request: Request
    var isHeld = false
    var reply: ByteBuffer?
  }

  struct Session {
    var client: Clientid4
    /// The connection that was last bound to it.
    var connection: ConnectionID
    var backConnections: [ConnectionID]
    var requested: CREATE_SESSION4args
    var limits: ChannelAttrs4
    var slots: [UInt32: Slot] = [:]
    var callbackCount: UInt32 = 0
    var unansweredCallbacks = 0
  }

  /// An encoded callback, and where to send it.
  struct Callback: Sendable {
    var session: Sessionid4
    var connection: ConnectionID
    var program: UInt32
    var credential: OpaqueAuth
    var arguments: ByteBuffer

    func send(on connection: RPCConnection) -> EventLoopFuture<ByteBuffer> {
      connection.call(
        program: program, version: NFS4.cbVersion, procedure: NFS4.CB_COMPOUND,
        credential: credential, arguments: arguments, timeout: .seconds(120))
    }
  }

  /// Throws a status if the server is strict and the client has broken a rule.
  func demand(_ isObeyed: Bool, else status: Nfsstat4) throws(Nfsstat4) {
    if isStrict, !isObeyed { throw status }
  }

  mutating func closed(_ connection: ConnectionID) {
    for id in sessions.keys { sessions[id]?.backConnections.removeAll { $0 == connection } }
  }

  // MARK: Slots

  /// Checks that an operation may have its place in a COMPOUND (RFC 8881 §2.10.8.3).
  func checkPosition(of opnum: NfsOpnum4, in compound: ScriptedCompound) throws(Nfsstat4) {
    let isAlone = compound.header.operationCount == 1
    switch opnum {
    case .OP_ILLEGAL: try demand(false, else: .NFS4ERR_OP_ILLEGAL)
    case .OP_SEQUENCE: try demand(compound.resultCount == 0, else: .NFS4ERR_SEQUENCE_POS)
    case .OP_BIND_CONN_TO_SESSION: try demand(isAlone, else: .NFS4ERR_NOT_ONLY_OP)
    case .OP_EXCHANGE_ID, .OP_CREATE_SESSION, .OP_DESTROY_SESSION, .OP_DESTROY_CLIENTID:
      try demand(isAlone || compound.resultCount > 0, else: .NFS4ERR_NOT_ONLY_OP)
    default: try demand(compound.resultCount > 0, else: .NFS4ERR_OP_NOT_IN_SESSION)
    }
    if compound.isUncachedRetry { throw .NFS4ERR_RETRY_UNCACHED_REP }
  }

  /// Checks that the session allows a reply with one more result.
  func checkRoom(for body: ByteBuffer, in compound: ScriptedCompound) throws(Nfsstat4) {
    guard let sequence = compound.sequence, let limits = sessions[sequence.sessionid]?.limits
    else { return }
    let byteCount = compound.replyBytes(adding: body)
    try demand(byteCount <= limits.maxresponsesize, else: .NFS4ERR_REP_TOO_BIG)
    try demand(
      !sequence.cachethis || byteCount <= limits.maxresponsesizeCached,
      else: .NFS4ERR_REP_TOO_BIG_TO_CACHE)
  }

  /// Marks a COMPOUND's slot as busy until `finish`, so that a retry gets NFS4ERR_DELAY.
  mutating func hold(_ compound: ScriptedCompound) {
    guard let sequence = compound.sequence else { return }
    sessions[sequence.sessionid]?.slots[sequence.slotid]?.isHeld = true
  }

  /// Frees a COMPOUND's slot, and caches the reply if the client has asked for that.
  mutating func release(_ sequence: SEQUENCE4args, reply: ByteBuffer) {
    let cached = sequence.cachethis && cachesReplies ? reply : nil
    sessions[sequence.sessionid]?.slots[sequence.slotid]?.isHeld = false
    sessions[sequence.sessionid]?.slots[sequence.slotid]?.reply = cached
  }

  mutating func sequence(_ compound: inout ScriptedCompound) throws -> SEQUENCE4resok {
    let new = try SEQUENCE4args(from: &compound.input)
    let operationCount = compound.header.operationCount
    guard let session = sessions[new.sessionid] else { throw Nfsstat4.NFS4ERR_BADSESSION }
    let limits = session.limits
    guard operationCount <= operationLimit else { throw Nfsstat4.NFS4ERR_TOO_MANY_OPS }
    guard new.slotid < limits.maxrequests else { throw Nfsstat4.NFS4ERR_BADSLOT }
    try demand(
      (new.slotid..<limits.maxrequests).contains(new.highestSlotid), else: .NFS4ERR_BAD_HIGH_SLOT)
    try demand(compound.requestBytes <= limits.maxrequestsize, else: .NFS4ERR_REQ_TOO_BIG)
    try demand(operationCount <= limits.maxoperations, else: .NFS4ERR_TOO_MANY_OPS)
    let request = Slot.Request(
      operationCount: operationCount, byteCount: compound.requestBytes,
      operations: new.cachethis ? compound.input.remainder : nil)
    let slot = session.slots[new.slotid]
    if let slot, slot.sequence == new.sequenceid {
      try demand(slot.request == request, else: .NFS4ERR_SEQ_FALSE_RETRY)
      guard !slot.isHeld else { throw Nfsstat4.NFS4ERR_DELAY }
      // A strict server fails the next operation instead.
      guard slot.reply != nil || isStrict else { throw Nfsstat4.NFS4ERR_RETRY_UNCACHED_REP }
      compound.replay = slot.reply
      compound.isUncachedRetry = slot.reply == nil
    } else {
      try demand(new.sequenceid == (slot?.sequence ?? 0) &+ 1, else: .NFS4ERR_SEQ_MISORDERED)
      guard slot?.isHeld != true else { throw Nfsstat4.NFS4ERR_DELAY }
      sessions[new.sessionid]?.slots[new.slotid] = Slot(sequence: new.sequenceid, request: request)
      compound.sequence = new
      compound.client = session.client
      claimedSlots.formUnion([new.slotid, new.highestSlotid])
      if operationCount == 1 { renewers.insert(session.client) }
    }
    let highest = limits.maxrequests - 1
    return SEQUENCE4resok(
      sessionid: new.sessionid, sequenceid: new.sequenceid, slotid: new.slotid,
      highestSlotid: highest, targetHighestSlotid: targetSlot ?? highest,
      statusFlags: flags(of: session))
  }

  private func flags(of session: Session) -> Seq4Status {
    let isRevoked = states.values.contains { $0.client == session.client && $0.isRevoked }
    var flags = Seq4Status(rawValue: isRevoked ? 0x20 : 0)
    guard isStrict, session.backConnections.isEmpty else { return flags }
    let isWanted = session.requested.flags.contains(.CONN_BACK_CHAN)
    if isWanted { flags.insert(.CB_PATH_DOWN_SESSION) }
    if isWanted || roles.contains(.USE_PNFS_MDS), backchannel(of: session.client) == nil {
      flags.insert(.CB_PATH_DOWN)
    }
    return flags
  }

  // MARK: Client IDs and sessions

  mutating func exchangeId(_ arguments: EXCHANGE_ID4args) throws(Nfsstat4) -> EXCHANGE_ID4resok {
    let known: Exchgid4Flags = [
      .SUPP_MOVED_REFER, .SUPP_MOVED_MIGR, .BIND_PRINC_STATEID, .MASK_PNFS,
    ]
    try demand(
      arguments.flags.isSubset(of: known) && arguments.stateProtect == .none, else: .NFS4ERR_INVAL)
    let owner = arguments.clientowner
    var client = clients[owner.ownerid] ?? Client(id: 0, verifier: owner.verifier &+ 1)
    if client.verifier != owner.verifier {
      states = states.filter { $1.client != client.id }
      sessions = sessions.filter { $1.client != client.id }
      client = Client(id: nextSerial(), verifier: owner.verifier)
    }
    clients[owner.ownerid] = client
    return EXCHANGE_ID4resok(
      clientid: client.id, sequenceid: client.createSequence,
      flags: client.isConfirmed ? roles.union(.CONFIRMED_R) : roles, stateProtect: .none,
      serverOwner: .init(minorId: 0, majorId: name), serverScope: scope, serverImplId: nil)
  }

  private func client(_ id: Clientid4?) -> (key: [UInt8], value: Client)? {
    clients.first { $1.id == id }
  }

  mutating func createSession(_ arguments: CREATE_SESSION4args, on connection: ConnectionID)
    throws(Nfsstat4) -> CREATE_SESSION4resok
  {
    guard let (owner, client) = client(arguments.clientid) else { throw .NFS4ERR_STALE_CLIENTID }
    if isStrict, let last = client.lastCreation, last.sequence == arguments.sequence { return last }
    try demand(arguments.sequence == client.createSequence, else: .NFS4ERR_SEQ_MISORDERED)
    try demand(
      arguments.flags.isSubset(of: [.PERSIST, .CONN_BACK_CHAN, .CONN_RDMA]), else: .NFS4ERR_INVAL)
    try demand(sessions.values.count { $0.client == client.id } < 16, else: .NFS4ERR_NOSPC)
    let limits = try limits(for: arguments)
    let flags = isStrict ? arguments.flags.intersection(.CONN_BACK_CHAN) : arguments.flags
    let id = Sessionid4(high: nextSerial(), low: isStrict ? .random(in: 1 ... .max) : 0)
    sessions[id] = Session(
      client: client.id, connection: connection,
      backConnections: isStrict && flags.isEmpty ? [] : [connection], requested: arguments,
      limits: limits)
    let creation = CREATE_SESSION4resok(
      sessionid: id, sequence: arguments.sequence, flags: flags, foreChanAttrs: limits,
      backChanAttrs: arguments.backChanAttrs)
    clients[owner]?.isConfirmed = true
    clients[owner]?.lastCreation = creation
    if isStrict { clients[owner]?.createSequence &+= 1 }
    return creation
  }

  /// Returns the limits of a new session. Only a strict server never grants more than is requested.
  private func limits(for arguments: CREATE_SESSION4args) throws(Nfsstat4) -> ChannelAttrs4 {
    var limits = arguments.foreChanAttrs
    let back = arguments.backChanAttrs
    // These are the sizes of a lone SEQUENCE, of a lone CB_SEQUENCE and of their replies.
    try demand(
      limits.maxrequestsize >= 88 && limits.maxresponsesize >= 80 && limits.maxoperations > 0
        && limits.maxrequests > 0 && back.maxrequestsize >= 96 && back.maxresponsesize >= 76
        && back.maxoperations >= 2, else: .NFS4ERR_TOOSMALL)
    limits.maxoperations = isStrict ? min(limits.maxoperations, operationLimit) : operationLimit
    limits.maxrequests = isStrict ? min(limits.maxrequests, slotLimit) : slotLimit
    guard isStrict else { return limits }
    limits.maxrequestsize = min(limits.maxrequestsize, 1040 << 10)
    limits.maxresponsesize = min(limits.maxresponsesize, 1040 << 10)
    limits.maxresponsesizeCached = min(limits.maxresponsesizeCached, 8 << 10)
    return limits
  }

  mutating func bind(_ connection: ConnectionID, _ arguments: BIND_CONN_TO_SESSION4args)
    throws(Nfsstat4) -> BIND_CONN_TO_SESSION4resok
  {
    let id = arguments.sessid
    guard let session = sessions[id] else { throw .NFS4ERR_BADSESSION }
    let direction: ChannelDirFromServer4 =
      switch arguments.dir {
      case .CDFC4_FORE where isStrict: .CDFS4_FORE
      case .CDFC4_BACK where isStrict: .CDFS4_BACK
      default: .CDFS4_BOTH
      }
    if direction == .CDFS4_FORE {
      try demand(!session.backConnections.contains(connection), else: .NFS4ERR_INVAL)
    } else {
      sessions[id]?.backConnections.append(connection)
    }
    sessions[id]?.connection = connection
    return BIND_CONN_TO_SESSION4resok(sessid: id, dir: direction, useConnInRdmaMode: false)
  }

  mutating func destroySession(_ id: Sessionid4, in compound: ScriptedCompound) throws(Nfsstat4) {
    guard let session = sessions[id] else { throw .NFS4ERR_BADSESSION }
    if needsBindingToDestroy, session.connection != compound.connection {
      throw .NFS4ERR_CONN_NOT_BOUND_TO_SESSION
    }
    try demand(
      compound.sequence?.sessionid != id || compound.isAtLastOperation, else: .NFS4ERR_NOT_ONLY_OP)
    try demand(session.unansweredCallbacks == 0, else: .NFS4ERR_BACK_CHAN_BUSY)
    if !keepsDestroyedSessions { sessions[id] = nil }
  }

  mutating func destroyClient(_ id: Clientid4) throws(Nfsstat4) {
    try demand(client(id) != nil, else: .NFS4ERR_STALE_CLIENTID)
    try demand(!sessions.values.contains { $0.client == id }, else: .NFS4ERR_CLIENTID_BUSY)
    if states.values.contains(where: { $0.client == id }) { throw .NFS4ERR_CLIENTID_BUSY }
    clients = clients.filter { $1.id != id }
  }

  mutating func completeReclaims(of id: Clientid4, isOfOneFileSystem: Bool) throws(Nfsstat4) {
    guard let (owner, client) = client(id) else {
      return try demand(false, else: .NFS4ERR_STALE_CLIENTID)
    }
    awaited.remove(owner)
    guard !isOfOneFileSystem else { return }
    try demand(!client.hasReclaimed, else: .NFS4ERR_COMPLETE_ALREADY)
    clients[owner]?.hasReclaimed = true
  }

  // MARK: Callbacks

  /// Returns the oldest session of a client that can carry callbacks.
  private func backchannel(of client: Clientid4) -> (key: Sessionid4, value: Session)? {
    sessions.filter { $1.client == client && !$1.backConnections.isEmpty }
      .min { $0.key.high < $1.key.high }
  }

  /// Encodes the next callback to a client, or returns nil if it has no backchannel. Call
  /// `answered` when the reply has arrived.
  mutating func callback<Op: NfsCbOperation>(
    _: Op.Type, _ arguments: Op.Arguments, to client: Clientid4
  ) -> Callback? {
    guard let (id, session) = backchannel(of: client), let connection = session.backConnections.last
    else { return nil }
    sessions[id]?.callbackCount += 1
    sessions[id]?.unansweredCallbacks += 1
    var builder = CbCompoundBuilder(minorversion: 2)
    builder.append(
      CB_SEQUENCE.self,
      CB_SEQUENCE4args(
        sessionid: id, sequenceid: session.callbackCount + 1, slotid: 0, highestSlotid: 0,
        cachethis: false, referringCallLists: []))
    builder.append(Op.self, arguments)
    var credential = OpaqueAuth.none
    if isStrict, case .sys(let user)? = session.requested.secParms.first {
      credential = user.credential
    }
    return Callback(
      session: id, connection: connection, program: session.requested.cbProgram,
      credential: credential, arguments: builder.finish())
  }

  mutating func answered(_ callback: Callback) {
    sessions[callback.session]?.unansweredCallbacks -= 1
  }
}
