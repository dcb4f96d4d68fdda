import NFSSessions
import NFSState
import NFSv4
import Placement
import Support
import VFS

/// Chooses the data server for a client, and recalls layouts when a better choice appears.
public final class DataServerSelector<FileSystem: VirtualFileSystem>: StateAccess {
  public let serverState: ServerState<FileSystem>
  private let fileSystem: FileSystem
  private let policy: MetadataPolicy
  private let sessions: SessionService
  private let servePolicy: any ServePolicy<FileSystem.Object>
  private let rankings = TableLock(RankingCache())

  init(serverState: ServerState<FileSystem>, policy: MetadataPolicy, sessions: SessionService) {
    self.serverState = serverState
    self.fileSystem = serverState.fileSystem
    self.policy = policy
    self.sessions = sessions
    self.servePolicy = serverState.servePolicy
  }

  /// Ranks the data servers that may serve an object to a client, best first.
  /// - Parameter generation: a recent value of `DeviceRegistry.choiceGeneration`.
  /// - Returns: the ranking and its generation, which may be newer than `generation`.
  func ranked(
    for object: FileSystem.Object, _ client: ClientLocation, usesKerberos: Bool = false,
    at generation: UInt64
  ) -> (ranked: [RankedCandidate], generation: UInt64) {
    let isTrusted = servePolicy.peersTrusted(with: object, readBy: client.address)
    let question = RankingCache.Question(
      client: client, exportID: object.exportID, usesKerberos: usesKerberos,
      needsTrust: isTrusted != nil)
    if let known = rankings.withLock({ $0.ranking(for: question, at: generation) }) {
      return (known, generation)
    }
    let (all, hysteresis, current) = withState {
      let all = usesKerberos ? $0.devices.kerberosCandidates : $0.devices.candidates
      return (all, $0.devices.clientHysteresis, $0.devices.choiceGeneration)
    }
    // Read the rules after the generation, because a reload changes the rules first.
    let isAllowed = servePolicy.peersAllowed(for: object)
    var allowed = all
    if let isAllowed { allowed.removeAll { !isAllowed($0.addresses.first ?? []) } }
    if let isTrusted { allowed.removeAll { !isTrusted($0.addresses.first ?? []) } }
    let ranked = Ranking.ranked(
      allowed, for: question.client, hysteresis: hysteresis,
      limit: RankingCache.choiceCount)
    rankings.withLock { $0.record(ranked, to: question, at: current) }
    return (ranked, current)
  }

  /// Whether any data server may serve an object's export to a caller.
  public func hasDataServer(for object: FileSystem.Object, caller: Caller) -> Bool {
    let generation = withState { $0.devices.choiceGeneration }
    let client = location(of: caller.address)
    let usesKerberos = caller.usesKerberos
    return !ranked(for: object, client, usesKerberos: usesKerberos, at: generation).ranked.isEmpty
  }

  /// The locality of a client, and how far from it a data server may be.
  /// - Parameter isRestricted: whether the client has failed to reach a data server.
  public func location(of address: HostAddress, isRestricted: Bool = false) -> ClientLocation {
    let locality = policy.locality(address)
    let staysLocal = isRestricted || locality == Locality() && policy.hasLocalities()
    return ClientLocation(
      address: address, locality: locality, maxDistance: staysLocal ? .sameNode : policy.maxDistance
    )
  }

  /// Returns the peers on a client's own node that may serve the metadata of an export, each with
  /// a verified address that the client can mount.
  ///
  /// A mount never fails over, so a common source address is not enough here: different nodes share
  /// one behind NAT.
  func referralTargets(
    for root: FileSystem.Object, client address: HostAddress
  ) -> [(clientid: Clientid4, address: HostAddress)] {
    let client = location(of: address, isRestricted: true)
    let near = ranked(for: root, client, at: withState { $0.devices.choiceGeneration }).ranked
    return withState { state in near.compactMap { state.devices.servers[$0.id] } }
      .compactMap { server in
        guard server.isSelectable, let origin = server.origin,
          fileSystem.metadataExports(forPeerAt: origin).contains(root.exportID),
          fileSystem.keepsRights(of: address, through: origin, in: root.exportID)
        else { return nil }
        let hosts = zip(server.addresses, server.addressStates).filter(\.1.isUsable)
          .compactMap { Uaddr($0.0) }.map(\.host)
        if hosts.contains(address) { return (server.clientid, address) }
        guard Distance(from: client.locality, to: server.locality) == .sameNode else { return nil }
        return hosts.first { $0.hasSameVersion(as: address) && $0.isMeaningful(to: address) }
          .map { (server.clientid, $0) }
      }
  }

  /// Whether an address is on the node of the peer with this source address. The peer need not be
  /// registered, because it relays calls also while it drains.
  public func isOnNode(_ address: HostAddress, of member: MemberID, at peer: HostAddress) -> Bool {
    if address == peer { return true }
    let server = withState { $0.devices.servers.values.first { $0.member == member } }
    return server?.confirmedHosts.contains(address) == true
      || Distance(from: policy.locality(address), to: server?.locality ?? policy.locality(peer))
        == .sameNode
  }

  /// Whether `localities` is configured and none of its entries covers an address.
  public func isOutsideLocalities(_ address: HostAddress) -> Bool {
    policy.hasLocalities() && policy.locality(address) == Locality()
  }

  /// The locality of every client that has asked for a layout.
  func clientLocations() -> [Clientid4: ClientLocation] {
    let records = sessions.withTable { $0.confirmedClients }
    let usage = withState { $0.layoutUsage }
    return records.reduce(into: [:]) { locations, record in
      guard let usage = usage[record.clientid], usage.hasRequestedLayout else { return }
      locations[record.clientid] = location(
        of: record.address, isRestricted: usage.restriction != nil)
    }
  }

  /// The locality of a data server. The MDS's `localities` override what the peer declares.
  /// - Parameter hosts: see `RegisteredDataServer.confirmedHosts`. The first that `localities`
  ///   covers applies.
  public func locality(ofServerAt hosts: [HostAddress], declared: Locality) -> Locality {
    let configured = hosts.map(policy.locality).first { $0 != Locality() } ?? Locality()
    let declared = policy.unassignedLabels(declared)
    return Locality(
      zone: configured.zone ?? declared.zone, rack: configured.rack ?? declared.rack,
      node: configured.node ?? declared.node)
  }

  /// Applies reloaded `localities` to the registered data servers, and recalls the layouts that
  /// would now name a different one.
  public func localitiesChanged() {
    let localities = withState { $0.devices.servers }.mapValues {
      locality(ofServerAt: $0.confirmedHosts, declared: $0.declaredLocality)
    }
    let candidates = withState { state in
      state.devices.setLocalities(localities)
      return state.devices.candidates
    }
    let clients = clientLocations().mapValues { location in
      (
        location: location,
        nearest: Ranking.ranked(candidates, for: location, limit: 2).first?.distance
      )
    }
    let now = now()
    issue(withState { $0.layouts.recallMisplaced(clients, now: now, devices: $0.devices) })
  }

  /// Recalls the layouts of clients to which this data server is nearer than their current one.
  public func moveClients(nearer id: UInt64) {
    let locations = clientLocations()
    let now = now()
    issue(
      withState { $0.layouts.recallForNearer(id, now: now, devices: $0.devices) { locations[$0] } })
  }

  /// Records the result of probing an advertised address, and moves clients accordingly.
  /// - Returns: the state of the address, or nil if the result no longer applies.
  @discardableResult
  public func recordProbe(
    _ result: ProbeResult, of id: UInt64, addressIndex: Int
  ) -> AddressState? {
    let now = now()
    let change = withState { $0.recordProbe(result, of: id, addressIndex: addressIndex, now: now) }
    guard let change else { return nil }
    issue(change.directives)
    if change.new != change.old, let server = withState({ $0.devices.servers[id] }) {
      let current = locality(ofServerAt: server.confirmedHosts, declared: server.declaredLocality)
      if current != server.locality { withState { $0.devices.setLocalities([id: current]) } }
    }
    if change.new.isUsable, !change.old.isUsable { moveClients(nearer: id) }
    return change.new
  }

  /// Checks which data servers have a backchannel. Layouts name only those that do.
  /// - Parameter servers: the data servers to check; nil for all.
  /// - Returns: the updated records of those whose connection was lost or restored.
  public func checkConnections(of servers: [RegisteredDataServer]? = nil) -> [RegisteredDataServer]
  {
    let now = now()
    var changed: [RegisteredDataServer] = []
    for var server in servers ?? withState({ Array($0.devices.servers.values) }) {
      let isReachable = sessions.withTable { $0.hasBackchannel(server.clientid) }
      guard isReachable != server.isReachable else { continue }
      issue(withState { $0.setReachable(isReachable, clientid: server.clientid, now: now) })
      if isReachable { moveClients(nearer: server.id) }
      server.isReachable = isReachable
      changed.append(server)
    }
    return changed
  }

  /// The number of cached rankings.
  var rankingCount: Int { rankings.withLock { $0.count } }

  /// Releases the cached rankings that are no longer used.
  func expireRankings(now: Instant) { rankings.withLock { $0.expire(now: now) } }
}
