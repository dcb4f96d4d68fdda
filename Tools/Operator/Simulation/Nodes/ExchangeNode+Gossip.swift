import Availability
import Membership
import Support
import Swarm

/// Gossip during a storm, using the daemons' `Swim`, `Holdings` and `AvailabilityView`. Members
/// join through the MDS. Load reports and deltas travel in datagrams, which may be lost;
/// anti-entropy uses connections.
extension ExchangeNode {
  struct Gossip {
    let settings: SwimSettings
    let pool: MemberRecordPool
    /// Nil before the node starts.
    var member: SimulatedMember?
    var holdings = Holdings(generation: 1)
    var budget = AnnouncementBudget(seed: 0)
    /// The anti-entropy pulls in progress, by source node.
    var pulls: [Int: SyncPull] = [:]
  }

  /// The maximum number of concurrent pulls, as in the daemons.
  private static let pullLimit = 4

  mutating func startGossip(_ context: inout Context) {
    let locality = Self.neighbor(node, in: topology).locality
    guard let (settings, pool) = gossip.map({ ($0.settings, $0.pool) }) else { return }
    gossip?.member = SimulatedMember(
      at: (locality.zone, locality.rack), settings: settings, pool: pool, &context)
    gossip?.holdings = Holdings(generation: context.random.next() | 1)
    gossip?.budget = AnnouncementBudget(seed: context.random.next())
    gossiped(gossip?.member?.join(&context), &context)
    context.setTimer(
      .news, after: AnnouncementBudget.interval * .random(in: 0..<1, using: &context.random))
  }

  /// - Returns: whether the message was gossip.
  mutating func receivedGossip(
    _ message: Message, from sender: Int, _ context: inout Context
  ) -> Bool {
    let now = context.now
    switch message {
    case .gossip(let bytes):
      gossiped(gossip?.member?.receive(bytes, from: sender, &context), &context)
    case .sync(let request):
      guard let response = gossip?.holdings.response(to: request) else { break }
      context.send(.synced(response), to: sender, channel: 1)
    case .synced(let response):
      guard var pull = gossip?.pulls.removeValue(forKey: sender) else { break }
      withAvailability { try? $0.receive(response, in: &pull, now: now) }
      go(on: pull, &context)
    default: return false
    }
    return true
  }

  mutating func tickSwim(_ context: inout Context) {
    gossiped(gossip?.member?.fire(&context), &context)
  }

  /// Announces cache changes and load, as the daemons do twenty times per second.
  mutating func announce(_ context: inout Context) {
    context.setTimer(.news, after: AnnouncementBudget.interval)
    let now = context.now
    let memberCount = (gossip?.member?.swim.memberCount ?? 0) + 1
    let turn = gossip?.budget.tick(memberCount: memberCount, now: now)
    guard let (maySendDelta, isPeriodicWorkDue) = turn else { return }
    if maySendDelta,
      let delta = gossip?.holdings.takeDelta(limitBytes: AnnouncementBudget.deltaBytes)
    {
      gossip?.budget.recordDeltaSent()
      gossiped(gossip?.member?.swim.broadcast(delta, now: now, random: &context.random), &context)
    }
    guard isPeriodicWorkDue else { return }
    let load = load(&context)
    gossiped(gossip?.member?.swim.update(load: load, now: now, random: &context.random), &context)
    let summary = gossip?.holdings.reminder
    gossip?.member?.swim.setSummary(summary)
    let remaining = Self.pullLimit - (gossip?.pulls.count ?? 0)
    var pulls: [SyncPull] = []
    withAvailability { availability in
      availability.advance(to: now)
      pulls = availability.needsSync(now: now, limit: remaining).compactMap {
        availability.beginPull(from: $0, now: now)
      }
    }
    for pull in pulls { go(on: pull, &context) }
  }

  mutating func abandonPull(from other: Int, now: Instant) {
    guard var pull = gossip?.pulls.removeValue(forKey: other) else { return }
    withAvailability { $0.end(&pull, now: now) }
  }

  private mutating func go(on pull: SyncPull, _ context: inout Context) {
    guard let request = pull.request else { return }
    gossip?.pulls[Self.node(of: pull.member)] = pull
    context.send(.sync(request), to: Self.node(of: pull.member), channel: 1)
  }

  private mutating func withAvailability(_ body: (inout AvailabilityView) -> Void) {
    if origin != nil { origin?.withAvailability(body) } else { exchange?.withAvailability(body) }
  }

  private mutating func gossiped(_ directives: [SwimDirective]?, _ context: inout Context) {
    let now = context.now
    for directive in directives ?? [] {
      switch directive {
      case .send(let bytes, let endpoint):
        guard let other = gossip?.member?.otherNode(at: endpoint) else { continue }
        context.sendDatagram(.gossip(bytes), to: other)
      case .joined(let record), .updated(let record):
        let member = Self.neighbor(Self.node(of: record.id), in: topology)
        exchange?.neighborhood.insert(member)
        origin?.neighborhood.insert(member)
      case .failed(let id, _), .left(let id, _):
        abandonPull(from: Self.node(of: id), now: now)
        apply(exchange?.remove(id, now: now), &context)
        apply(origin?.remove(id) ?? [], &context)
      case .load(let id, let load): setLoad(load, of: id)
      case .delivered(let payload, let id):
        withAvailability { try? $0.apply(payload, from: id, now: now) }
      case .suspected, .conflict: continue
      }
    }
    gossip?.member?.arm(.swim, &context)
  }

  mutating func setLoad(_ load: MemberLoad, of id: MemberID) {
    exchange?.neighborhood.setLoad(load, of: id)
    origin?.neighborhood.setLoad(load, of: id)
  }
}

extension Exchange {
  fileprivate mutating func withAvailability(_ body: (inout AvailabilityView) -> Void) {
    body(&availability)
  }
}

extension OriginExchange {
  fileprivate mutating func withAvailability(_ body: (inout AvailabilityView) -> Void) {
    body(&availability)
  }
}
