import Availability
import ClusterRPC
import ClusterWire
import Glibc
import GossipCipher
import Logging
import Membership
import NIOCore
import Support
import Swarm
import Synchronization
import Telemetry

/// The interface through which gossip updates and queries a peer or the MDS.
public protocol ClusterView: Sendable {
  /// Called when a member joins or its record changes.
  func insert(_ member: Neighbor)
  /// Called when a member fails or leaves.
  func remove(_ id: MemberID)
  /// Identifies the member that is the MDS.
  func setOrigin(_ id: MemberID, locality: Locality)
  /// Called when a member reports its load.
  func setLoad(_ load: MemberLoad, of id: MemberID)
  /// Gives `body` access to the view of the other members' block availability.
  func withAvailability<Value: Sendable>(_ body: (inout AvailabilityView) -> Value) -> Value
  /// Returns the next change to the local block availability to broadcast, in at most `limitBytes`,
  /// or nil if nothing changed.
  func takeDelta(limitBytes: Int) -> [UInt8]?
  /// Returns a summary of the local block availability, which lets other members detect a missed
  /// delta. Returns nil if a delta is pending.
  func announcement() -> [UInt8]?
  /// Returns whether to pull a new member's availability immediately instead of waiting for its
  /// broadcasts.
  func wantsAvailability(of member: MemberID) -> Bool
  /// Returns this member's load.
  func load() -> MemberLoad
  /// The current time on the clock that the availability view uses.
  var now: Instant { get }
}

/// Connects a peer or the MDS to the cluster's gossip. It broadcasts the local block availability
/// and load, passes what other members broadcast to a `ClusterView`, and pulls the availability of
/// members whose view is out of date.
///
///     Holdings ─ delta after a change, rate-limited ─▶ broadcast
///     delivered ─▶ AvailabilityView ─ differs from the owner's summary ─▶ SYNC with the owner
///     joined ─▶ SYNC with the new member, whose cache may not be empty
///     every probe and ack carries a 27-byte summary of the availability
public final class ClusterGossip: Sendable {
  static let syncTimeout = TimeAmount.seconds(3)
  /// The maximum number of concurrent pulls.
  static let pullLimit = 4
  /// The maximum number of new members queued for a pull. Further ones are synchronized after their
  /// next broadcast.
  static let newcomerLimit = 4096

  private struct State: Sendable {
    var node: GossipNode?
    /// The most recently announced record.
    var record: MemberRecord?
    var isDraining = false
    var excluded: Set<MemberID> = []
    var budget = AnnouncementBudget(seed: .random(in: 0 ... .max))
    var pulls = 0
    var ticks: [ControlLoop.Timer] = []
    var newcomers: [MemberID] = []
    var gone: (failed: UInt64, left: UInt64) = (0, 0)
  }

  private let view: any ClusterView
  let links: BlockLinks
  private let tunnel: LinkTunnel
  private let tracker: ProblemTracker?
  private let problems = Mutex(NetworkProblems())
  private let host: String
  private let port: Int
  private let keys: Mutex<[[UInt8]]>
  private let settings: SwimSettings
  private let control: ControlLoop
  private let logger: Logger
  private let onNews: @Sendable (GossipEvent) -> Void
  private let state = Mutex(State())

  /// - Parameters:
  ///   - host: the address to bind for gossip.
  ///   - port: the UDP port, or 0 for any free port.
  ///   - keys: the gossip keys; empty if `setTrust` is called before gossip starts.
  ///   - control: runs gossip and its periodic work.
  ///   - problems: lists blocked UDP paths and failing TCP connections.
  ///   - onNews: called for each event, after `view` has been updated.
  public init(
    view: any ClusterView, links: BlockLinks, host: String, port: Int, keys: [[UInt8]],
    settings: SwimSettings, control: ControlLoop, logger: Logger,
    problems: ProblemTracker? = nil,
    onNews: @escaping @Sendable (GossipEvent) -> Void = { _ in }
  ) {
    self.view = view
    self.links = links
    tunnel = LinkTunnel(links: links)
    tracker = problems
    self.host = host
    self.port = port
    self.keys = Mutex(keys)
    self.settings = settings
    self.control = control
    self.logger = logger
    self.onNews = onNews
  }

  /// The other known members.
  public var members: [Member] { state.withLock { $0.node }?.members ?? [] }

  /// The gossip node; nil until gossip has started.
  var node: GossipNode? { state.withLock { $0.node } }

  /// Tests connectivity to addresses, as this member.
  var prober: Prober {
    Prober(
      security: links.security, gossipKeys: keys.withLock { $0 }, id: links.local,
      group: control.loop)
  }

  /// The number of members that failed and left since the start.
  var gone: (failed: UInt64, left: UInt64) { state.withLock { $0.gone } }

  /// The gossip counters; nil until gossip has started.
  public var statistics: GossipStatistics? { state.withLock { $0.node }?.statistics }

  /// Applies the gossip keys and the excluded members that the MDS has announced.
  /// - Parameters:
  ///   - keys: the gossip keys. The first is used for sending, and all are accepted.
  ///   - excluded: the members to keep out of the member list.
  public func setTrust(keys: [[UInt8]], excluded: Set<MemberID>) {
    self.keys.withLock { $0 = keys }
    state.withLock { $0.excluded = excluded }
    applyTrust()
  }

  private func applyTrust() {
    // The node only queues these calls. The lock keeps an older value from overtaking a newer one.
    let rotation = state.withLock { state in
      state.node?.exclude(state.excluded)
      return state.node?.rotate(keys: keys.withLock { $0 })
    }
    rotation?.whenFailure { [logger] error in
      logger.error(
        "cannot replace the gossip keys; the previous keys remain in use",
        metadata: ["error": "\(error)"])
    }
  }

  /// Starts gossip, or updates this member's record if gossip is running.
  /// - Parameter record: this member's record. Port 0 in its gossip endpoint is replaced by the
  ///   bound port.
  /// - Returns: the gossip endpoint.
  /// - Throws: if the address cannot be bound or other members would reject the record.
  public func announce(_ record: MemberRecord) async throws -> GossipEndpoint {
    var record = record
    state.withLock { state in
      if state.isDraining { record.flags.insert(.draining) }
      state.record = record
    }
    if let node = state.withLock({ $0.node }) {
      if let endpoint = GossipEndpoint(
        address: record.gossip.address, port: node.localEndpoint.port)
      {
        record.gossip = endpoint
      }
      state.withLock { $0.record = record }
      try node.update(record: record)
      return record.gossip
    }
    let node: GossipNode
    do {
      node = try await start(record, port: port)
    } catch let error as IOError where error.errnoCode == EADDRINUSE {
      // Any user can take the port during a restart. Members learn the new one from the record,
      // and use TCP if a firewall blocks it.
      node = try await start(record, port: 0)
      let detail = "using UDP port \(node.localEndpoint.port) instead of \(port)"
      tracker?.report(
        Problem(.portTaken, subject: "gossip.listen", detail: detail), for: .seconds(Int32.max))
    }
    let ticks = control.repeating(every: AnnouncementBudget.interval) { [weak self] in
      self?.tick()
    }
    let checks = control.repeating(every: .seconds(1)) { [weak self] in self?.checkNetwork() }
    state.withLock { state in
      state.node = node
      state.ticks = [ticks, checks]
    }
    applyTrust()
    return node.localEndpoint
  }

  private func start(_ record: MemberRecord, port: Int) async throws -> GossipNode {
    var record = record
    if let endpoint = GossipEndpoint(address: record.gossip.address, port: UInt16(clamping: port)) {
      record.gossip = endpoint
    }
    return try await GossipNode.start(
      host: record.gossip.bindHost(configured: host), port: port, record: record,
      keys: keys.withLock { $0 }, settings: settings,
      tunnel: tunnel, control: control, logger: logger
    ) { [weak self] event in self?.handle(event) }
  }

  /// Announces whether this member is draining and should receive no new work.
  public func setDraining(_ isDraining: Bool) {
    let (node, record) = state.withLock { state in
      state.isDraining = isDraining
      if isDraining {
        state.record?.flags.insert(.draining)
      } else {
        state.record?.flags.remove(.draining)
      }
      return (state.node, state.record)
    }
    guard let node, var record else { return }
    if let endpoint = GossipEndpoint(
      address: record.gossip.address, port: node.localEndpoint.port)
    {
      record.gossip = endpoint
    }
    do {
      try node.update(record: record)
    } catch {
      logger.error("cannot announce the change of drain state", metadata: ["error": "\(error)"])
    }
  }

  /// Joins the cluster through the given seeds.
  public func join(_ seeds: [GossipEndpoint]) { state.withLock { $0.node }?.join(seeds) }

  /// Sets the TCP route to a seed, for use if it does not reply by UDP. Call it before `join`.
  /// - Parameter isOrigin: whether the seed is the MDS, which is reached at the address of
  ///   `BlockLinks.originLink`.
  public func setRoute(_ route: GossipRoute, for seed: GossipEndpoint, isOrigin: Bool = false) {
    if isOrigin { tunnel.setOrigin(route.member) }
    node?.setRoute(route, for: seed)
  }

  /// Announces that this member is leaving, and stops gossip.
  public func leave() async {
    let (node, ticks) = state.withLock { ($0.node, $0.ticks) }
    for task in ticks { task.cancel() }
    await node?.leave()
  }

  // MARK: Events

  private func handle(_ event: GossipEvent) {
    switch event {
    case .joined(let record), .updated(let record): memberUpdated(record)
    case .failed(let id, _), .left(let id, _):
      state.withLock { state in
        if case .failed = event { state.gone.failed += 1 } else { state.gone.left += 1 }
      }
      view.remove(id)
      links.setAddress(id, nil)
      links.drop(id)
    case .load(let id, let load): view.setLoad(load, of: id)
    case .delivered(let payload, let id):
      let now = view.now
      // A malformed payload changes nothing. The sender's next digest reveals the difference.
      view.withAvailability { availability in
        try? availability.apply(payload, from: id, now: now)
      }
    case .suspected: break
    case .conflict(let one, let other):
      logger.warning(
        "two members have the same ID; delete the file 'identity' from the cache of one of them",
        metadata: [
          "member": "\(one.id.rawValue)", "one": "\(one.gossip)", "other": "\(other.gossip)",
        ])
    }
    onNews(event)
  }

  private func memberUpdated(_ record: MemberRecord) {
    let endpoints = record.advertised.isEmpty ? [record.service] : record.advertised
    links.setAddresses(record.id, endpoints.map { HostPort(host: $0.host, port: Int($0.port)) })
    let locality = Locality(zone: record.zone, rack: record.rack, node: record.node)
    if record.role == .mds {
      view.setOrigin(record.id, locality: locality)
    }
    let isServing =
      record.role == .peer && record.flags.contains(.serving)
      && !record.flags.contains(.draining)
    view.insert(
      Neighbor(id: record.id, locality: locality, isServing: isServing, cacheMiB: record.cacheMiB))
    guard record.role == .peer, view.wantsAvailability(of: record.id) else { return }
    state.withLock { state in
      guard state.newcomers.count < Self.newcomerLimit, !state.newcomers.contains(record.id) else {
        return
      }
      state.newcomers.append(record.id)
    }
    control.recordActivity()
  }

  // MARK: Network faults

  /// How long connections to a member must keep failing before a problem is reported. Gossip
  /// suspects a dead member sooner than this, so failures to reach dead members are not reported.
  private var failureGrace: TimeAmount { TimeAmount(max(.seconds(6), settings.probeInterval * 3)) }

  private func checkNetwork() {
    links.expire()
    guard let node, let local = node.record else { return }
    var withoutTCP: [(member: MemberRecord, fault: ConnectionFault)] = []
    // The metadata server probes the peers' addresses in `DataServerProber` instead.
    if local.role == .peer {
      let failing = links.failures.failing(for: .zero, now: .now()).map(\.key)
      links.discountDowntime(of: failing.filter { node.member($0)?.state != .alive })
      links.retryFailing()
      for (id, entry) in links.failures.failing(for: failureGrace, now: .now()) {
        guard let member = node.member(id), member.record.role == .peer,
          member.state == .alive
        else { continue }
        withoutTCP.append((member.record, entry.fault))
      }
    }
    // A node with one address is not expected to be on the other members' first network.
    let diverted = links.reviewRoutes().compactMap { diversion in
      local.advertised.isEmpty ? nil : node.member(diversion.member).map { ($0.record, diversion) }
    }
    guard let tracker else { return }
    let withoutUDP = node.membersWithoutUDP.filter { node.member($0.id) != nil }
    // Only this repeated task uses the value, so it need not be locked while the tracker logs.
    var updated = problems.withLock { $0 }
    updated.update(
      local: local, withoutUDP: withoutUDP, withoutTCP: withoutTCP, diverted: diverted,
      tracker: tracker)
    problems.withLock { $0 = updated }
  }

  // MARK: Availability

  private func tick() {
    guard let node = state.withLock({ $0.node }) else { return }
    let memberCount = node.memberCount + 1
    let (maySendDelta, isPeriodicWorkDue) = state.withLock {
      $0.budget.tick(memberCount: memberCount, now: view.now)
    }
    if maySendDelta, let delta = view.takeDelta(limitBytes: AnnouncementBudget.deltaBytes) {
      state.withLock { $0.budget.recordDeltaSent() }
      node.broadcast(delta)
      control.recordActivity()
    }
    guard isPeriodicWorkDue else { return }
    node.update(load: view.load(), summary: view.announcement())
    pull()
  }

  /// Starts pulls from new members and from members whose view is out of date.
  private func pull() {
    let remaining = state.withLock { Self.pullLimit - $0.pulls }
    guard remaining > 0 else { return }
    let now = view.now
    let newcomers = state.withLock { state in
      defer { state.newcomers.removeFirst(min(remaining, state.newcomers.count)) }
      return state.newcomers.prefix(remaining)
    }
    let pulls = view.withAvailability { availability in
      availability.advance(to: now)
      let due = availability.needsSync(now: now, limit: remaining).filter {
        !newcomers.contains($0)
      }
      return (newcomers + due.prefix(remaining - newcomers.count)).compactMap {
        availability.beginPull(from: $0, now: now)
      }
    }
    state.withLock { $0.pulls += pulls.count }
    if !pulls.isEmpty { control.recordActivity() }
    for pull in pulls { go(on: pull) }
  }

  private func go(on pull: SyncPull) {
    guard let request = pull.request else {
      return state.withLock { $0.pulls -= 1 }
    }
    let message = SYNC1(message: ByteBuffer(bytes: request.encoded))
    links.call(pull.member, .SYNC, message, timeout: Self.syncTimeout) { result in
      var pull = pull
      let now = self.view.now
      let response = (try? result.get())
        .flatMap { try? SYNC1(xdr: $0) }
        .flatMap {
          try? SyncResponse(decoding: Array($0.message.readableBytesView))
        }
      pull = self.view.withAvailability { availability in
        var pull = pull
        if let response {
          // An invalid reply ends the pull, which is retried later.
          try? availability.receive(response, in: &pull, now: now)
        } else {
          availability.end(&pull, now: now)
        }
        return pull
      }
      self.go(on: pull)
    }
  }
}

extension ClusterGossip {
  /// The table sizes (docs/internals/code.md).
  public var tableSizes: [TableSize] {
    let local: [TableSize] = [TableSize("members_to_sync", state.withLock { $0.newcomers.count })]
    guard let node = state.withLock({ $0.node }) else { return local + links.tableSizes }
    let (paths, routes) = node.fallbackTableSizes
    let fallback = [TableSize("gossip_paths", paths), TableSize("gossip_routes", routes)]
    return local + links.tableSizes + node.statistics.tableSizes + fallback
  }
}
