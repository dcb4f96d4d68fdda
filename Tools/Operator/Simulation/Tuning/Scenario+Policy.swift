import Placement
import Settings
import Swarm

extension Scenario {
  /// Returns this scenario with the cache settings of a policy file applied.
  public func with(_ file: PolicyFile) -> Scenario {
    var scenario = self
    if let blockBytes = file.blockBytes { scenario.files.blockBytes = blockBytes }
    if let cacheBytes = file.cacheBytes {
      for peer in peers { scenario.topology.nodes[peer].disk.capacityBytes = cacheBytes }
    }
    return scenario
  }
}

extension Workload {
  /// Runs the scenario with the daemons' block exchange under a policy, until every reader whose
  /// node is up has finished or the scenario's time limit is reached.
  /// - Parameters:
  ///   - disabled: the heuristics to switch off.
  ///   - interval: how often `watch` is called, in simulated time.
  ///   - part: called periodically with the fraction of reads completed. It does not affect the
  ///     run.
  public func run(
    _ policy: Policy, without disabled: Set<Heuristic> = [],
    text: TraceText? = nil, every interval: Duration = .milliseconds(500),
    watch: (Cluster<ExchangeNode>) -> Void = { _ in }, part: (Double) -> Void = { _ in }
  ) -> (cluster: Cluster<ExchangeNode>, counters: StormCounters) {
    let policy = policy.over(scenario.policy)
    var peer = Exchange.Settings()
    var origin = OriginExchange.Settings()
    policy.apply(to: &peer)
    peer.tracker.disabled = disabled
    peer.uploads.disabled = disabled
    origin.uploads.disabled.formUnion(disabled)
    policy.apply(to: &origin)
    return runWithExchange(
      settings: peer, originSettings: origin, text: text, every: interval, watch: watch,
      part: part)
  }

  /// Returns the fraction of all reads that have completed.
  func progress(of cluster: Cluster<ExchangeNode>) -> Double {
    let all = plans.reduce(0) { $0 + $1.steps.count }
    let done = cluster.nodes.reduce(0) { $0 + ($1.peer?.reader.readCount ?? 0) }
    return all > 0 ? Double(done) / Double(all) : 1
  }
}
