import GossipCipher
import Support

/// Dissemination of rumors, both piggybacked on other messages and in dedicated datagrams.
struct Disseminator: Sendable {
  /// The queue that a rumor is added to. Separate queues keep a flood of one kind from displacing
  /// another.
  enum Queue { case claims, broadcasts, loads }

  /// The number of members to which a member sends updates while it gossips over TCP. A higher
  /// value needs more connections; with a lower one, some members may receive updates from no other
  /// member.
  private static let recentlyProbedLimit = 16

  private let settings: SwimSettings
  private(set) var claims: RumorQueue
  private var broadcasts: RumorQueue
  private var loads: RumorQueue
  /// When the next gossip round is due, if one is scheduled.
  var gossipAt: Instant?
  private var lastGossipAt: Instant
  /// The members that were probed last, at most `recentlyProbedLimit`.
  private var recentlyProbed: [MemberID] = []

  init(settings: SwimSettings, now: Instant) {
    self.settings = settings
    claims = RumorQueue(limit: settings.memberLimit)
    broadcasts = RumorQueue(limit: settings.broadcastLimit)
    loads = RumorQueue(limit: settings.memberLimit)
    lastGossipAt = now - settings.gossipInterval
  }

  /// The number of queued rumors.
  var count: Int { claims.count + broadcasts.count + loads.count }
  /// The number of rumors that were dropped from a full queue.
  var dropped: UInt64 { claims.dropped + broadcasts.dropped + loads.dropped }
  private var hasRumors: Bool { !claims.isEmpty || !broadcasts.isEmpty || !loads.isEmpty }

  /// Stops gossiping the load of a member that died or restarted.
  mutating func removeLoad(of id: MemberID) { loads.remove(.member(id)) }

  /// Records a probe, which makes the member a preferred gossip target over TCP.
  mutating func recordProbe(of id: MemberID) {
    if recentlyProbed.count == Self.recentlyProbedLimit { recentlyProbed.removeFirst() }
    recentlyProbed.append(id)
  }

  /// Queues a rumor. It is piggybacked on the next datagrams, and a gossip round is scheduled soon.
  mutating func add(
    _ rumor: [UInt8], on subject: RumorQueue.Subject, in queue: Queue, liveCount: Int,
    now: Instant,
    random: inout some RandomNumberGenerator
  ) {
    switch queue {
    case .claims: claims.add(rumor, on: subject)
    case .broadcasts: broadcasts.add(rumor, on: subject)
    case .loads: loads.add(rumor, on: subject)
    }
    guard gossipAt == nil, liveCount > 0 else { return }
    let soon = now + (settings.gossipInterval / 4).randomPart(using: &random)
    gossipAt = max(soon, lastGossipAt + settings.gossipInterval)
  }

  /// Sends queued rumors to random members, and repeats every gossip interval while any remain.
  mutating func tick(
    local: LocalMember, table: MemberTable, now: Instant, directives: inout [SwimDirective],
    random: inout some RandomNumberGenerator
  ) {
    guard hasRumors, table.liveCount > 0 else {
      gossipAt = nil
      return
    }
    guard let due = gossipAt, due <= now else {
      if gossipAt == nil { gossipAt = max(now, lastGossipAt + settings.gossipInterval) }
      return
    }
    let targets = gossipTargets(local: local, table: table, random: &random)
    var isFull = true
    for _ in 0..<max(1, settings.gossipBurst) where isFull && hasRumors {
      var writer = local.datagram(.gossip)
      let start = writer.count
      fill(
        &writer, budget: settings.datagramBytes - start, copies: targets.count,
        clusterSize: table.liveCount + 1)
      guard writer.count > start else { break }
      isFull = writer.count * 2 > settings.datagramBytes
      for target in targets {
        directives.append(.send(writer.bytes, to: target.record.gossip))
      }
    }
    lastGossipAt = now
    gossipAt = hasRumors ? now + settings.gossipInterval : nil
  }

  /// Over TCP, random targets would need a connection to every member. Updates therefore go to the
  /// most recently probed members, to which connections are already open.
  private func gossipTargets(
    local: LocalMember, table: MemberTable, random: inout some RandomNumberGenerator
  ) -> [MemberTable.Row] {
    if local.record.flags.contains(.prefersTCP), table.liveCount > Self.recentlyProbedLimit {
      let rows = Set(recentlyProbed).sorted().compactMap { table.row(of: $0) }
        .filter { $0.state.isLive }
      if rows.count >= settings.gossipFanout {
        return Array(rows.shuffled(using: &random).prefix(settings.gossipFanout))
      }
    }
    return table.randomLive(settings.gossipFanout, using: &random)
  }

  /// Fills a datagram in priority order: claims, then broadcasts, then loads.
  mutating func fill(_ writer: inout ByteWriter, budget: Int, copies: Int, clusterSize: Int) {
    guard budget > 0, hasRumors else { return }
    let end = writer.count + budget
    let most = settings.retransmissions(memberCount: clusterSize)
    claims.take(into: &writer, budget: end - writer.count, copies: copies, most: most)
    // Broadcasts are large, and their receivers detect and repair a loss. So a member never sends
    // more copies of one than there are other members.
    broadcasts.take(
      into: &writer, budget: end - writer.count, copies: copies,
      most: min(most, max(1, clusterSize - 1)))
    loads.take(into: &writer, budget: end - writer.count, copies: copies, most: most)
  }
}
