import GossipCipher
import Support

/// Joining the cluster, and reconnecting after a partition.
struct Joiner: Sendable {
  private var seeds: [GossipEndpoint] = []
  /// When the next join is due. It is nil unless a join is in progress.
  private(set) var joinAt: Instant?
  private var joinAttempts = 0
  /// When to contact a dead member or a lost seed next.
  private(set) var reviveAt: Instant
  /// Global limits for pages sent in reply to joins and for messages to dead members.
  private var pageLimiter: RateLimiter
  private var deadNoticeLimiter: RateLimiter

  init(settings: SwimSettings, now: Instant, random: inout some RandomNumberGenerator) {
    reviveAt = now + settings.reviveInterval.randomPart(using: &random)
    pageLimiter = RateLimiter(perSecond: settings.joinPagesPerSecond, slotCount: 1, seed: 0)
    deadNoticeLimiter = RateLimiter(perSecond: settings.workPerSecond, slotCount: 1, seed: 0)
  }

  var hasSeeds: Bool { !seeds.isEmpty }

  /// Adds seeds and restarts the join.
  mutating func addSeeds(_ new: [GossipEndpoint], context: inout SwimContext) {
    for seed in new where seed.isUnicast && seed != context.local.record.gossip {
      guard seeds.count < Swim.seedLimit, !seeds.contains(seed) else { continue }
      seeds.append(seed)
    }
    guard !context.local.isLeaving, !seeds.isEmpty else { return }
    joinAttempts = 0
    joinAt = context.now
  }

  /// Stops sending joins to the seeds.
  mutating func cancelJoin() { joinAt = nil }

  /// Sends a join to every seed, with exponential backoff, until one replies.
  mutating func joinIfDue(context: inout SwimContext, random: inout some RandomNumberGenerator) {
    guard let due = joinAt, due <= context.now else { return }
    for seed in seeds { sendJoin(to: seed, context: &context) }
    let wait = context.settings.joinInterval * (1 << min(5, joinAttempts))
    joinAttempts += 1
    joinAt = context.now + wait + (wait / 4).randomPart(using: &random)
  }

  private func sendJoin(
    to endpoint: GossipEndpoint, first rumors: [[UInt8]] = [], context: inout SwimContext
  ) {
    context.send(
      .join, to: endpoint, first: [context.local.aliveRumor] + rumors, piggyback: false)
  }

  /// Sends a join to a dead member, or to a seed that is not a member, in case it is back. Its
  /// reply lists the members on its side of a partition.
  mutating func reviveIfDue(context: inout SwimContext, random: inout some RandomNumberGenerator) {
    guard reviveAt <= context.now else { return }
    reviveAt =
      context.now + context.settings.reviveInterval * Double.random(in: 0.5..<1.5, using: &random)
    if context.table.liveCount == 0, joinAt == nil, !seeds.isEmpty { joinAt = context.now }
    let lost = seeds.filter { !context.table.hasLive(at: $0) }
    if let row = context.table.randomDead(using: &random),
      lost.isEmpty || Bool.random(using: &random)
    {
      let rumor = EncodedRumor.dead(row.id, incarnation: row.incarnation, from: context.local.id)
      sendJoin(to: row.record.gossip, first: [rumor], context: &context)
    } else if let seed = lost.randomElement(using: &random) {
      sendJoin(to: seed, context: &context)
    }
  }

  /// Notifies a member that is dead in this table but alive in another member's list, so that it
  /// can refute.
  mutating func notifyDead(_ row: MemberTable.Row, context: inout SwimContext) {
    guard deadNoticeLimiter.spend(of: 0, now: context.now) else { return }
    let rumor = EncodedRumor.dead(row.id, incarnation: row.incarnation, from: context.local.id)
    context.send(.gossip, to: row.record.gossip, first: [rumor], piggyback: false)
  }

  /// Replies to a join with this member's record and as many random others as the page limit
  /// allows.
  mutating func replyToJoin(
    to source: GossipEndpoint, first rumors: [[UInt8]], context: inout SwimContext,
    random: inout some RandomNumberGenerator
  ) {
    var allowed = 1
    while allowed < context.settings.joinPages, pageLimiter.spend(of: 0, now: context.now) {
      allowed += 1
    }
    let capacity = context.capacity(after: .members)
    // A record with about twenty characters of text takes 60 bytes. Records that do not fit are
    // omitted.
    let others = context.table.randomLive(
      min(context.table.liveCount, allowed * capacity / MemberRecord.minimumBytes), using: &random)
    let entries =
      rumors + [context.local.aliveRumor] + others.map { context.entry(for: $0) }
    context.sendPages(entries, to: source, limit: allowed)
  }

  /// Handles the arrival of a member list, which completes a join.
  mutating func handleMembers(context: inout SwimContext, random: inout some RandomNumberGenerator)
  {
    if joinAt != nil, context.table.liveCount > 0 {
      joinAt = nil
      context.spreadSelf(random: &random)
    }
  }
}
