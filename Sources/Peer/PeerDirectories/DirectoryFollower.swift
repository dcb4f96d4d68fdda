import Coherence
import NFSv4
import Support

/// A peer's side of the `DirectoryLog`. It decides which leases the peer has and asks for, and
/// which position it may acknowledge.
///
/// A lease is requested when a call needs it. A short lease is renewed only if it has been used
/// since, so that an idle peer delays no writer. A long one is always renewed, so that cached
/// programs start during an outage of the MDS.
package struct DirectoryFollower: Sendable {
  package typealias Region = PROXY_SYNC.Region

  private struct Lease {
    var end = Instant.zero
    /// From this time on, a use causes an immediate request; nil if one has been made.
    var renewal: Instant? = .zero
    var isWanted = false
  }

  /// The position that the peer may acknowledge.
  package private(set) var acknowledged = (epoch: UInt64(0), position: UInt64(0))
  /// The number of lost sessions. A reply must be ignored if this has changed since its request.
  package private(set) var resets = 0
  /// The number of leases on an export's cold, or hot, regions at which the peer takes one lease on
  /// all of them. A higher value costs more requests, and fewer changes concern the peer.
  static let escalationCount = 8

  /// The leases that are running or wanted.
  private var leases: [Region: Lease] = [:] { didSet { last = nil } }
  /// If set, no lease counts until a request that is sent after this time has read the whole log.
  private var behindSince: Instant? { didSet { last = nil } }
  /// The last result of `lease(on:now:)`, and until when a further use changes nothing.
  private var last: (region: Region, end: Instant, renewal: Instant)?

  package init() {}

  /// The regions on which the next request asks for a lease.
  package var wanted: [Region] {
    let regions = leases.compactMap { $1.isWanted ? $0 : nil }
    return regions.sorted { ($0.export, $0.label) < ($1.export, $1.label) }
  }

  /// Whether the peer may use a region's directory objects at this time.
  package func hasLease(on region: Region, at time: Instant) -> Bool {
    time < leaseEnd(on: region)
  }

  /// When the lease on a region ends; zero if the peer has none.
  package func leaseEnd(on region: Region) -> Instant {
    guard behindSince == nil else { return .zero }
    return max(leases[region.covering]?.end ?? .zero, leases[region]?.end ?? .zero)
  }

  /// Whether the peer has any lease in an export, so that its copy of the log is recent.
  package func hasLease(in export: UInt32, at time: Instant) -> Bool {
    behindSince == nil && leases.contains { $0.export == export && time < $1.end }
  }

  /// Whether the peer has yet to read the log as far as `require` has demanded.
  package var isBehind: Bool { behindSince != nil }

  /// Suspends all leases until the peer has read the log up to a position.
  /// - Parameter point: nil for the log's end, wherever that is now.
  package mutating func require(_ point: (epoch: UInt64, position: UInt64)?, now: Instant) {
    if let point, point.epoch == acknowledged.epoch, point.position <= acknowledged.position {
      return
    }
    behindSince = now
  }

  /// Combines `use` and `leaseEnd`. Most calls need the same lease as the one before.
  mutating func lease(on needed: Region, now: Instant) -> (end: Instant, isSyncDue: Bool) {
    if let last, last.region == needed, now < last.renewal { return (last.end, false) }
    let isSyncDue = use(needed, now: now)
    let end = leaseEnd(on: needed)
    last = (needed, end, (leases[needed.covering] ?? leases[needed])?.renewal ?? end)
    return (end, isSyncDue)
  }

  /// Records that a call needs the lease on a region, in an export that the MDS has listed.
  /// - Returns: whether to send a request now, instead of waiting for the periodic one.
  package mutating func use(_ needed: Region, now: Instant) -> Bool {
    let covering = needed.covering
    var position = leases.index(forKey: covering) ?? leases.index(forKey: needed)
    if position == nil {
      let isEscalated = leases.keys.count { $0.covering == covering } >= Self.escalationCount
      leases[isEscalated ? covering : needed] = Lease()
      position = leases.index(forKey: isEscalated ? covering : needed)
    }
    guard let position else { return false }
    let lease = leases.values[position]
    let isDue = lease.renewal.map { $0 <= now } == true
    guard isDue || !lease.isWanted else { return false }
    leases.values[position] = Lease(
      end: lease.end, renewal: isDue ? nil : lease.renewal, isWanted: true)
    return isDue
  }

  /// Applies a reply to PROXY_SYNC.
  /// - Returns: whether it has to be acknowledged.
  package mutating func apply(
    _ reply: PROXY_SYNC4resok, sentAt: Instant, to cache: inout DirectoryCache
  ) -> Bool {
    guard cache.apply(reply) else {
      acknowledged = (0, 0)
      endLeases()
      return false
    }
    // In a new epoch, the peer's copy of the log is incomplete until a reply grants a lease.
    if reply.epoch != acknowledged.epoch { endLeases() }
    if reply.leaseSeconds > 0, behindSince ?? sentAt <= sentAt { behindSince = nil }
    for lease in reply.leases {
      let duration = Duration.seconds(Int64(lease.seconds)) * (1 - LeaseClock.margin)
      leases[lease.region] = Lease(
        end: sentAt + duration, renewal: sentAt + duration / 3,
        isWanted: lease.seconds > PROXY_SYNC.shortLeaseSeconds)
    }
    let granted = Set(reply.leases.map(\.region))
    leases = leases.filter { region, lease in
      reply.exports.contains(region.export) && (lease.isWanted || sentAt < lease.end)
        && (region == region.covering || !granted.contains(region.covering))
    }
    defer { acknowledged = (reply.epoch, reply.position) }
    return (reply.epoch, reply.position) != acknowledged
  }

  /// Ends all leases, because the session that they belong to has ended.
  package mutating func end(_ cache: inout DirectoryCache) {
    resets += 1
    acknowledged = (0, 0)
    endLeases()
    cache.reset()
  }

  private mutating func endLeases() { leases = leases.mapValues { Lease(isWanted: $0.isWanted) } }
}
