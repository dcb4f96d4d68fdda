import AdminAPI
import Reports
import Simulation
import Support
import Terminal

/// Finds the limit of the reads that peers served, and simulates its remedy.
///
///     replay ── does not reproduce the recording ─▶ only what was measured directly
///        ▼
///     replay without each measured cause ─▶ search the settings ─▶ nothing helps
struct Advisor {
  /// A possible cause, and the recording as it would be without it.
  private struct Suspect {
    var advice: Advice
    var trace: TraceWriter
    var counts: CountsDocument
    /// The time that it has cost by measurement alone.
    var lostSeconds = 0.0
  }

  /// A smaller gain is within the simulator's error.
  static let leastGain = Scenario.tolerance.upperBound

  let trace: TraceWriter
  let before: CountsDocument
  let after: CountsDocument
  /// The limits that peers found for their own clients.
  let limits: [Bottleneck]
  let maxMinutes: Double
  private let runs = SimulatedRuns(ProgressLine())

  private var usualRate: Int { trace.usualRate(before: before, after: after) ?? 0 }

  func advice() async throws -> Advice {
    guard trace.workingSets(before: before, after: after).values.max() ?? 0 >= Advice.leastBytes,
      trace.readCount > 0, case let recorded = try scenario(trace, after),
      let replay = await runs.replay(recorded)
    else {
      return Advice(
        .tooFewReads,
        remedy: "none, because peers downloaded too little to measure. Run this while a slow job "
          + "reads files that its nodes have not cached")
    }
    var advice = replay.isFaithful ? try await simulated(recorded, replay) : measured(replay)
    advice.summary = " " + replay.text
    advice.recordedSeconds = replay.recordedSeconds
    advice.simulatedSeconds = replay.simulatedSeconds
    return advice
  }

  private func scenario(_ trace: TraceWriter, _ counts: CountsDocument) throws -> Scenario {
    try configured(Scenario.read(trace.text(before: before, after: counts), file: "the recording"))
  }

  private func simulated(_ recorded: Scenario, _ replay: Replay) async throws -> Advice {
    var best: Advice?
    for var suspect in suspects {
      let repaired = try scenario(suspect.trace, suspect.counts)
      guard let now = replay.simulatedSeconds,
        let then = await runs.makespan(of: repaired, title: "trying a remedy"),
        now / then >= best?.gain ?? Self.leastGain
      else { continue }
      suspect.advice.gain = now / then
      suspect.advice.basis = "in simulation"
      best = suspect.advice
    }
    if let best { return best }
    let found = await runs.search(
      SimulationSweep([recorded]), seeds: 4, leastGain: 1 - 1 / Self.leastGain, maxRuns: .max,
      maxMinutes: maxMinutes)
    guard let gain = found.factor else { return healthy(recorded, isComplete: found.isComplete) }
    let changes = found.changes.map { (key: "\($0.section).\($0.key)", change: $0) }
    var advice = Advice(
      .remedy, limit: "setting",
      measurement: "links of \(Self.text(usualRate)) are not kept busy, because "
        + changes.map { "\($0.key) is \($0.change.from)" }.joined(separator: " and "),
      remedy: changes.map { "Set \($0.key) to \($0.change.to). \($0.change.reason)" }
        .joined(separator: " "))
    for (key, change) in changes { advice.settings[key] = change.to }
    advice.gain = gain
    advice.basis = "in simulation"
    return advice
  }

  // MARK: Causes

  private var suspects: [Suspect] {
    let named = trace.culprits.map { culprit in
      var repaired = trace
      repaired.culprits.removeAll { $0.node == culprit.node }
      var advice = Advice(
        .remedy, limit: culprit.limit, measurement: "\(culprit.node): \(culprit.detail)",
        remedy: culprit.remedy)
      advice.node = culprit.node
      return Suspect(
        advice: advice, trace: repaired, counts: after,
        lostSeconds: culprit.culprit?.delaySeconds ?? 0)
    }
    // A limit that the operator has set explains a slow uplink, so it wins a tie.
    return named + [egressLimit, smallCache].compactMap { $0 }
  }

  private var egressLimit: Suspect? {
    let limited = after.peers.filter { $0.egressLimitBytesPerSecond != nil }
    guard let least = limited.compactMap(\.egressLimitBytesPerSecond).min() else { return nil }
    let key = "limits.egress_bytes_per_second"
    var suspect = Suspect(
      advice: Advice(
        .remedy, limit: "egress_limit",
        measurement: "\(limited.count) peers may upload only \(Self.text(least)), on links of "
          + Self.text(usualRate),
        remedy: "remove \(key) from their files, and restart them"),
      trace: trace, counts: after)
    suspect.advice.settings = [key: ""]
    let sent = Dictionary(before.peers.map { ($0.id, $0.sentBytes) }) { first, _ in first }
    for peer in limited {
      let bytes = Double(peer.sentBytes.growth(since: sent[peer.id] ?? 0))
      let limit = Double(max(1, peer.egressLimitBytesPerSecond ?? 1))
      let lost = bytes / limit - bytes / Double(max(1, usualRate))
      suspect.lostSeconds = max(suspect.lostSeconds, lost)
    }
    for index in after.peers.indices { suspect.counts.peers[index].egressLimitBytesPerSecond = nil }
    suspect.trace.culprits.removeAll { culprit in limited.contains { $0.isCalled(culprit.node) } }
    return suspect
  }

  private var smallCache: Suspect? {
    let needs = trace.workingSets(before: before, after: after)
    let quotas = after.peers.compactMap { peer in
      peer.cache.flatMap { $0.quotaBytes < needs[peer.id] ?? 0 ? $0.quotaBytes : nil }
    }
    guard let least = quotas.min(), let need = needs.values.max() else { return nil }
    let size = ByteSize(bytes: ((need + need / 4) >> 20 + 1) << 20)
    var suspect = Suspect(
      advice: Advice(
        .remedy, limit: "cache_size",
        measurement: "\(quotas.count) peers read up to \(Quantity.bytes(need)) each through caches "
          + "of \(Quantity.bytes(least)), and downloaded blocks again",
        remedy: "set cache.bytes to \(size) in their files, and restart them"),
      trace: trace, counts: after)
    suspect.advice.settings = ["cache.bytes": "\(size)"]
    let received = ClusterSpan(from: before, to: after).peers.map(\.receivedBytes).max() ?? 0
    suspect.lostSeconds = Double(received - need) / Double(max(1, usualRate))
    for index in after.peers.indices { suspect.counts.peers[index].cache = nil }
    return suspect
  }

  /// Returns the advice that needs no simulation.
  private func measured(_ replay: Replay) -> Advice {
    let seconds = replay.recordedSeconds
    if let suspect = suspects.reversed().max(by: { $0.lostSeconds < $1.lostSeconds }),
      case let gain = seconds / max(seconds - suspect.lostSeconds, seconds / 10),
      gain >= Self.leastGain
    {
      var advice = suspect.advice
      advice.gain = gain
      advice.basis = "by the time that its transfers lost"
      return advice
    }
    var advice = Advice(
      .notReproduced,
      remedy: "none can be given. If you know the bandwidths, pass --link, --mds-link and "
        + "--rack-link")
    let unplaced = after.peers.count { $0.rack == nil }
    if let limit = commonLimit {
      advice.limit = limit.limit
      advice.measurement = "on most peers, \(limit.detail)"
    } else if unplaced > 0, after.peers.count > 2, replay.simulatedSeconds ?? .infinity < seconds {
      advice.remedy +=
        ". If the \(unplaced) peers without a locality.rack are in several racks, set that key"
    }
    return advice
  }

  /// The limit of most peers, unless it is their link.
  private var commonLimit: Bottleneck? {
    Dictionary(grouping: limits.filter { $0.limit != "link" }, by: \.limit).values
      .first { 2 * $0.count > after.peers.count }?.first
  }

  private func healthy(_ recorded: Scenario, isComplete: Bool) -> Advice {
    var advice = Advice(
      .nothingHelps, limit: "link", measurement: "the links, which carry \(Self.text(usualRate))",
      remedy: isComplete
        ? "nothing will help: no setting and no single node costs a fifth of the time"
        : "none was found before the search reached --max-minutes")
    if 2 * recorded.applicationSeconds > recorded.recordedSeconds ?? 0 {
      advice.limit = "programs"
      advice.measurement = "the programs, which spent most of the time between their reads"
    } else if let limit = commonLimit {
      advice.limit = limit.limit
      advice.measurement = "on most peers, \(limit.detail). To raise this limit, \(limit.remedy)"
    } else if after.peers.count > 2, after.peers.allSatisfy({ $0.rack == nil }) {
      // Blocks that cross an uplink repeatedly look like slow links.
      advice.remedy += ". That assumes one rack, because no peer has a locality.rack"
    }
    return advice
  }

  private static func text(_ bytesPerSecond: Int) -> String {
    "\(Quantity.ratio((Double(bytesPerSecond) * 8e-6).rounded(.up))) Mbit/s"
  }
}
