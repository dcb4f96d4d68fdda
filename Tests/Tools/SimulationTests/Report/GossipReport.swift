import Membership
import Support

@testable import Simulation

/// The bandwidth and speed of membership gossip in a simulated cluster. All members join through
/// the MDS; an idle period, a broadcast and a crash follow.
struct GossipReport: Equatable {
  /// The time from the first start until membership converged, or nil if it timed out.
  var convergedSeconds: Double?
  /// The idle traffic of the node that sent the most, including Ethernet, IP and UDP headers.
  var worstRestBytesPerSecond: Double
  /// The time until a broadcast reached 95% of the members, or nil after a minute.
  var broadcast95Seconds: Double?
  /// The time from a crash until the last member detected it.
  var crashKnownSeconds: Double?
  /// The number of times a live member was declared dead.
  var falseDeaths: Int
  /// The number of events in the run. Identical runs have the same count and digest.
  var eventCount: Int
  var traceDigest: UInt64

  /// Runs the experiment.
  /// - Parameters:
  ///   - members: the number of members including the MDS, at least 3.
  ///   - rest: how long to measure idle traffic.
  init(members: Int, settings: SwimSettings, seed: UInt64, rest: Duration = .seconds(60)) {
    precondition(members >= 3, "a cluster of \(members) members")
    let topology = Topology.oneRack(nodeCount: members, link: LinkRates())
    let pool = MemberRecordPool()
    var cluster = Cluster<MembershipNode>(topology, settings: NetworkSettings(), seed: seed) {
      node, _ in MembershipNode(node, topology, settings, pool)
    }
    for node in 0..<members { cluster.start(node, at: .milliseconds(Int64(node) % 1000)) }
    let others = members - 1
    let hasConverged = cluster.run(until: .seconds(600), every: .milliseconds(500)) { cluster in
      let knowing = cluster.nodes.count { $0.memberCount.map { $0 >= others } ?? false }
      return knowing == members
    }
    convergedSeconds = hasConverged ? cluster.now.sinceOrigin / .seconds(1) : nil

    // Join announcements are still retransmitted for a while after convergence.
    cluster.run(until: cluster.now + settings.gossipInterval * 100)
    let before = (0..<members).map { cluster.traffic(of: $0).sentDatagramBytes }
    cluster.run(until: cluster.now + rest)
    let rates = (0..<members).map {
      Double(cluster.traffic(of: $0).sentDatagramBytes - before[$0]) / (rest / .seconds(1))
    }
    worstRestBytesPerSecond = rates.max() ?? 0

    let broadcastAt = cluster.now
    cluster.perform(on: 1) { node, context in node.broadcast([42], &context) }
    _ = cluster.run(until: broadcastAt + .seconds(60), every: .milliseconds(10)) {
      $0.nodes.count { $0.knows(.delivered(42)) } >= others
    }
    let delays = cluster.nodes.compactMap { $0.moment(of: .delivered(42)) }.map {
      ($0 - broadcastAt) / .seconds(1)
    }.sorted()
    let most = (others * 95 + 99) / 100
    broadcast95Seconds = delays.count >= most ? delays[most - 1] : nil

    let crashedAt = cluster.now
    let crashed = MembershipNode.Event.Kind.failed(MembershipNode.id(of: 2))
    cluster.inject(.kill(2), at: cluster.now)
    let isKnown = cluster.run(until: crashedAt + .seconds(600), every: .milliseconds(100)) {
      $0.nodes.count { $0.knows(crashed) } >= members - 1
    }
    crashKnownSeconds = isKnown ? (cluster.now - crashedAt) / .seconds(1) : nil
    falseDeaths = cluster.nodes.reduce(0) { sum, node in
      sum
        + node.events.count { event in
          if case .failed = event.kind { event.kind != crashed } else { false }
        }
    }
    eventCount = cluster.trace.eventCount
    traceDigest = cluster.trace.digest
  }
}

extension MembershipNode {
  fileprivate func knows(_ kind: Event.Kind) -> Bool { events.contains { $0.kind == kind } }

  fileprivate func moment(of kind: Event.Kind) -> Instant? {
    events.first { $0.kind == kind }?.at
  }
}
