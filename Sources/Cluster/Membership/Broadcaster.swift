import GossipCipher
import Support

/// Numbers this member's broadcasts, and delivers each broadcast of another member at most once.
struct Broadcaster: Sendable {
  private var lastSequence: UInt64 = 0
  /// The sequence numbers that were received from each origin.
  private var windows: [MemberID: SlidingWindow] = [:]
  private var originLimiter: RateLimiter

  /// - Parameter seed: the seed of the per-origin rate limiter.
  init(settings: SwimSettings, seed: UInt64) {
    originLimiter = RateLimiter(perSecond: settings.broadcastsPerSecond, seed: seed)
  }

  var windowCount: Int { windows.count }

  /// Discards the replay window of a member that died or restarted.
  mutating func removeWindow(of id: MemberID) { windows[id] = nil }

  /// Queues a broadcast from this member.
  mutating func send(
    _ payload: [UInt8], context: inout SwimContext, random: inout some RandomNumberGenerator
  ) {
    lastSequence += 1
    let origin = context.local.id
    let rumor = EncodedRumor.payload(
      origin: origin, bootTag: context.local.bootTag, sequence: lastSequence, payload)
    context.spread(rumor, on: .payload(origin, lastSequence), in: .broadcasts, random: &random)
  }

  /// Handles another member's broadcast, which is delivered and forwarded the first time it
  /// arrives. A summary, which has the sequence number 0, is only delivered.
  mutating func receive(
    _ payload: [UInt8], origin: MemberID, bootTag: UInt32, sequence: UInt64,
    context: inout SwimContext, random: inout some RandomNumberGenerator
  ) {
    guard origin != context.local.id else { return }
    guard let row = context.table.row(of: origin), row.state.isLive,
      UInt32(truncatingIfNeeded: row.record.boot) == bootTag
    else {
      context.statistics.broadcastsFromUnknownMembers += 1
      return
    }
    guard sequence > 0 else { return context.directives.append(.delivered(payload, from: origin)) }
    var window = windows[origin] ?? SlidingWindow()
    guard window.insert(sequence) else {
      context.statistics.duplicates += 1
      return
    }
    windows[origin] = window
    guard originLimiter.spend(of: origin.rawValue, now: context.now) else {
      context.statistics.broadcastsRefused += 1
      return
    }
    context.statistics.delivered += 1
    context.directives.append(.delivered(payload, from: origin))
    // The MDS only listens, because the purpose of the cluster is to keep its link free.
    guard context.local.record.role != .mds else { return }
    let rumor = EncodedRumor.payload(origin: origin, bootTag: bootTag, sequence: sequence, payload)
    context.spread(rumor, on: .payload(origin, sequence), in: .broadcasts, random: &random)
  }
}
