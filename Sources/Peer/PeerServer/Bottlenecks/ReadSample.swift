/// What can limit the reads through a peer. The raw value appears in the status.
enum ReadLimit: String, Sendable {
  case link, cpu, connection
  case cacheDisk = "cache_disk"

  var remedy: String {
    switch self {
    case .link:
      "run 'p2pnfs warm' before the job, or use a faster network; if the links are much faster "
        + "than this, check the server's storage and the load and egress limits of the sources"
    case .cacheDisk: "move cache.path to a faster disk, or raise cache.memory_bytes"
    case .cpu:
      "give the peer more processors: check the jobs on its node, its CPU request, weight and "
        + "limit, and limits.threads"
    case .connection:
      "raise the mount option nconnect (at most 16); it takes effect after all of the client's "
        + "mounts of this cluster have been unmounted"
    }
  }
}

/// The measurements of about a second of reading. Times are shares of that interval.
struct ReadSample: Sendable {
  struct Thread: Sendable {
    var servesClients = false
    var running = 0.0
    /// The time for which it was ready to run, but other threads or a CPU limit prevented that.
    var queued = 0.0

    /// The threshold is below 100%, because even a saturated thread idles between READs.
    var isBusy: Bool { running + queued >= 0.75 }
  }

  var seconds = 1.0
  /// The bytes that were sent to clients and to other peers.
  var readBytes = 0
  var uploadedBytes = 0
  /// The bytes that were received from the MDS and from other peers.
  var mdsBytes = 0
  var peerBytes = 0
  /// The time during which a READ waited; see `ReadWaits.Totals`.
  var networkWait = 0.0
  var diskReadWait = 0.0
  var diskWriteWait = 0.0
  /// Whether loads from the disk cache spent more time blocked than computing.
  var isDiskBlocking = false
  /// The bytes of replies that clients on this host and on others had yet to receive.
  var localBacklogBytes = 0
  var remoteBacklogBytes = 0
  var threads: [Thread] = []

  /// Whether the peer did enough for readers that it could be holding them up.
  var isReading: Bool {
    Double(readBytes) / seconds >= 1e6 || wait >= 0.25 || readBytes > 0 && remoteBacklogBytes > 0
  }

  /// The limit and the measurement that shows it; nil if the readers themselves set the pace.
  /// Threads come first, because slow threads lengthen all other waits.
  var verdict: (limit: ReadLimit, detail: String)? {
    isReading ? threadVerdict ?? waitVerdict ?? backlogVerdict : nil
  }

  private var wait: Double { networkWait + diskReadWait + diskWriteWait }

  private var threadVerdict: (limit: ReadLimit, detail: String)? {
    // Uploads use the same threads, so their load may say nothing about the readers.
    guard wait >= 0.5 || readBytes >= uploadedBytes / 2 else { return nil }
    let queued = threads.reduce(0) { $0 + $1.queued }
    let running = threads.reduce(0) { $0 + $1.running }
    // The short delays of many threads add up, but do not explain long waits for blocks.
    if queued >= max(0.4, running / 2), wait < 0.5 || threads.contains(where: { $0.queued >= 0.4 })
    {
      return (
        .cpu, "the peer's threads were queued \(percent(queued / (running + queued))) of their time"
      )
    }
    let loops = threads.filter(\.servesClients)
    if case let busy = loops.count(where: \.isBusy), busy > 0 {
      let detail = "clients kept \(busy) of the peer's \(loops.count) threads for connections busy"
      return (busy * 2 > loops.count ? .cpu : .connection, detail)
    }
    guard wait >= 0.5, threads.contains(where: \.isBusy) else { return nil }
    return (.cpu, "READs waited for a thread of the peer that used a whole processor")
  }

  private var waitVerdict: (limit: ReadLimit, detail: String)? {
    let disk = diskWriteWait + (isDiskBlocking ? diskReadWait : 0)
    guard disk + networkWait >= 0.5 else { return nil }
    // The network is faster than a disk that keeps delaying fetches, even if READs wait for both.
    if diskWriteWait >= 0.5 || disk > networkWait {
      let work = diskWriteWait > disk / 2 ? "write" : "read"
      return (.cacheDisk, "READs waited \(percent(disk)) of the time for the disk to \(work)")
    }
    let megabits = Int(Double(mdsBytes + peerBytes) * 8e-6 / seconds)
    let source = mdsBytes > peerBytes ? "the MDS" : "other peers"
    let detail =
      "READs waited \(percent(networkWait)) of the time for blocks, which arrived at "
      + "\(megabits) Mbit/s, mostly from \(source)"
    return (.link, detail)
  }

  private var backlogVerdict: (limit: ReadLimit, detail: String)? {
    if remoteBacklogBytes >= 256 << 10 {
      return (.link, "replies queued on the way to clients on other hosts")
    }
    // Linux receives the replies of a connection on one thread too.
    guard localBacklogBytes >= 1 << 20 else { return nil }
    return (.connection, "the node's client received replies more slowly than the peer sent them")
  }

  private func percent(_ share: Double) -> String { "\(Int(min(1, share) * 100))%" }
}
