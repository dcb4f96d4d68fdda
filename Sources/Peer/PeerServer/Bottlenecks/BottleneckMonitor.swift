import AdminAPI
import NIOCore
import PeerCache
import Support
import Synchronization

/// Samples a peer for its `BottleneckHistory`. It asks the kernel only while clients are reading.
final class BottleneckMonitor: Sendable {
  private struct Snapshot {
    let time = MonotonicClock.now()
    let readBytes, uploadedBytes, mdsBytes, peerBytes, localBacklogBytes, remoteBacklogBytes: Int
    let waits: ReadWaits.Totals
    var threads: [Int: ThreadTimes]?

    init(_ counters: PeerCounters) {
      readBytes = counters.readBytes.load(ordering: .relaxed)
      uploadedBytes = counters.sentBytes.load(ordering: .relaxed)
      mdsBytes = counters.fetchedBytes.load(ordering: .relaxed)
      peerBytes = counters.downloadedBytes.load(ordering: .relaxed)
      localBacklogBytes = counters.localBacklogBytes.load(ordering: .relaxed)
      remoteBacklogBytes = counters.backlogBytes.load(ordering: .relaxed)
      waits = counters.waits.totals
    }

    func sample(since last: Snapshot, loops: Set<Int>) -> ReadSample {
      let elapsed = time - last.time
      var sample = ReadSample(seconds: elapsed.inSeconds)
      sample.readBytes = readBytes - last.readBytes
      sample.uploadedBytes = uploadedBytes - last.uploadedBytes
      sample.mdsBytes = mdsBytes - last.mdsBytes
      sample.peerBytes = peerBytes - last.peerBytes
      sample.networkWait = (waits.network.total - last.waits.network.total) / elapsed
      sample.diskReadWait = (waits.diskReads.total - last.waits.diskReads.total) / elapsed
      sample.diskWriteWait = (waits.diskWrites.total - last.waits.diskWrites.total) / elapsed
      let loading = waits.loading - last.waits.loading
      sample.isDiskBlocking = loading / 2 > waits.loadingCPU - last.waits.loadingCPU
      sample.localBacklogBytes = min(localBacklogBytes, last.localBacklogBytes)
      sample.remoteBacklogBytes = min(remoteBacklogBytes, last.remoteBacklogBytes)
      for (id, times) in threads ?? [:] {
        guard let before = last.threads?[id] else { continue }
        var thread = ReadSample.Thread(servesClients: loops.contains(id))
        (thread.running, thread.queued) = times.shares(since: before, seconds: sample.seconds)
        sample.threads.append(thread)
      }
      return sample
    }
  }

  private struct State {
    var last: Snapshot
    /// The IDs of the threads that serve clients.
    var loops: Set<Int> = []
    var history = BottleneckHistory()
  }

  /// The culprits that the MDS has last named to this peer.
  let culprits = Mutex<[Bottleneck]>([])
  private let counters: PeerCounters
  private let state: Mutex<State>

  /// - Parameter group: the event loops that serve clients.
  init(counters: PeerCounters, group: some EventLoopGroup) {
    self.counters = counters
    state = Mutex(State(last: Snapshot(counters)))
    for loop in group.makeIterator() {
      loop.execute { [self] in
        if let id = ThreadTimes.currentID { state.withLock { _ = $0.loops.insert(id) } }
      }
    }
  }

  var bottleneck: Bottleneck? {
    state.withLock { $0.history.bottleneck(now: MonotonicClock.now()) }
  }

  /// Returns the entries for the peer's own status.
  func listed(for name: String, uptimeSeconds now: Int) -> [Bottleneck] {
    Bottleneck.list(
      culprits: culprits.withLock { $0 }.map { $0.listed(for: $0.node, uptimeSeconds: now) },
      limits: bottleneck.map { [$0.listed(for: name, uptimeSeconds: now)] } ?? [])
  }

  /// Call it about once a second.
  func tick() {
    counters.uploads.tick(diskWrites: counters.waits.totals.diskWrites.total)
    var next = Snapshot(counters)
    let (last, loops) = state.withLock { ($0.last, $0.loops) }
    // Behind a very slow link or disk, seconds pass between replies. The sample then lasts longer.
    let least = Duration.seconds(next.readBytes == last.readBytes && last.threads != nil ? 8 : 0.5)
    guard next.time - last.time >= least else { return }
    if next.sample(since: last, loops: loops).isReading { next.threads = ThreadTimes.all() }
    let sample = last.threads == nil ? nil : next.sample(since: last, loops: loops)
    state.withLock { state in
      state.last = next
      if let sample, sample.isReading { state.history.add(sample, now: next.time) }
    }
  }
}
