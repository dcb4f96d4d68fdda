import ClusterWire
import NFSv4
import NIOCore
import ONCRPC
import Support
import VFS

/// The clients, sessions and slots of one server, either the MDS or a data server.
///
/// A value type: the caller supplies the time and the random number generator. Dropped clients,
/// whose state the caller must release, accumulate until `takeDropped` is called.
public struct SessionTable: Sendable {
  public let identity: ServerIdentity
  public let limits: SessionLimits
  /// Decides what unprivileged callers may do with client IDs and sessions: see `isProtected`.
  public var secureExports = SecureExports1.SECURE1_ALL
  /// Describes the last limit that has caused a refusal. The server takes it to report it.
  public var reachedLimit: String?
  /// The number of courtesy clients at the last `expire`. Some may have returned or gone since.
  public private(set) var courtesyCount = 0

  var clients: [Clientid4: ClientRecord] = [:]
  /// An owner has at most one confirmed and one unconfirmed record.
  var confirmedByOwner: [[UInt8]: Clientid4] = [:]
  var unconfirmedByOwner: [[UInt8]: Clientid4] = [:]
  /// The latest confirmed record that a peer relays, by the owner of the same host's direct calls.
  var relayedByOwner: [ClientOwner4: Clientid4] = [:]
  var sessions: [Sessionid4: Session] = [:]
  /// Each session's fore channel slots with their reply cache. They are allocated only up to the
  /// highest slot used, because most clients use one of their 64.
  var slots: [Sessionid4: [Slot]] = [:]
  var backSlots: [Sessionid4: [BackSlot]] = [:]
  var sessionsByConnection: [ConnectionID: Set<Sessionid4>] = [:]
  /// All clients, and the clients of each address.
  private var allClients = ClientGroup()
  private var byHost: [HostKey: ClientGroup] = [:]
  private(set) var farHosts = BoundedCache<HostAddress, Bool>(capacity: 8192)
  var nextClient: UInt32 = 1
  /// The bytes of cached replies, per host.
  var cachedReplies: SharedQuota
  var dropped: [ClientRecord] = []

  public init(identity: ServerIdentity, limits: SessionLimits = SessionLimits()) {
    self.identity = identity
    self.limits = limits
    cachedReplies = SharedQuota(limit: limits.cachedReplyBytes)
  }

  /// Records whether a host is far, which decides on the slots of its later sessions.
  public mutating func setFar(_ isFar: Bool, host: HostAddress) {
    farHosts[host] = isFar ? true : nil
  }

  /// The number of clients, confirmed or not.
  public var clientCount: Int { clients.count }
  public var sessionCount: Int { sessions.count }

  /// Returns the client with this ID.
  public func client(_ clientid: Clientid4) -> ClientRecord? { clients[clientid] }

  /// Records that a client has entered an export, and returns whether that was the first time.
  public mutating func recordMount(of export: UInt32, by clientid: Clientid4) -> Bool {
    clients[clientid]?.mountedExports.insert(export).inserted ?? false
  }

  /// Whether a client exists. Cheaper than copying its record.
  public func knows(_ clientid: Clientid4) -> Bool { clients.index(forKey: clientid) != nil }

  /// Whether a client exists and is not a courtesy client.
  public func hasLease(_ clientid: Clientid4) -> Bool { clients[clientid]?.isCourtesy == false }

  /// Returns the client that owns a session; nil if the session does not exist.
  public func clientid(of sessionid: Sessionid4) -> Clientid4? { sessions[sessionid]?.clientid }

  /// Returns the confirmed client with this owner and verifier, which identify one boot of one
  /// host.
  public func client(owner: ClientOwner4) -> ClientRecord? {
    guard let clientid = confirmedByOwner[owner.ownerid], let record = clients[clientid],
      record.owner.verifier == owner.verifier
    else { return nil }
    return record
  }

  /// Returns the client ID that the host with this owner and verifier has through a peer.
  public func relayedClient(owner: ClientOwner4) -> ClientRecord? {
    relayedByOwner[owner].flatMap { clients[$0] }
  }

  /// Returns the client for a recovery key, unless one of its requests is running.
  /// - Parameter cutoff: requests that began after this time do not count.
  public func quietClient(_ key: ReclaimKey, ignoringRequestsAfter cutoff: Instant? = nil)
    -> Clientid4?
  {
    guard let clientid = confirmedByOwner[key.ownerid], let record = clients[clientid],
      ReclaimKey(record) == key
    else { return nil }
    let isBusy = record.sessions.contains { session in
      (slots[session] ?? []).contains { slot in
        guard case .running(let since) = slot.state else { return false }
        return since <= cutoff ?? since
      }
    }
    return isBusy ? nil : clientid
  }

  /// Every confirmed client.
  public var confirmedClients: [ClientRecord] { clients.values.filter(\.isConfirmed) }

  /// Returns the clients dropped since the last call. The caller must release their opens,
  /// delegations, layouts and registrations.
  public mutating func takeDropped() -> [ClientRecord] {
    defer { dropped = [] }
    return dropped
  }

  /// Drops every client whose lease has expired, unless it stays as a courtesy client. Those take
  /// at most a quarter of the limit on clients, and none stays when a limit has caused a refusal.
  /// - Parameter courtesy: returns how long after the end of its lease a client may stay.
  /// - Returns: the new courtesy clients.
  @discardableResult
  public mutating func expire(
    now: Instant, courtesy: (ClientRecord) -> Duration = { _ in .zero }
  ) -> [ClientRecord] {
    var kept: [ClientRecord] = []
    let lease = Duration.seconds(Int64(identity.leaseSeconds))
    for record in clients.values {
      // Unconfirmed records expire sooner, because they cost a client nothing to create.
      let limit = record.isConfirmed ? lease : min(lease, .seconds(30))
      let overdue = now - record.renewed - limit
      guard overdue > .zero else { continue }
      if overdue > courtesy(record) { drop(record.clientid) } else { kept.append(record) }
    }
    courtesyCount = min(kept.count, reachedLimit == nil ? limits.clients / 4 : 0)
    if kept.count > courtesyCount { kept.sort { $0.renewed > $1.renewed } }
    for record in kept.dropFirst(courtesyCount) { drop(record.clientid) }
    let lapsed = kept.prefix(courtesyCount).filter { !$0.isCourtesy }
    for record in lapsed { clients[record.clientid]?.isCourtesy = true }
    return lapsed
  }

  /// Restarts every lease after the server itself has stalled, because requests that would have
  /// renewed them are still unread.
  public mutating func renewAll(now: Instant) {
    for clientid in clients.keys where hasLease(clientid) { clients[clientid]?.renewed = now }
  }

  /// Drops a client that has not replied to callbacks for a whole lease period. It may still be
  /// sending requests, but its state cannot be recalled.
  public mutating func cutOff(_ clientid: Clientid4) {
    clients[clientid]?.isCutOff = true
    drop(clientid)
  }

  /// Unbinds a closed connection from its sessions, which outlive it.
  /// - Returns: the clients that used the connection.
  @discardableResult
  public mutating func connectionClosed(_ connection: ConnectionID) -> [Clientid4] {
    let bound = sessionsByConnection.removeValue(forKey: connection) ?? []
    for sessionid in bound {
      sessions[sessionid]?.backConnections.removeAll { $0 == connection }
      sessions[sessionid]?.foreConnections.removeAll { $0 == connection }
    }
    return bound.compactMap { sessions[$0]?.clientid }
  }

  /// Whether callbacks to a client can be sent now.
  public func hasBackchannel(_ clientid: Clientid4) -> Bool {
    clients[clientid]?.sessions.contains { sessions[$0]?.backConnections.isEmpty == false } ?? false
  }

  /// Sets whether a client has revoked delegations that it has not freed. Every SEQUENCE reply
  /// reports this flag.
  public mutating func setRevoked(_ hasRevoked: Bool, clientid: Clientid4) {
    clients[clientid]?.hasRevokedState = hasRevoked
  }

  // MARK: Sessions of another server

  /// Accepts requests in a session that the MDS has created for a relayed client.
  ///
  /// The client is not registered under its owner, because the same host may also have a client ID
  /// of this server. It is dropped with its last session.
  /// - Parameters:
  ///   - channel: the limits of the fore channel, as the client knows them.
  ///   - caller: decides which connections may use the session.
  public mutating func adopt(
    _ sessionid: Sessionid4, channel: ChannelAttrs4, of clientid: Clientid4, owner: ClientOwner4,
    caller: Caller, now: Instant
  ) {
    guard sessions[sessionid] == nil else { return }
    if clients[clientid] == nil {
      var record = ClientRecord(
        clientid: clientid, owner: owner, principal: .none, address: caller.address, now: now)
      record.isConfirmed = true
      record.isPrivileged = caller.isPrivileged
      record.transport = caller.transport
      clients[clientid] = record
      count(record)
    }
    guard let client = clients[clientid] else { return }
    sessions[sessionid] = Session(
      sessionid: sessionid, clientid: clientid, host: client.host,
      provenance: Provenance(client), privilegedCreator: nil, foreAttrs: channel,
      backAttrs: channel, cbProgram: 0, cbCredential: .none, wantsBackchannel: false,
      minorversion: 1, sharing: .adopted)
    slots[sessionid] = [Slot()]
    clients[clientid]?.sessions.append(sessionid)
  }

  /// Forgets an adopted session, so that its next request gets NFS4ERR_BADSESSION.
  public mutating func abandon(_ sessionid: Sessionid4) {
    guard let clientid = clientid(of: sessionid) else { return }
    remove(session: sessionid)
    clients[clientid]?.sessions.removeAll { $0 == sessionid }
    if clients[clientid]?.sessions.isEmpty == true { drop(clientid) }
  }

  // MARK: Client limits

  /// Adds an unconfirmed client, evicting another one if a limit is reached. See
  /// `SessionLimits.clients`.
  /// - Throws: NFS4ERR_DELAY if no client can be evicted.
  mutating func admit(
    _ record: ClientRecord, hasState: (Clientid4) -> Bool
  ) throws(Nfsstat4) {
    if byHost[record.host]?.count ?? 0 >= limits.clientsPerAddress {
      let previous = Self.expendable(
        in: &byHost[record.host, default: ClientGroup()], clients, hasState)
      guard let previous else { throw refuse(at: "\(limits.clientsPerAddress) at one address") }
      drop(previous)
    }
    if clients.count >= limits.clients {
      guard let previous = Self.expendable(in: &allClients, clients, hasState) else {
        throw refuse(at: "\(limits.clients) clients")
      }
      drop(previous)
    }
    clients[record.clientid] = record
    unconfirmedByOwner[record.owner.ownerid] = record.clientid
    count(record)
  }

  /// Records that a limit was reached, and returns the status for that.
  mutating func refuse(at limit: String) -> Nfsstat4 {
    reachedLimit = limit
    return .NFS4ERR_DELAY
  }

  /// Counts a new client towards the limits.
  private mutating func count(_ record: ClientRecord) {
    let clients = clients
    allClients.add(record.clientid) { clients[$0]?.isConfirmed == false }
    byHost[record.host, default: ClientGroup()].add(record.clientid) {
      clients[$0]?.isConfirmed == false
    }
  }

  private static func expendable(
    in group: inout ClientGroup, _ clients: [Clientid4: ClientRecord],
    _ hasState: (Clientid4) -> Bool
  ) -> Clientid4? {
    group.nextUnconfirmed { clients[$0]?.isConfirmed == false }
      ?? group.nextIdle(isIdle: { clients[$0]?.sessions.isEmpty == true }, hasState: hasState)
  }

  /// Records that a client's last session was destroyed.
  mutating func becameIdle(_ clientid: Clientid4) {
    guard let record = clients[clientid] else { return }
    let clients = clients
    allClients.becameIdle(clientid) { clients[$0]?.sessions.isEmpty == true }
    byHost[record.host]?.becameIdle(clientid) { clients[$0]?.sessions.isEmpty == true }
  }

  /// Removes a client and its sessions; it appears in `takeDropped` if it was confirmed.
  mutating func drop(_ clientid: Clientid4) {
    guard let record = clients.removeValue(forKey: clientid) else { return }
    for sessionid in record.sessions { remove(session: sessionid) }
    allClients.remove()
    byHost[record.host]?.remove()
    if byHost[record.host]?.count == 0 { byHost[record.host] = nil }
    if confirmedByOwner[record.owner.ownerid] == clientid {
      confirmedByOwner[record.owner.ownerid] = nil
    }
    if record.relay != nil, relayedByOwner[record.owner.unrelayed] == clientid {
      relayedByOwner[record.owner.unrelayed] = nil
    }
    if unconfirmedByOwner[record.owner.ownerid] == clientid {
      unconfirmedByOwner[record.owner.ownerid] = nil
    }
    if record.isConfirmed { dropped.append(record) }
  }

  mutating func remove(session sessionid: Sessionid4) {
    guard let session = sessions.removeValue(forKey: sessionid) else { return }
    for slot in slots.removeValue(forKey: sessionid) ?? [] {
      cachedReplies.release(slot.cachedBytes, of: session.host)
    }
    backSlots[sessionid] = nil
    for connection in Set(session.foreConnections + session.backConnections) {
      sessionsByConnection[connection]?.remove(sessionid)
    }
  }

  /// Associates a connection with a session. With SP4_NONE this also happens implicitly by a
  /// request (RFC 8881 §2.10.3.1).
  mutating func bind(_ connection: ConnectionID, to sessionid: Sessionid4, back: Bool) {
    guard var session = sessions[sessionid] else { return }
    if !session.foreConnections.contains(connection),
      session.foreConnections.count < Session.connectionLimit
    {
      session.foreConnections.append(connection)
    }
    if back, !session.backConnections.contains(connection),
      session.backConnections.count < Session.connectionLimit
    {
      session.backConnections.append(connection)
    }
    sessions[sessionid] = session
    sessionsByConnection[connection, default: []].insert(sessionid)
  }

  // MARK: Backchannel

  /// Reserves a backchannel slot of the client.
  /// - Returns: nil if the client has no backchannel connection or all slots are in use.
  public mutating func takeBackSlot(_ clientid: Clientid4) -> BackchannelTicket? {
    for sessionid in clients[clientid]?.sessions ?? [] {
      guard let session = sessions[sessionid], let connection = session.backConnections.last,
        let table = backSlots[sessionid], let slot = table.firstIndex(where: { !$0.isBusy })
      else { continue }
      backSlots[sessionid]?[slot].isBusy = true
      return BackchannelTicket(
        clientid: clientid, sessionid: sessionid, connection: connection, slotid: UInt32(slot),
        sequenceid: table[slot].sequenceid &+ 1,
        highestSlotid: UInt32(table.count - 1), program: session.cbProgram,
        credential: session.cbCredential, minorversion: session.minorversion)
    }
    return nil
  }

  /// Returns a ticket with the same slot and sequence ID, to retransmit a callback that got no
  /// reply. A different callback under that ID could get the first one's cached reply.
  /// - Returns: nil if there is no backchannel connection or the session no longer exists.
  public func renewed(_ ticket: BackchannelTicket) -> BackchannelTicket? {
    guard let session = sessions[ticket.sessionid], let connection = session.backConnections.last
    else { return nil }
    return BackchannelTicket(
      clientid: ticket.clientid, sessionid: ticket.sessionid, connection: connection,
      slotid: ticket.slotid, sequenceid: ticket.sequenceid, highestSlotid: ticket.highestSlotid,
      program: session.cbProgram, credential: session.cbCredential,
      minorversion: session.minorversion)
  }

  /// Whether a ticket's session still exists.
  public func hasSession(of ticket: BackchannelTicket) -> Bool {
    sessions[ticket.sessionid] != nil
  }

  /// Whether the client is known to have the reply to a request, because it has reused the slot or
  /// the session no longer exists.
  public func hasReply(to call: CallID) -> Bool {
    slots[call.sessionid]?.dropFirst(Int(call.slotid)).first?.sequenceid != call.sequenceid
  }

  /// Releases a backchannel slot.
  public mutating func releaseBackSlot(_ ticket: BackchannelTicket, _ fate: CallbackFate) {
    let slot = Int(ticket.slotid)
    guard let count = backSlots[ticket.sessionid]?.count, slot < count else { return }
    switch fate {
    case .seen: backSlots[ticket.sessionid]?[slot].sequenceid = ticket.sequenceid
    case .unseen: break
    case .misordered: backSlots[ticket.sessionid]?[slot].sequenceid = ticket.sequenceid &- 2
    }
    backSlots[ticket.sessionid]?[slot].isBusy = false
  }
}

extension SessionTable {
  /// The table sizes (docs/internals/code.md).
  public var tableSizes: [TableSize] {
    [
      TableSize("clients", clients.count),
      TableSize("client_hosts", byHost.count),
      TableSize("far_hosts", farHosts.count),
      TableSize("sessions", sessions.count),
      TableSize("session_connections", sessionsByConnection.count),
    ]
  }
}
