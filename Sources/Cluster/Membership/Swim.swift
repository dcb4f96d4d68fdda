import GossipCipher
import Support

/// The membership state machine of one member: SWIM (Das, Gupta, Motivala 2002) with Lifeguard
/// (Dadgar, Phillips, Currey 2017).
///
/// It does no I/O and has no clock. The caller passes every datagram to
/// ``receive(_:from:now:random:)``, calls ``tick(now:random:)`` at ``nextDeadline``, and performs
/// the returned directives in order. `now` must come from one monotonic clock with any origin. A
/// call long after the deadline is treated as a local stall (see `LocalClock`).
///
///     unknown ──joined──▶ alive ──suspected──▶ suspect ──failed──▶ dead ──▶ forgotten
///                          │ ▲ ◀───updated─────┘  │                 │
///                          │ └──joined (a higher incarnation)───────┤
///                          └──left──▶ left ◀─left─┘ ────────────────┘
///
/// Every claim about a member carries that member's incarnation. Only the member itself raises it,
/// and after a restart it continues above any value that others remember. The higher incarnation
/// wins; at equal incarnations, dead or left overrides suspect, and suspect overrides alive.
///
/// Every table is bounded (``SwimSettings``), and the replies to each source are rate-limited.
///
/// This type applies claims to the member table and dispatches datagrams and timers to its parts:
/// `FailureDetector`, `Joiner`, `AntiEntropy`, `Broadcaster` and `LoadReporter`. They share a
/// `SwimContext`, whose `Disseminator` gossips their rumors.
public struct Swim: Sendable {
  /// The maximum size of a broadcast.
  public static let broadcastLimitBytes = 1000
  /// The maximum number of seeds. Further ones are ignored.
  public static let seedLimit = 64

  public var settings: SwimSettings { context.settings }
  /// This member's record.
  public var record: MemberRecord { context.local.record }
  /// The counters since the start.
  public var statistics: SwimStatistics { context.statistics }
  /// When ``tick(now:random:)`` is next due. It is never earlier than the last `now`, and any call
  /// may change it.
  public private(set) var nextDeadline: Instant

  var context: SwimContext
  var failureDetector: FailureDetector
  var joiner: Joiner
  var antiEntropy: AntiEntropy
  var broadcaster: Broadcaster
  var loadReporter = LoadReporter()

  /// The members whose datagrams and records are ignored.
  var excluded: Set<MemberID> = []
  var suspicions: [Suspicion] = []
  /// A lower bound on the earliest suspicion deadline.
  var suspicionsAt: Instant?
  /// The members that restarted recently.
  var restarts = RestartMemory()
  var duplicateID = DuplicateID()
  /// Whether the sender of the current datagram has an outdated view of this member and needs its
  /// record.
  var mustSendRecord = false
  /// Limits the work that each source address can cause.
  var workLimiter: RateLimiter

  /// The current time on the local clock.
  var now: Instant { context.now }

  /// - Parameters:
  ///   - record: this member's record, which must satisfy ``MemberRecord/isAcceptable``.
  ///   - pool: shares records with other instances in this process.
  public init(
    record: MemberRecord, settings: SwimSettings, now: Instant,
    random: inout some RandomNumberGenerator, pool: MemberRecordPool? = nil
  ) {
    precondition(record.isAcceptable, "invalid member record: \(record)")
    context = SwimContext(record: record, settings: settings, now: now, pool: pool)
    failureDetector = FailureDetector(now: now, random: &random)
    joiner = Joiner(settings: settings, now: now, random: &random)
    antiEntropy = AntiEntropy(settings: settings, now: now, random: &random)
    let seed = UInt64.random(in: 0...(.max), using: &random)
    workLimiter = RateLimiter(perSecond: settings.workPerSecond, seed: seed)
    broadcaster = Broadcaster(settings: settings, seed: ~seed)
    nextDeadline = now
    scheduleNextDeadline()
  }

  // MARK: State

  /// The other members, alive and suspect, in no particular order.
  public var members: [Member] {
    (0..<context.table.liveCount).compactMap { context.table.live($0).map(member) }
  }

  /// The number of other members that are alive or suspect.
  public var memberCount: Int { context.table.liveCount }

  /// Another member, if it is alive or suspect.
  public func member(_ id: MemberID) -> Member? {
    guard let row = context.table.row(of: id), row.state.isLive else { return nil }
    return member(row)
  }

  private func member(_ row: MemberTable.Row) -> Member {
    Member(
      record: row.record,
      load: context.table.slot(of: row.id).map { context.table.load(ofSlot: $0) } ?? MemberLoad(),
      state: row.state == .suspect ? .suspect : .alive,
      roundTrip: row.roundTripMicroseconds == 0
        ? nil : .microseconds(Int64(row.roundTripMicroseconds)))
  }

  /// Lifeguard's local health score: 0 is healthy, `settings.localHealthMaximum` the worst.
  public var localHealth: Int { context.local.health.score }

  /// A digest of the member list, including this member. Equal lists have equal digests.
  public var digest: UInt64 { antiEntropy.digestRoot(of: context) }

  /// Whether ``leave(now:random:)`` was called and the leave message has been fully retransmitted.
  public var hasLeft: Bool {
    context.local.isLeaving
      && (context.table.liveCount == 0 || !context.disseminator.claims.contains(.member(record.id)))
  }

  // MARK: Calls

  /// Requests the member list from the seeds until one replies. Seeds that are not members are
  /// retried occasionally, so that clusters started separately merge.
  public mutating func join(
    _ seeds: [GossipEndpoint], now: Instant, random: inout some RandomNumberGenerator
  ) -> [SwimDirective] {
    advance(to: now)
    joiner.addSeeds(seeds, context: &context)
    return finish()
  }

  /// Replaces the set of excluded members. They count as having left, and cannot refute that.
  public mutating func exclude(_ members: Set<MemberID>, now: Instant) -> [SwimDirective] {
    advance(to: now)
    excluded = members
    for id in members.sorted() {
      guard let slot = context.table.slot(of: id), let row = context.table[slot], row.state.isLive
      else { continue }
      markDead(row, slot: slot, as: .left, incarnation: row.incarnation)
    }
    return finish()
  }

  /// Handles a received datagram.
  public mutating func receive(
    _ bytes: [UInt8], from source: GossipEndpoint, now: Instant,
    random: inout some RandomNumberGenerator
  ) -> [SwimDirective] {
    advance(to: now)
    do throws(GossipError) {
      handle(try SwimDatagram(decoding: bytes), from: source, random: &random)
    } catch {
      count(error)
    }
    return finish()
  }

  /// Performs the work that is due. Call it at ``nextDeadline``; calling it earlier is harmless.
  public mutating func tick(
    now: Instant, random: inout some RandomNumberGenerator
  ) -> [SwimDirective] {
    advance(to: now, isTick: true)
    context.local.sampleIncarnation(now: self.now)
    if !context.local.isLeaving {
      if let row = failureDetector.advanceProbe(context: &context, random: &random) {
        handleSuspect(row.id, incarnation: row.incarnation, from: record.id, random: &random)
      }
      failureDetector.startProbe(suspicions: suspicions, context: &context, random: &random)
      joiner.joinIfDue(context: &context, random: &random)
      joiner.reviveIfDue(context: &context, random: &random)
      antiEntropy.tick(context: &context, random: &random)
      loadReporter.tick(context: &context, random: &random)
    }
    failureDetector.advanceRelays(context: &context)
    expireSuspicions(random: &random)
    context.gossip(random: &random)
    context.table.forget(diedBefore: self.now - settings.forgetAfter)
    return finish()
  }

  /// Announces a change to this member's record with a new incarnation.
  /// - Parameter record: must have the same ID and boot as the current record.
  public mutating func update(
    record: MemberRecord, now: Instant, random: inout some RandomNumberGenerator
  ) -> [SwimDirective] {
    precondition(record.isAcceptable, "invalid member record: \(record)")
    precondition(record.id == self.record.id && record.boot == self.record.boot)
    advance(to: now)
    if record != self.record, !context.local.isLeaving {
      context.local.update(record: record)
      context.spreadSelf(random: &random)
    }
    return finish()
  }

  /// Updates this member's load. The load is piggybacked on every ping and ack, and is gossiped
  /// separately after a significant change (``SwimSettings/loadChange``,
  /// ``SwimSettings/loadInterval``).
  public mutating func update(
    load: MemberLoad, now: Instant, random: inout some RandomNumberGenerator
  ) -> [SwimDirective] {
    advance(to: now)
    loadReporter.update(load, context: &context, random: &random)
    return finish()
  }

  /// Sends a payload to all members. It may be lost on the way to some of them.
  /// - Parameter payload: at most ``broadcastLimitBytes``.
  public mutating func broadcast(
    _ payload: [UInt8], now: Instant, random: inout some RandomNumberGenerator
  ) -> [SwimDirective] {
    precondition(payload.count <= Self.broadcastLimitBytes, "\(payload.count) bytes")
    advance(to: now)
    broadcaster.send(payload, context: &context, random: &random)
    return finish()
  }

  /// Sets a short payload that is delivered with each ping and ack, or removes it. In a cluster of
  /// n members, it reaches each of them within about n probe intervals, without a further datagram.
  public mutating func setSummary(_ payload: [UInt8]?) {
    let id = context.local.id
    let bootTag = context.local.bootTag
    context.local.summary =
      payload.map { [EncodedRumor.payload(origin: id, bootTag: bootTag, sequence: 0, $0)] } ?? []
  }

  /// Announces that this member is leaving. Keep calling `tick` until ``hasLeft`` is true.
  public mutating func leave(
    now: Instant, random: inout some RandomNumberGenerator
  ) -> [SwimDirective] {
    advance(to: now)
    if !context.local.isLeaving {
      context.local.isLeaving = true
      failureDetector.cancelProbe()
      joiner.cancelJoin()
      loadReporter.cancel()
      context.spread(context.local.leftRumor, on: .member(record.id), in: .claims, random: &random)
      context.disseminator.gossipAt = context.table.liveCount == 0 ? nil : self.now
      context.gossip(random: &random)
    }
    return finish()
  }

  // MARK: Time

  private mutating func advance(to now: Instant, isTick: Bool = false) {
    let isLate = context.clock.advance(
      to: now, due: nextDeadline, allowed: settings.latenessAllowed, isTick: isTick)
    guard isLate else { return }
    context.statistics.lateCalls += 1
    context.local.health.change(by: 1)
  }

  private mutating func finish() -> [SwimDirective] {
    context.statistics.queueDropped = context.disseminator.dropped
    scheduleNextDeadline()
    defer { context.directives = [] }
    return context.directives
  }

  private mutating func scheduleNextDeadline() {
    var next = now + .seconds(3600)
    func consider(_ time: Instant?) { if let time { next = min(next, time) } }
    if !context.local.isLeaving {
      if context.table.liveCount > 0 {
        consider(failureDetector.probeDeadline)
        consider(antiEntropy.syncAt)
      }
      if context.table.oldestDeath != nil || joiner.hasSeeds { consider(joiner.reviveAt) }
      consider(joiner.joinAt)
      consider(loadReporter.announceAt)
    }
    consider(failureDetector.relayDeadline)
    consider(suspicionsAt)
    consider(context.disseminator.gossipAt)
    consider(context.table.oldestDeath.map { $0 + settings.forgetAfter + .milliseconds(1) })
    nextDeadline = context.clock.outer(max(next, now))
  }
}

extension Swim {
  /// The table sizes (docs/internals/code.md).
  public var tableSizes: [TableSize] {
    let local: [TableSize] = [
      TableSize("gossip_suspicions", suspicions.count),
      TableSize("gossip_relays", failureDetector.relayCount),
      TableSize("gossip_rumors", context.disseminator.count),
      TableSize("gossip_broadcast_windows", broadcaster.windowCount),
    ]
    return local + context.table.tableSizes
  }
}
