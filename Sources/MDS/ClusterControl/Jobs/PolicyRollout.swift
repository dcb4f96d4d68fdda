import AdminAPI
import Placement
import Support

/// The MDS's record of which placement policy each node should run.
///
///     configured ─ try ─▶ trial on some ─ try ─▶ on all ─ keep ─▶ kept ─ reset ─▶ configured
///                              └── end or expiry ──▶ previous policy
///
/// A trial expires unless it is kept, so a lost operator connection leaves no change behind. A peer
/// that restarts is sent its policy again. Only the kept policy survives a failover. When a single
/// MDS restarts, all nodes revert to their configuration files.
struct PolicyRollout: Sendable {
  /// A policy trial in progress.
  struct Trial: Hashable, Sendable {
    /// Distinguishes this trial from others, including trials of the same policy.
    var number: Int
    var policy: Policy
    /// The peers in the trial, or nil for all nodes including the MDS.
    var peers: Set<MemberID>?
    /// The time at which the trial expires.
    var ends: Instant
  }

  /// The cluster-wide policy, or nil if nodes use their configuration files.
  private(set) var kept: Policy?
  private(set) var trial: Trial?
  private var trialCount = 0
  /// The last update sent to each peer that has not yet confirmed its intended policy.
  private var pendingUpdates: [MemberID: PolicyUpdate] = [:]

  /// Creates a rollout in which all nodes run `kept`, or else use their configuration files.
  init(kept: Policy? = nil) { self.kept = kept }

  /// Whether a request matches the current trial. A request without a trial number only requires
  /// that no other policy is on trial.
  private func allows(_ policy: Policy, of number: Int?) -> Bool {
    guard let trial else { return number == nil }
    return trial.policy == policy && (number ?? trial.number) == trial.number
  }

  /// Starts a trial, or extends the current trial of the same policy to other peers.
  /// - Parameter number: the number of the trial to continue.
  /// - Returns: false if another policy is on trial or that trial has ended.
  mutating func tryOut(
    _ policy: Policy, on peers: Set<MemberID>?, until ends: Instant, trial number: Int? = nil
  ) -> Bool {
    guard allows(policy, of: number) else { return false }
    if trial == nil { trialCount += 1 }
    trial = Trial(number: trialCount, policy: policy, peers: peers, ends: ends)
    return true
  }

  /// Makes `policy` the policy of all nodes.
  /// - Parameter number: the trial that tested the policy. It prevents a trial that another
  ///   operator has ended from taking effect again.
  /// - Returns: false if another policy is on trial or that trial has ended.
  mutating func keep(_ policy: Policy, trial number: Int? = nil) -> Bool {
    guard allows(policy, of: number) else { return false }
    trial = nil
    kept = policy
    return true
  }

  /// Ends the trial and restores the previous policy.
  /// - Returns: whether a trial was in progress.
  mutating func endTrial() -> Bool {
    defer { trial = nil }
    return trial != nil
  }

  /// Reverts all nodes to their configuration files.
  mutating func reset() {
    kept = nil
    trial = nil
  }

  /// Ends the trial if it has expired. Call it about once per second.
  /// - Returns: whether a trial expired.
  mutating func tick(now: Instant) -> Bool {
    guard let trial, now >= trial.ends else { return false }
    self.trial = nil
    return true
  }

  /// Returns the intended policy of a peer, or nil if it should use its configuration file. It
  /// lacks the MDS's own fields, because an older peer drops some, and would never be current.
  func policy(for peer: MemberID) -> Policy? {
    var policy = kept
    if let trial, trial.peers?.contains(peer) ?? true { policy = trial.policy }
    for knob in Policy.Knob.allCases where knob.isMDSOnly { policy?[knob] = nil }
    return policy == Policy() ? nil : policy
  }

  /// The intended policy of the MDS, or nil if it should use its configuration file.
  var local: Policy? {
    guard let trial, trial.peers == nil else { return kept }
    return trial.policy
  }

  /// Returns the update for a peer that runs `policy`, or nil if that is its intended policy.
  mutating func update(for peer: MemberID, running policy: Policy?) -> PolicyUpdate? {
    let wanted = self.policy(for: peer)
    pendingUpdates[peer] = wanted == policy ? nil : PolicyUpdate(policy: wanted)
    return pendingUpdates[peer]
  }

  /// Discards the unconfirmed policy updates of peers that have left.
  mutating func forgetPeers(where isGone: (MemberID) -> Bool) {
    pendingUpdates = pendingUpdates.filter { !isGone($0.key) }
  }

  /// Whether a peer that last reported `policy` runs its intended policy and has not been sent a
  /// different one since.
  func isCurrent(_ peer: MemberID, running policy: Policy?) -> Bool {
    let wanted = self.policy(for: peer)
    return policy == wanted && pendingUpdates[peer].map { $0.policy == wanted } ?? true
  }
}

extension PolicyRollout {
  /// The table sizes (docs/internals/code.md).
  var tableSizes: [TableSize] {
    [TableSize("policy_updates", pendingUpdates.count)]
  }
}

extension PolicyDocument {
  /// Combines the rollout state with the policies that the peers have reported.
  init(_ rollout: PolicyRollout, _ reports: PeerReportTable, now: Instant) {
    let trial = rollout.trial.map { trial in
      Trial(
        number: trial.number, policy: trial.policy, peers: trial.peers?.count,
        secondsLeft: max(0, Int((trial.ends - now) / .seconds(1))))
    }
    var nodes = reports.entries.map { id, entry in
      let report = entry.report
      return Node(
        name: report.name, address: report.address, rack: report.rackName, policy: report.policy,
        isCurrent: rollout.isCurrent(id, running: report.policy),
        isUnresponsive: now - entry.heard > reports.silence)
    }
    nodes.sort { ($0.rack, $0.name, $0.address) < ($1.rack, $1.name, $1.address) }
    nodes.insert(
      Node(
        name: "mds", address: reports.mds.address, rack: "-", policy: rollout.local,
        isCurrent: true,
        isUnresponsive: false),
      at: 0)
    self.init(policy: rollout.kept, trial: trial, nodes: nodes)
  }
}
