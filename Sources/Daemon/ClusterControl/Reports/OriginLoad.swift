import AdminAPI
import Support

/// Finds out whether CPU time limits the blocks that the MDS sends. To a peer, that looks like a
/// slow link.
struct OriginLoad: Sendable {
  private(set) var isShortOfCPU = false
  private var last = (time: Instant.zero, sentBytes: 0, threads: [Int: ThreadTimes]())

  /// Call it about once a second.
  /// - Parameter threads: called only while the MDS is sending blocks.
  mutating func tick(
    sentBytes: Int, now: Instant, threads: () -> [Int: ThreadTimes] = ThreadTimes.all
  ) {
    let seconds = (now - last.time).inSeconds
    guard seconds >= 0.5 else { return }
    let current = Double(sentBytes - last.sentBytes) / seconds >= 2e5 ? threads() : [:]
    let shares = current.compactMap { id, times in
      last.threads[id].map { times.shares(since: $0, seconds: seconds) }
    }
    let running = shares.reduce(0) { $0 + $1.running }
    let queued = shares.reduce(0) { $0 + $1.queued }
    isShortOfCPU =
      queued >= max(1, running / 2) || shares.contains { $0.running + $0.queued >= 0.75 }
    last = (now, sentBytes, current)
  }
}
