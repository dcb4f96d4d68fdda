import AdminAPI
import ArgumentParser
import Commands
import Placement
import Reports
import Terminal

/// The staged rollout of a policy to a cluster:
///
///     measure ─▶ one rack ─▶ measure ─▶ all nodes ─▶ measure ─▶ keep
///                    └── worse, refused, interrupted ──┴─▶ roll back
struct PolicyTrial {
  /// How long to wait for nodes to apply a policy. Peers receive it in the reply to their next
  /// report, and reports are infrequent in a large cluster.
  private static let timeout = Duration.seconds(60)

  let live: LiveOptions
  let policy: Policy
  let watch: WatchedMetric
  let duration: Duration
  let worseBy: Double
  private let progress = ProgressLine()
  private let interrupt = Interrupt()

  /// The time after which the metadata server ends a stage on its own.
  private var trialSeconds: Int { Int((duration + Self.timeout) / .seconds(1)) + 30 }

  /// The reason for a rollback.
  private struct Failure: Error {
    var reason: String
  }

  /// - Parameter stage: the peers to update first. Nil selects the smallest rack, if there are
  ///   several racks.
  func run(first stage: String?) async throws {
    let stages = try await stages(stage)
    try await checkPreconditions()
    let before = try await measured("the baseline")
    // Later requests carry the trial number, so they fail if another operator ends the trial.
    var number: Int?
    do {
      for peers in stages {
        let trial = try await startStage(on: peers, trial: number)
        number = trial.number
        guard trial.policy == policy else {
          throw Failure(reason: "the metadata server is too old to apply all of these settings")
        }
        try await compare(on: peers, before)
      }
      _ = try await live.node.body { () throws(AdminClient.Failure) in
        try await post(PolicyRequest(policy: policy, trial: number))
      }
    } catch {
      progress.clear()
      try await rollBack(error, trial: number)
    }
    print("kept: all nodes run the policy until it is reset or an MDS without failover restarts")
    let silent = (try? await live.policy())?.nodes.filter(\.isUnresponsive) ?? []
    if !silent.isEmpty {
      print("unresponsive, will be updated when they report: \(Self.names(silent))")
    }
    print("to make it permanent, add this section to the configuration of every node:")
    print(policy.section)
  }

  /// Returns all nodes to the settings in their configuration files.
  func reset() async throws {
    _ = try await live.node.body { () throws(AdminClient.Failure) in
      try await live.node.client.delete("/v1/policy")
    }
    let waiting = try await untilCurrent()
    progress.clear()
    guard waiting.isEmpty else {
      printError("\(programName): not updated yet: \(Self.names(waiting))")
      throw Exit.failed
    }
    print("all nodes use the settings in their configuration files")
  }

  /// Returns the peer selector for each stage, in order. Nil stands for all nodes.
  private func stages(_ first: String?) async throws -> [String?] {
    let counts = try await live.aliveCounts()
    let alive = counts.peers.filter { !$0.isUnresponsive }
    if let first {
      guard alive.contains(where: { $0.isCalled(first) }) else {
        printError("\(programName): no reporting peer has the name, address or rack \(first)")
        throw Exit.failed
      }
      return [first, nil]
    }
    let racks = Dictionary(grouping: alive, by: \.rackName).mapValues(\.count)
    guard racks.count > 1 else { return [nil] }
    return [racks.min { ($0.value, $0.key) < ($1.value, $1.key) }?.key, nil]
  }

  /// Checks, before measuring, that the token is accepted and no other trial is running.
  private func checkPreconditions() async throws {
    let client = live.node.client
    // The server checks the token before it rejects the empty body, so this changes nothing.
    let response = try? await client.post("/v1/policy", json: [])
    if let response, [401, 403].contains(response.status) {
      _ = try await live.node.body { () throws(AdminClient.Failure) in response }
    }
    if let trial = try await live.policy().trial, trial.policy != policy {
      printError(
        "\(programName): another trial is running for up to \(trial.secondsLeft) s; wait, or "
          + "end it with 'p2pnfs-tune apply --reset'")
      throw Exit.failed
    }
  }

  // MARK: Steps

  /// The cluster's counters at the start and end of a measurement.
  private typealias Measured = (from: CountsDocument, to: CountsDocument)

  private func measured(_ what: String) async throws -> Measured {
    let from = try await live.counts()
    do {
      try await interrupt.sleep(duration) { left in
        progress.show("measuring \(what): \(Int((left / .seconds(1)).rounded(.up))) s left")
      }
    } catch {
      progress.clear()
      printError("\(programName): interrupted; nothing was changed")
      throw Exit.failed
    }
    let to = try await live.counts()
    progress.clear()
    return (from, to)
  }

  /// Applies the policy to `peers` on trial.
  /// - Parameter number: the trial to continue, or nil to start one.
  private func startStage(on peers: String?, trial number: Int?) async throws
    -> PolicyDocument.Trial
  {
    let response = try await live.node.body { () throws(AdminClient.Failure) in
      try await post(
        PolicyRequest(
          policy: policy, peers: peers.map { [$0] }, trialSeconds: trialSeconds, trial: number))
    }
    let document = try live.node.decoded(response) { try PolicyDocument(json: $0) }
    guard let trial = document.trial else {
      throw Failure(reason: "the trial was ended externally")
    }
    return trial
  }

  /// Measures the watched metric, and throws if it is worse than the baseline.
  private func compare(on peers: String?, _ before: Measured) async throws {
    let waiting = try await untilCurrent()
    guard waiting.isEmpty else {
      throw Failure(reason: "not applied by \(Self.names(waiting)); check for an older version")
    }
    let scope = peers ?? "all nodes"
    let names = peers.map { Set([$0]) }
    let baseline = ClusterSpan(from: before.from, to: before.to, peers: names)
    guard watch.value(of: baseline) != nil else {
      progress.clear()
      return print("\(scope): not judged: before the change, \(watch.shortage(baseline))")
    }
    // Wait until reads from before the change have been reported, to exclude them.
    let peerCount = Double(before.to.peers.count)
    try await interrupt.sleep(.seconds(max(3, peerCount / 100))) { _ in
      progress.show("policy applied; waiting for pending reports")
    }
    let from = try await live.counts()
    try await interrupt.sleep(duration) { left in
      progress.show("measuring on \(scope): \(Int((left / .seconds(1)).rounded(.up))) s left")
    }
    let to = try await live.counts()
    progress.clear()
    let verdict = watch.verdict(
      before: baseline, after: ClusterSpan(from: from, to: to, peers: names), worseBy: worseBy)
    print("\(scope): \(verdict.reason)")
    if verdict.isWorse { throw Failure(reason: "the metric got worse") }
  }

  /// Waits until every node runs its assigned policy.
  /// - Returns: the nodes that still do not when the timeout expires.
  private func untilCurrent() async throws -> [PolicyDocument.Node] {
    let start = ContinuousClock.now
    while true {
      let waiting = try await live.policy().waiting
      guard !waiting.isEmpty, ContinuousClock.now - start < Self.timeout else { return waiting }
      progress.show("waiting for \(waiting.count) nodes to update")
      try await interrupt.sleep(.milliseconds(500))
    }
  }

  /// Rolls the trial back and exits.
  /// - Parameter number: the trial number, or nil if the server has not assigned one.
  private func rollBack(_ error: any Error, trial number: Int?) async throws -> Never {
    let reason =
      switch error {
      case let failure as Failure: failure.reason
      case is Interrupted: "interrupted"
      default: "the metadata server refused the policy or is not responding"
      }
    if let current = try? await live.policy(), !isOwn(current.trial, number: number) {
      // The trial was never accepted or has already ended.
      print("the trial is not running: \(reason)")
      throw Exit.failed
    }
    let response = try? await live.node.client.delete("/v1/policy/trial")
    if response?.status == 200 {
      print("rolled back: \(reason); all nodes return to their previous settings")
      await untilRolledBack()
    } else {
      printError(
        """
        \(programName): \(reason), and the rollback request failed; the metadata server will \
        restore the previous settings on its own within \(trialSeconds) s
        """)
    }
    throw (error as? ExitCode) ?? Exit.failed
  }

  /// - Parameter number: nil if the MDS's reply to the start of the trial was lost.
  private func isOwn(_ trial: PolicyDocument.Trial?, number: Int?) -> Bool {
    guard let trial else { return false }
    guard let number else { return trial.policy == policy }
    // An older MDS drops the settings that it does not know.
    return trial.number == number && trial.policy.over(policy) == policy
  }

  /// Waits until peers have received the rollback with their next reports. A second signal ends the
  /// wait.
  private func untilRolledBack() async {
    let start = ContinuousClock.now
    while ContinuousClock.now - start < Self.timeout,
      let waiting = try? await live.policy().waiting, !waiting.isEmpty
    {
      progress.show("waiting for \(waiting.count) nodes to update")
      try? await Task.sleep(for: .milliseconds(500))
    }
    progress.clear()
  }

  // MARK: Requests

  private func post(
    _ request: PolicyRequest
  ) async throws(AdminClient.Failure) -> AdminClient.Reply {
    guard let bytes = try? request.json() else {
      throw .unexpected("cannot encode the policy as JSON")
    }
    return try await live.node.client.post("/v1/policy", json: bytes)
  }

  private static func names(_ nodes: [PolicyDocument.Node]) -> String {
    nodes.prefix(5).map { "\($0.name) (\($0.address))" }.joined(separator: ", ")
      + (nodes.count > 5 ? " and \(nodes.count - 5) more" : "")
  }
}

extension Policy {
  /// The policy as the `placement` section of a configuration file.
  var section: String {
    let lines = Knob.allCases.compactMap { knob in
      self[knob].map { "  \(knob.name): \(knob.text($0))" }
    }
    return (["placement:"] + lines).joined(separator: "\n")
  }
}
