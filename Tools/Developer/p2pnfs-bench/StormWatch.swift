import Benchmarks
import Lab
import NIOCore
import Synchronization
import Terminal

/// Monitors a running storm: takes samples, injects scheduled faults and detects stalled readers.
final class StormWatch: Sendable {
  private struct State {
    var samples: [StormMeasurement.Sample] = []
    var pendingFaults: [(fault: PeerFault, kills: Bool)] = []
    var lastBytes = -1
    var lastAdvance = NIODeadline.now()
  }

  private let run: StormRun
  private let before: StormNetwork.Counters
  private let start: NIODeadline
  private let state: Mutex<State>

  /// - Parameters:
  ///   - before: the baseline counters for samples.
  ///   - start: the time origin for samples.
  ///   - strikes: whether to kill and pause peers as scheduled.
  init(run: StormRun, before: StormNetwork.Counters, start: NIODeadline, injectsFaults: Bool) {
    self.run = run
    self.before = before
    self.start = start
    var faults: [(PeerFault, Bool)] = []
    if injectsFaults {
      faults = run.options.kill.map { ($0, true) } + run.options.stop.map { ($0, false) }
    }
    state = Mutex(State(pendingFaults: faults))
  }

  var samples: [StormMeasurement.Sample] { state.withLock { $0.samples } }

  /// Waits until the readers of `peers` have finished.
  /// - Parameter includingFaulty: whether to wait for the readers of paused and slow peers too.
  /// - Throws: `LabError` if a reader exits early or no reader makes progress within the timeout.
  func untilFinished(_ peers: [StormPeer], includingFaulty: Bool = false) async throws {
    var tick = 0
    while true {
      let progress = peers.map(\.progress)
      for (peer, progress) in zip(peers, progress) where !progress.isFinished {
        try peer.checkReader()
      }
      let byteCount = progress.reduce(0) { $0 + $1.byteCount }
      let isFinished = zip(peers, progress).allSatisfy { peer, progress in
        progress.isFinished || (!includingFaulty && !isWaitedFor(peer))
      }
      if tick % 2 == 0 || isFinished { try await sample(byteCount) }
      if isFinished { return try checkFaultsInjected() }
      try checkAdvance(byteCount, peers, progress)
      await injectDueFaults(byteCount, peers)
      show(byteCount, peers, progress)
      tick += 1
      try await Task.sleep(for: .milliseconds(100))
    }
  }

  /// A paused peer blocks its reader until it resumes, and a slow one would take minutes.
  private func isWaitedFor(_ peer: StormPeer) -> Bool {
    guard peer.fate == .stopped else { return peer.fate != .slow }
    return state.withLock { $0.pendingFaults.contains { $0.fault.peer == peer.number } }
  }

  private func sample(_ byteCount: Int) async throws {
    let counters = try await run.topology.counters()
    let now = NIODeadline.now()
    let mds = counters.node("mds", rack: 1).sentBytes - before.node("mds", rack: 1).sentBytes
    let peers = run.peers.reduce(0) { sum, peer in
      sum + counters.node(peer.name, rack: peer.rack).sentBytes
        - before.node(peer.name, rack: peer.rack).sentBytes
    }
    state.withLock { state in
      state.samples.append(
        StormMeasurement.Sample(
          seconds: max(0, Double((now - start).nanoseconds) / 1e9), mdsSentBytes: mds,
          peersSentBytes: peers, readBytes: byteCount))
    }
  }

  private func checkAdvance(
    _ byteCount: Int, _ peers: [StormPeer], _ progress: [ReaderProgress]
  ) throws {
    let now = NIODeadline.now()
    let offset = run.options.pattern.offset(of: peers.count - 1, count: peers.count)
    let lastStart = start + .nanoseconds(Int64(offset * 1e9))
    let isStuck = state.withLock { state in
      // A reader that has not started yet is not stalled.
      if byteCount != state.lastBytes || now < lastStart {
        state.lastBytes = byteCount
        state.lastAdvance = now
      }
      return now - state.lastAdvance > .seconds(Int64(run.options.stallTimeout))
    }
    guard isStuck else { return }
    let waiting = zip(peers, progress).filter { !$1.isFinished }.map { peer, progress in
      "\(peer.name): \(Quantity.bytes(progress.byteCount)), \(progress.fileCount) files"
    }
    throw LabError(
      "no reader made progress for \(run.options.stallTimeout) s; not finished: "
        + waiting.joined(separator: "; "),
      logTail: peers.first { !$0.progress.isFinished }?.reader?.logTail ?? "")
  }

  /// Throws if a requested fault was never injected, because the results would be misleading.
  private func checkFaultsInjected() throws {
    guard let (fault, kills) = state.withLock({ $0.pendingFaults.first }) else { return }
    throw LabError(
      "everything was read before peer\(fault.peer) could be \(kills ? "killed" : "stopped"): "
        + "increase --megabytes or use a smaller fraction")
  }

  /// Kills or pauses the peers whose faults are due, provided that they have started reading.
  private func injectDueFaults(_ byteCount: Int, _ peers: [StormPeer]) async {
    let all = Double(run.setup.uncompressedBytes) * Double(peers.count)
    let reading = peers.filter { $0.progress.byteCount > 0 }.map(\.number)
    func isDue(_ fault: PeerFault) -> Bool {
      Double(byteCount) >= fault.fraction * all && reading.contains(fault.peer)
    }
    let due = state.withLock { state in
      defer { state.pendingFaults.removeAll { isDue($0.fault) } }
      return state.pendingFaults.filter { isDue($0.fault) }
    }
    for (fault, kills) in due {
      guard let peer = peers.first(where: { $0.number == fault.peer }), let daemon = peer.daemon
      else { continue }
      await peer.recordEnd()
      run.progress.note("\(kills ? "Killing" : "Stopping") \(peer.name)")
      if kills { await daemon.kill() } else { daemon.stop() }
    }
  }

  private func show(_ byteCount: Int, _ peers: [StormPeer], _ progress: [ReaderProgress]) {
    let latest = state.withLock { $0.samples.last }
    let seconds = Double((NIODeadline.now() - start).nanoseconds) / 1e9
    let all = run.setup.uncompressedBytes * peers.count
    run.progress.show(
      "\(Text.fixed(max(0, seconds), digits: 1)) s   read \(Quantity.bytes(byteCount)) of"
        + " \(Quantity.bytes(all))   MDS sent \(Quantity.bytes(latest?.mdsSentBytes ?? 0))"
        + "   peers sent \(Quantity.bytes(latest?.peersSentBytes ?? 0))"
        + "   finished \(progress.count { $0.isFinished })")
  }
}
