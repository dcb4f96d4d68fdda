import NFSSessions
import NFSv4
import ONCRPC
import Support

/// All state of one client.
struct ClientState: Sendable {
  /// The client's host; nil if unknown.
  fileprivate(set) var host: HostKey?
  var opens = ClientOpens()
  var locks = ClientLocks()
  var delegations = ClientDelegations()
  var layouts = ClientLayouts()
  var grants = ClientGrants()
  var devices = ClientDevices()
  var registration = ClientRegistration()
  /// The number of the client's opens for writing or with deny bits, and of its locked ranges.
  var exclusionCount = 0
}

/// The clients that have state, and the per-host quotas on that state.
public struct ClientTable: Sendable {
  private let limits: StateLimits
  private var clients: [Clientid4: ClientState] = [:]
  /// The number of state entries per host.
  private var quota: SharedQuota
  /// The part of `quota` that the server cannot recall: opens and locks.
  private var requiredQuota: SharedQuota
  var pressure = StatePressure()

  init(limits: StateLimits) {
    self.limits = limits
    quota = SharedQuota(limit: limits.remembered)
    requiredQuota = SharedQuota(limit: limits.remembered)
  }

  var count: Int { clients.count }
  var ids: [Clientid4] { Array(clients.keys) }
  var isEmpty: Bool { clients.isEmpty && quota.total == 0 && requiredQuota.total == 0 }

  subscript(clientid: Clientid4) -> ClientState? {
    get { clients[clientid] }
    _modify { yield &clients[clientid] }
  }

  /// A client's record, which is created when it is first changed.
  subscript(creating clientid: Clientid4) -> ClientState {
    get { clients[clientid] ?? ClientState() }
    _modify { yield &clients[clientid, default: ClientState()] }
  }

  /// Accesses a client's record in place, which is cheaper than copying it out.
  /// - Returns: nil if the client has no record.
  @discardableResult
  mutating func change<Result>(
    _ clientid: Clientid4, _ body: (inout ClientState) -> Result
  ) -> Result? {
    clients.change(clientid, body)
  }

  /// Modifies a client's state, creating it if needed.
  mutating func update(_ clientid: Clientid4, _ change: (inout ClientState) -> Void) {
    guard clients.change(clientid, change) == nil else { return }
    var client = ClientState()
    change(&client)
    clients[clientid] = client
  }

  /// Records a client's host. Call it before granting the client any state.
  public mutating func add(_ clientid: Clientid4, from address: HostAddress) {
    guard clients.index(forKey: clientid) == nil else { return }
    clients[clientid] = ClientState(host: HostKey(address: address.bytes))
  }

  func ids(where isIncluded: (ClientState) -> Bool) -> some Sequence<Clientid4> {
    clients.filter { isIncluded($0.value) }.keys
  }

  func sum(_ count: (ClientState) -> Int) -> Int { clients.values.reduce(0) { $0 + count($1) } }

  // MARK: Queries

  /// Whether the client holds state that makes DESTROY_CLIENTID fail. A data server holds its
  /// delegations only for its readers, so they do not count once it has unregistered.
  public func hasState(_ clientid: Clientid4) -> Bool {
    guard let client = clients[clientid] else { return false }
    return !client.opens.ids.isEmpty || !client.layouts.ids.isEmpty || client.registration.id != nil
      || !client.registration.hasServed && !client.delegations.ids.isEmpty
  }

  /// Returns a client's state counts. `grants` counts the grants that let data servers serve it.
  public func holdings(
    of clientid: Clientid4
  ) -> (
    opens: Int, locks: Int, delegations: Int, layouts: Int, grants: Int, isDataServer: Bool
  ) {
    guard let client = clients[clientid] else { return (0, 0, 0, 0, 0, false) }
    return (
      client.opens.ids.count, client.locks.count, client.delegations.ids.count,
      client.layouts.ids.count,
      client.grants.asReader.count, client.registration.id != nil
    )
  }

  /// Whether a client has no state to reclaim or serve after a restart, and no unacknowledged
  /// revocation.
  public func holdsNothing(_ clientid: Clientid4) -> Bool {
    guard let client = clients[clientid] else { return true }
    return client.opens.ids.isEmpty && client.delegations.ids.isEmpty
      && client.delegations.revoked.isEmpty
      && client.registration.id == nil && client.grants.asServer.isEmpty
      && client.grants.revocations.isEmpty
  }

  /// Whether a client holds state that readers must wait for after a restart. A revoked delegation
  /// counts until the client frees it, because the client may believe that it can still write.
  public func excludesReaders(_ clientid: Clientid4) -> Bool {
    guard let client = clients[clientid] else { return false }
    return client.exclusionCount > 0 || !client.delegations.revoked.isEmpty
  }

  /// How long a client may keep its state after its lease ends. It is zero if the state, or the
  /// capacity that it takes, is needed now.
  public func courtesyTime(of clientid: Clientid4) -> Duration {
    guard hasState(clientid), !hasServed(clientid), !hasRecalled(clientid), !hasRevoked(clientid),
      !isShortOfDescriptors, pressure.unreported[.memory] == nil
    else { return .zero }
    // Locks are not given up for other clients' delegations and layouts, which only save requests.
    if excludesReaders(clientid) { return SessionLimits.exclusiveCourtesyTime }
    let shared: [StateLimit] = [.delegatedFiles, .recallableMemory, .peerReads]
    return shared.contains { pressure.unreported[$0] != nil } ? .zero : SessionLimits.courtesyTime
  }

  /// Whether the client has delegations that are recalled.
  public func hasRecalled(_ clientid: Clientid4) -> Bool {
    clients[clientid]?.delegations.recalledCount ?? 0 > 0
  }

  /// Whether delegations of the client were revoked and not freed yet.
  public func hasRevoked(_ clientid: Clientid4) -> Bool {
    clients[clientid]?.delegations.revoked.isEmpty == false
  }

  /// Whether a client is or was a data server.
  public func hasServed(_ clientid: Clientid4) -> Bool {
    clients[clientid]?.registration.hasServed == true
  }

  /// How many grants a data server holds.
  public func grantCount(of server: RegisteredDataServer) -> Int {
    clients[server.clientid]?.grants.asServer.count ?? 0
  }

  /// The ID under which a client is registered as a data server, or nil if it is not.
  public func dataServerID(of clientid: Clientid4) -> UInt64? { clients[clientid]?.registration.id }

  // MARK: Quotas

  /// The number of state entries of all clients.
  public var chargedCount: Int { quota.total }

  /// How often each limit was reached since the start.
  public var limitHits: [StateLimit: Int] { pressure.hits }

  /// The limits that were reached since the last call, each with the last client that reached it.
  public mutating func takeReachedLimits() -> [StateLimit: Clientid4] { pressure.takeUnreported() }

  /// Whether file descriptors are scarce now, or caused a refusal since the last round of recalls.
  public var isShortOfDescriptors: Bool {
    pressure.areDescriptorsShort || limits.scarceShare() != nil
  }

  private mutating func host(of clientid: Clientid4) -> HostKey {
    (clients.change(clientid) { $0.host } ?? nil) ?? HostKey(unknown: clientid)
  }

  /// Whether a client may have one more open or lock. Delegations, layouts and grants do not count
  /// against it, because the server can recall them.
  /// - Parameters:
  ///   - times: a factor on the host's usual share.
  ///   - needsDescriptor: false if the new state keeps no additional file open.
  mutating func hasCapacity(
    for clientid: Clientid4, times: Int = 1, needsDescriptor: Bool = true
  ) -> Bool {
    let host = host(of: clientid)
    guard requiredQuota.has(1, for: host, times: times) else {
      pressure.reached(.memory, by: clientid)
      return false
    }
    if needsDescriptor, let share = limits.scarceShare(),
      requiredQuota.taken(by: host) >= share * times
    {
      pressure.reached(.descriptors, by: clientid)
      pressure.areDescriptorsShort = true
      return false
    }
    return true
  }

  /// Whether a client may reclaim one more delegation, for which it gets twice its usual share.
  mutating func hasCapacityForReclaim(by clientid: Clientid4) -> Bool {
    let host = host(of: clientid)
    return quota.has(1, for: host, times: 2)
  }

  /// Charges opens or locks to a client's host.
  mutating func chargeRequired(_ count: Int = 1, of clientid: Clientid4) {
    let host = host(of: clientid)
    quota.take(count, for: host)
    requiredQuota.take(count, for: host)
  }

  /// Releases the quota that `chargeRequired` charged.
  mutating func releaseRequired(_ count: Int = 1, of clientid: Clientid4) {
    chargeRequired(-count, of: clientid)
  }

  /// Charges delegations, layouts or grants to a client's host; a negative count releases them.
  mutating func chargeRecallable(_ count: Int, to clientid: Clientid4) {
    let host = host(of: clientid)
    quota.take(count, for: host)
  }

  /// Whether a client's host uses more than four fifths of its share of memory. The last fifth is
  /// for new layouts and grants while recalls are in flight.
  mutating func isNearShare(_ clientid: Clientid4) -> Bool {
    let host = host(of: clientid)
    return !quota.has(max(1, quota.taken(by: host) / 4), for: host)
  }

  mutating func checkMemoryPressure(_ clientid: Clientid4) -> Bool {
    guard isNearShare(clientid) else { return false }
    pressure.reached(.recallableMemory, by: clientid)
    pressure.isMemoryShort = true
    return true
  }

  mutating func admitsPeerRead(by clientid: Clientid4, isBelowLimit: Bool) -> Bool {
    let host = host(of: clientid)
    if isBelowLimit, quota.has(1, for: host) { return true }
    pressure.reached(.peerReads, by: clientid)
    if isBelowLimit { pressure.isMemoryShort = true }
    return false
  }
}
