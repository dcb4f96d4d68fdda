import AdminAPI
import AdminServer
import Placement
import Support
import Telemetry

/// The queries of the tuning tools, and trials of placement policies.
extension MetadataCluster {
  func tickTuning(_ now: Instant) {
    let decisions = service.origin.withExchange { $0.takeDecisions() }.map {
      DecisionDocument($0, now: now)
    }
    let time = EventLog.wallClock()
    let hasLapsed = state.withLock { state in
      state.reads.tick(now: now)
      state.decisions.reported(decisions, by: "mds", time: time)
      return state.policies.tick(now: now)
    }
    guard hasLapsed else { return }
    runLocalPolicy()
    service.logger.warning(
      "the placement policy trial expired; all nodes are reverting to the previous policy")
  }

  // MARK: Queries

  package func counts() -> CountsDocument {
    let now = now
    let (locality, policy) = service.origin.withExchange {
      ($0.neighborhood.locality, $0.settings.policy)
    }
    var counts = state.withLock { state in
      state.reports.counts(
        time: EventLog.wallClock(), now: now, zone: locality.zone, rack: locality.rack)
    }
    counts.mds.policy = policy
    return counts
  }

  package func reads(after number: Int?) async -> ReadsDocument {
    await threads.withPaths { path in
      // Resolve paths outside the lock, because that may block on disk I/O.
      var document = self.state.withLock { state in
        state.reads.reads(after: number, now: self.now) { $0 }
      }
      for index in document.files.indices {
        document.files[index].path = document.files[index].path.flatMap(path)
      }
      return document
    }
  }

  package func decisions() async -> [DecisionDocument] {
    await threads.withPaths { path in
      let (reports, decisions) = self.state.withLock { ($0.reports, $0.decisions) }
      let names = reports.distinctNames
      return decisions.documents(name: { names[$0] }, path: path)
    }
  }

  // MARK: The policy

  /// The policy that overrides the MDS's configuration file, if any.
  package var localPolicy: Policy? { state.withLock { $0.policies.local } }

  package func policy() -> PolicyDocument {
    let now = now
    return state.withLock { PolicyDocument($0.policies, $0.reports, now: now) }
  }

  package func run(_ request: PolicyRequest) async throws(AdminRefusal) -> PolicyDocument {
    let now = now
    guard request.peers != [] else { throw .emptyPeerList }
    let names = request.peers ?? []
    guard let seconds = request.trialSeconds else {
      guard names.isEmpty else {
        throw .invalid("peers requires trial_seconds: a permanent policy applies to all peers")
      }
      try change(request) { $0.policies.keep(request.policy, trial: request.trial) }
      try await documents.savePolicy(self)
      return policy()
    }
    guard (1...PolicyRequest.trialLimitSeconds).contains(seconds) else {
      throw .invalid("trial_seconds must be between 1 and \(PolicyRequest.trialLimitSeconds)")
    }
    let (peers, unknown) = state.withLock { $0.reports.peers(named: names, now: now) }
    guard unknown.isEmpty else {
      throw .absent(
        "no responsive peer matches \(unknown.joined(separator: ", ")); see 'p2pnfs peers'")
    }
    try change(request) { state in
      state.policies.tryOut(
        request.policy, on: names.isEmpty ? nil : Set(peers), until: now + .seconds(seconds),
        trial: request.trial)
    }
    return policy()
  }

  package func endTrial() throws(AdminRefusal) -> PolicyDocument {
    guard state.withLock({ $0.policies.endTrial() }) else {
      throw .absent("no policy trial is running")
    }
    runLocalPolicy()
    return policy()
  }

  package func resetPolicy() async throws(AdminRefusal) -> PolicyDocument {
    state.withLock { $0.policies.reset() }
    runLocalPolicy()
    try await documents.savePolicy(self)
    return policy()
  }

  private func change(
    _ request: PolicyRequest, _ body: (inout ClusterTables) -> Bool
  ) throws(AdminRefusal) {
    guard state.withLock({ body(&$0) }) else {
      guard request.trial == nil else {
        throw .conflict("the trial is over: it was cancelled or has expired")
      }
      throw .conflict(
        "another policy trial is running: wait for it to finish, or end it with "
          + "'p2pnfs-tune apply --reset'")
    }
    runLocalPolicy()
  }

  func runLocalPolicy() {
    // Apply the policy under the state lock, so that the later of two concurrent changes wins.
    state.withLock { state in
      var settings = fileSettings
      state.policies.local?.apply(to: &settings)
      service.origin.withExchange { $0.settings = settings }
      service.operations.withState {
        $0.devices.clientHysteresis = settings.policy.effective(\.clientHysteresis)
      }
      service.operations.policy.thresholds.adopt(settings.policy)
      service.operations.loneReaders.withLock {
        $0.loadLimit = settings.policy.effective(\.directLoad)
      }
    }
  }
}
