import DequeModule
import NFSv4
import Placement
import Support

/// The part of a client's record that `DeviceRegistry` maintains.
struct ClientRegistration: Sendable {
  /// The ID under which the client is registered as a data server.
  fileprivate(set) var id: UInt64?
  /// Whether it is or was a data server.
  fileprivate(set) var hasServed = false
  /// The addresses that it listened on as a data server.
  fileprivate(set) var servedAt: [Netaddr4] = []
}

/// The registered data servers, from which layouts and devices are built.
public struct DeviceRegistry: Sendable {
  /// The maximum number of unregistered data servers that are remembered.
  private static var previousLimit: Int { 256 }

  /// The maximum number of data servers with one member ID. Honest peers share an ID only if their
  /// cache directory was copied.
  static var registrationsPerMember: Int { 4 }

  /// The registered data servers by ID.
  public private(set) var servers: [UInt64: RegisteredDataServer] = [:]
  /// Recently unregistered data servers. Clients may just have received layouts that name them.
  private var previousServers = Deque<UInt64>()
  /// Changes whenever the set of data servers changes. It is part of every device ID.
  public private(set) var generation: UInt32 = 1 { didSet { choiceGeneration += 1 } }
  /// Changes whenever the best data server for a client may have changed: with the set of data
  /// servers, their reported load, and the export rules.
  public private(set) var choiceGeneration: UInt64 = 1
  /// How much lower another data server's load must be before a client is sent there. See
  /// `Ranking`.
  public var clientHysteresis = Policy.fields.clientHysteresis.default {
    didSet { choiceGeneration += 1 }
  }

  /// The data servers that new layouts may name.
  public var candidates: [Candidate] {
    servers.values.filter(\.isSelectable).map(\.candidate)
  }

  /// The data servers that new layouts may name for a client that uses Kerberos.
  public var kerberosCandidates: [Candidate] {
    servers.values.filter { $0.isSelectable && $0.acceptsKerberos }.map(\.candidate)
  }

  // MARK: Lookups

  /// Returns the data server that a client has registered, if any.
  public func dataServer(of clientid: Clientid4, in clients: ClientTable) -> RegisteredDataServer? {
    clients[clientid]?.registration.id.flatMap { servers[$0] }
  }

  /// Returns the data server ID of a cluster member.
  func id(member: MemberID) -> UInt64? {
    guard member.rawValue != 0 else { return nil }
    return servers.values.first { $0.member == member }?.id
  }

  /// Whether a data server is among the most recently unregistered ones.
  public func wasRegistered(_ id: UInt64) -> Bool { previousServers.contains(id) }

  /// The address of a data server that has shown no fault since the given time, otherwise nil.
  func healthyAddress(of id: UInt64, since: Instant) -> Netaddr4? {
    guard let server = servers[id], server.isSelectable,
      server.lastFault.map({ $0 < since }) ?? true
    else { return nil }
    return server.usableAddressIndex.map { server.addresses[$0] }
  }

  /// The addresses of a data server that is stopping, and of all others that are reachable.
  func reachableAddresses(including server: RegisteredDataServer) -> Set<Netaddr4> {
    servers.values.reduce(into: Set(server.addresses)) {
      if $1.isReachable, $1.usableAddressIndex != nil { $0.formUnion($1.addresses) }
    }
  }

  // MARK: Registration

  /// Checks that a new data server does not advertise an address that another one connects from.
  /// - Parameter origin: the address that the new data server connects from.
  /// - Throws: NFS4ERR_INVAL.
  func checkAddresses(
    _ addresses: [Netaddr4], of clientid: Clientid4, origin: HostAddress
  ) throws(Nfsstat4) {
    for server in servers.values where server.isReachable && server.clientid != clientid {
      guard let other = server.origin, other != origin else { continue }
      let belongsToOther = zip(server.addresses, server.hosts).contains {
        $1 == other && addresses.contains($0)
      }
      if belongsToOther { throw .NFS4ERR_INVAL }
    }
  }

  mutating func add(_ server: RegisteredDataServer, in clients: inout ClientTable) {
    servers[server.id] = server
    clients[creating: server.clientid].registration = ClientRegistration(
      id: server.id, hasServed: true, servedAt: server.addresses)
    generation &+= 1
  }

  /// - Returns: whether the data server was registered.
  mutating func remove(_ id: UInt64, in clients: inout ClientTable) -> Bool {
    guard let server = servers.removeValue(forKey: id) else { return false }
    clients[server.clientid]?.registration.id = nil
    generation &+= 1
    previousServers.append(id)
    if previousServers.count > Self.previousLimit { previousServers.removeFirst() }
    return true
  }

  /// Applies a change of the MDS's `localities` to the registered data servers.
  /// - Parameter localities: the new locality of each, by its ID.
  public mutating func setLocalities(_ localities: [UInt64: Locality]) {
    for (id, locality) in localities { servers[id]?.locality = locality }
    generation &+= 1
  }

  /// Invalidates cached rankings of the data servers, because the rules of an export have changed.
  public mutating func invalidateRankings() { choiceGeneration += 1 }

  // MARK: Health

  /// Records that a client was given a layout that names a data server.
  mutating func recordLayout(naming id: UInt64, now: Instant) { servers[id]?.lastLayout = now }

  /// - Returns: whether the data server's state changed.
  mutating func setReachable(_ isReachable: Bool, of id: UInt64, now: Instant) -> Bool {
    guard servers[id]?.isReachable != isReachable else { return false }
    servers[id]?.isReachable = isReachable
    servers[id]?.lastFault = now
    generation &+= 1
    return true
  }

  /// - Returns: whether the data server's state changed.
  mutating func setDraining(_ isDraining: Bool, of id: UInt64, now: Instant) -> Bool {
    guard servers[id]?.isDraining != isDraining else { return false }
    servers[id]?.isDraining = isDraining
    servers[id]?.lastFault = now
    generation &+= 1
    return true
  }

  /// Records whether a data server has a usable keytab.
  public mutating func setAcceptsKerberos(_ accepts: Bool, of id: UInt64) {
    guard servers[id]?.acceptsKerberos == !accepts else { return }
    servers[id]?.acceptsKerberos = accepts
    generation &+= 1
  }

  /// Advances the state of an address after a probe.
  /// - Returns: nil if the data server has no such address or has no connection to the MDS.
  mutating func recordProbe(
    _ result: ProbeResult, of id: UInt64, addressIndex index: Int, now: Instant
  ) -> (old: AddressState, new: AddressState)? {
    guard let server = servers[id], server.isReachable,
      server.addressStates.indices.contains(index)
    else { return nil }
    let old = server.addressStates[index]
    let new = old.next(after: result)
    servers[id]?.addressStates[index] = new
    switch result {
    case .replied: servers[id]?.reachedHosts.insert(server.hosts[index])
    case .wrongMember: servers[id]?.reachedHosts.remove(server.hosts[index])
    case .noReply: break
    }
    if old.isUsable, new != .verified { servers[id]?.lastFault = now }
    guard old.isUsable != new.isUsable else { return (old, new) }
    // Clients cache devices, so a different address list needs a different device ID.
    generation &+= 1
    return (old, new)
  }
}

/// Applies what gossip reports about data servers: their load, and whether they are draining or
/// dead.
///
///     in use ─ its queue is above `overloadSeconds` for `overloadAfter` ─────────▶ overloaded
///       ▲                                                                            │
///       └────────────── its queue is below `reliefSeconds` ◀─────────────────────────┘
extension DeviceRegistry {
  /// The queueing delay at which READs are better sent to another data server.
  private static var overloadSeconds: Double { 1.0 }
  /// The queueing delay below which an overloaded data server is used again.
  private static var reliefSeconds: Double { 0.2 }
  /// How long the delay must stay above `overloadSeconds`, so that a burst does not count as
  /// overload.
  private static var overloadAfter: Duration { .seconds(2) }

  /// Records the queueing delay that a member reported. It applies until the next report.
  public mutating func setLoad(member: MemberID, queueSeconds: Double, now: Instant) {
    guard let id = id(member: member), var server = servers[id] else { return }
    if server.queueSeconds != queueSeconds { choiceGeneration += 1 }
    server.queueSeconds = queueSeconds
    server.busySince = queueSeconds >= Self.overloadSeconds ? server.busySince ?? now : nil
    if queueSeconds <= Self.reliefSeconds { server.isOverloaded = false }
    servers[id] = server
  }

  /// Marks the data servers that have been busy for `overloadAfter` as overloaded.
  /// - Returns: those data servers, ordered by ID.
  mutating func markOverloaded(now: Instant) -> [RegisteredDataServer] {
    let overloaded = servers.values.filter { server in
      !server.isOverloaded && server.busySince.map { now - $0 >= Self.overloadAfter } == true
    }.sorted { $0.id < $1.id }
    for server in overloaded {
      servers[server.id]?.isOverloaded = true
      choiceGeneration += 1
    }
    return overloaded
  }
}
