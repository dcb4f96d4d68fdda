import AdminAPI
import Availability
import ClusterNode
import Membership
import ONCRPC
import Support
import Swarm
import Telemetry

/// Connects the exchange to gossip: applies membership updates and supplies announcements.
extension BlockExchange: ClusterView {
  package var now: Instant { MonotonicClock.now() }

  package func insert(_ member: Neighbor) {
    state.withLock { $0.exchange.neighborhood.insert(member) }
  }

  package func remove(_ id: MemberID) {
    step { $0.exchange.remove(id, now: $1) }
  }

  package func setOrigin(_ id: MemberID, locality: Locality) {
    state.withLock { $0.exchange.neighborhood.setOrigin(id, locality: locality) }
  }

  package func setLoad(_ load: MemberLoad, of id: MemberID) {
    state.withLock { $0.exchange.neighborhood.setLoad(load, of: id) }
  }

  package func withAvailability<Value: Sendable>(_ body: (inout AvailabilityView) -> Value) -> Value
  {
    state.withLock { body(&$0.exchange.availability) }
  }

  package func takeDelta(limitBytes: Int) -> [UInt8]? {
    held.forgetEvicted()
    return state.withLock { $0.holdings.takeDelta(limitBytes: limitBytes) }
  }

  package func announcement() -> [UInt8]? {
    held.hasLoaded.load(ordering: .acquiring) ? state.withLock { $0.holdings.reminder } : nil
  }

  /// Whether to request a member's block availability directly. In a large cluster this is done
  /// only within the rack; the availability of other members arrives by gossip.
  package func wantsAvailability(of member: MemberID) -> Bool {
    state.withLock { state in
      let neighborhood = state.exchange.neighborhood
      return neighborhood.members.count <= Self.eagerLimit
        || neighborhood.distance(to: member) <= .sameRack
    }
  }

  package func load() -> MemberLoad {
    let now = now
    let (waiting, steady) = state.withLock { ($0.exchange.waitingCount, $0.exchange.steadySending) }
    let (slow, scale) = state.withLock { ($0.exchange.slowDownloader, $0.exchange.blockScale) }
    let rates = rates.withLock { rates in
      rates.sample(
        sentBytes: counters.sentBytes.load(ordering: .relaxed),
        receivedBytes: counters.downloadedBytes.load(ordering: .relaxed)
          + counters.fetchedBytes.load(ordering: .relaxed),
        steady: steady, blockScale: scale, now: now)
    }
    let local = MemberLoad(
      capacityBytesPerSecond: UInt64(rates.capacity),
      receivedBytesPerSecond: UInt64(rates.received), slowDownloader: slow)
    state.withLock { $0.exchange.neighborhood.setLoad(local, of: $0.exchange.neighborhood.local) }
    let link = rates.capacity > 0 ? rates.capacity : 12_500_000
    let forClients = backlog.withLock { backlog in
      backlog.seconds(
        of: counters.backlogBytes.load(ordering: .relaxed),
        repliedBytes: counters.readBytes.load(ordering: .relaxed), linkBytesPerSecond: link,
        now: now)
    }
    let queue = forClients + state.withLock { $0.exchange.queueSeconds(at: link) }
    return MemberLoad(
      egressBytesPerSecond: UInt64(rates.egress), capacityBytesPerSecond: UInt64(rates.capacity),
      receivedBytesPerSecond: UInt64(rates.received),
      inFlightBytes: UInt64(waiting * geometry.baseBytes),
      queueMilliseconds: UInt32(clamping: Int(queue * 1000)), slowDownloader: slow)
  }
}

extension BlockExchange {
  /// A summary of the exchange's state for `GET /v1/status`.
  package var account: JSONValue {
    state.withLock { state in
      let exchange = state.exchange
      return [
        "blocks_wanted": .int(exchange.wantedCount),
        "blocks_awaited_by_peers": .int(exchange.waitingCount),
        "blocks_to_send": .int(exchange.queuedCount),
        "sources_in_use": .int(exchange.awaitedMembers.count),
        "sources_abandoned": .int(exchange.counts.abandonedSources),
        "rank_refusals": .int(exchange.counts.rankRefusals),
        "window_bytes": .int(exchange.windowBytes),
        "members_serving": .int(exchange.neighborhood.members.values.count { $0.isServing }),
        "blocks_held": .int(state.holdings.blockCount),
        "contents_members": .int(exchange.availability.members.count),
        "contents_versions": .int(exchange.availability.versionCount),
        "draining": .bool(exchange.isDraining),
      ]
    }
  }

  /// This peer's locality, as assigned by the MDS.
  package var nodeLocality: Locality { state.withLock { $0.exchange.neighborhood.locality } }

  package var counts: Exchange.Counts { state.withLock { $0.exchange.counts } }
}

extension BlockExchange {
  /// Whether any block is being loaded.
  package var isLoading: Bool { loads.count > 0 }

  package var tableSizes: [TableSize] {
    let local = [
      TableSize("member_calls", pending.count),
      TableSize("handoffs", handoffs.withLock { $0.count }),
    ]
    let parts: [[TableSize]] = [
      state.withLock { $0.exchange.tableSizes + $0.holdings.tableSizes }, reads.tableSizes,
      gate.tableSizes, requester.tableSizes, counters.uploads.tableSizes,
      [
        TableSize("recent_blocks", held.recent.withLock { $0.count }),
        TableSize("spare_buffers", BufferPool.spareCount),
        TableSize("manifests", verifier?.manifestCount ?? 0),
      ],
    ]
    return local + parts.joined()
  }
}
