import Membership
import Support
import Swarm

extension Workload {
  /// Runs the scenario with the daemons' block exchange, until every reader whose node is up has
  /// finished or the scenario's time limit is reached.
  /// - Parameters:
  ///   - interval: how often `watch` is called, in simulated time.
  ///   - part: called periodically with the fraction of reads completed. It does not affect the
  ///     run.
  public func runWithExchange(
    settings: Exchange.Settings = Exchange.Settings(),
    originSettings: OriginExchange.Settings = OriginExchange.Settings(), text: TraceText? = nil,
    every interval: Duration = .milliseconds(500),
    watch: (Cluster<ExchangeNode>) -> Void = { _ in }, part: (Double) -> Void = { _ in }
  ) -> (cluster: Cluster<ExchangeNode>, counters: StormCounters) {
    let pool = MemberRecordPool()
    var cluster = cluster(text: text) { node, _ in
      ExchangeNode(node, self, settings: settings, originSettings: originSettings, pool: pool)
    }
    // The CPU time of joining the cluster is not part of the storm.
    let start = scenario.peers.map { readerStarts[$0] }.min() ?? .zero
    cluster.network.cpuCountedFrom = start.wholeNanoseconds
    _ = cluster.run(until: scenario.limit, every: interval) { cluster in
      cluster.checkForWaitCycles()
      watch(cluster)
      part(progress(of: cluster))
      return isOver(cluster) { $0.peer?.reader }
    } meanwhile: {
      part(progress(of: $0))
    }
    let egress = cluster.nodes[scenario.mds].egressBytes
    return (cluster, StormCounters(self, cluster, mdsEgressBytes: egress) { $0.peer })
  }
}

extension Cluster<ExchangeNode> {
  /// Stops the program if running peers wait for each other in a cycle. This check does not rely on
  /// ranks; each node checks those at every tick.
  fileprivate func checkForWaitCycles() {
    let waits = nodes.indices.map {
      status(of: $0) == .down ? [:] : nodes[$0].exchange?.waits ?? [:]
    }
    // For each chunk and node, the first node whose walk towards the MDS passed through it.
    var walks: [Chunk: [Int: Int]] = [:]
    for start in waits.indices {
      for chunk in waits[start].keys {
        var node = start
        while walks[chunk]?[node] == nil,
          let parent = waits[node][chunk].map({ ExchangeNode.node(of: $0.parent) }),
          waits[parent][chunk]?.waiters.contains(ExchangeNode.id(of: node)) == true
        {
          walks[chunk, default: [:]][node] = start
          node = parent
        }
        precondition(walks[chunk]?[node] != start, "node \(node) is in a wait cycle at \(now)")
      }
    }
  }
}
