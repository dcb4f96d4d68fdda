import AdminAPI
import Commands
import Glibc
import Reports
import Terminal

/// The reads that peers reported during an interval, and the cluster's counters before and after
/// it.
struct LiveReads {
  var before: CountsDocument
  var after: CountsDocument
  private(set) var documents: [ReadsDocument] = []
  /// Whether the metadata server was unreachable at the end of the interval.
  private(set) var isCutShort = false
  /// The total time for which the metadata server was unreachable.
  private var outageSeconds = 0.0
  private var files = FileNumbers()
  private var next = 0

  /// How long to wait for peers to start recording. They start with their next report, and reports
  /// are infrequent in a large cluster.
  private static let timeout = Duration.seconds(15)

  private init(_ counts: CountsDocument) {
    before = counts
    after = counts
  }

  /// Records a cluster's reads until `duration` has passed or a signal arrives.
  static func follow(_ live: LiveOptions, for duration: Duration) async throws -> LiveReads {
    let progress = ProgressLine()
    defer { for number in [SIGINT, SIGTERM] { signal(number, SIG_DFL) } }
    do {
      let reads = try await follow(live, for: duration, progress, Interrupt())
      reads.warnAboutGaps()
      return reads
    } catch is Interrupted {
      progress.note("\(programName): interrupted before the peers began to record")
      throw Exit.failed
    }
  }

  private static func follow(
    _ live: LiveOptions, for duration: Duration, _ progress: ProgressLine, _ interrupt: Interrupt
  ) async throws -> LiveReads {
    let counts = try await live.aliveCounts()
    let alive = counts.peers.count { !$0.isUnresponsive }
    var response = try await live.reads(after: nil)
    // From here on, a short outage of the metadata server is tolerated.
    let asked = ContinuousClock.now
    while response.peers < alive, ContinuousClock.now - asked < timeout {
      progress.show("\(response.peers) of \(alive) peers have started recording")
      try await interrupt.sleep(.milliseconds(500))
      response = await live.readsIfReachable(after: response.next) ?? response
    }
    var reads = LiveReads(await live.countsIfReachable() ?? counts)
    reads.next = response.next
    progress.note(
      "Watching \(response.peers) peers for \(Quantity.duration(Int(duration / .seconds(1)))). "
        + "Ctrl-C ends that early.")
    do {
      try await reads.take(live, for: duration, progress, interrupt)
    } catch {
      progress.clear()
    }
    do {
      try await reads.finish(live, progress, interrupt)
    } catch {
      reads.isCutShort = true
      reads.after.time = max(reads.before.time, reads.lastTime)
    }
    progress.clear()
    if reads.outageSeconds > 0 {
      // A restarted metadata server may not have heard from all peers yet.
      let known = Set(reads.after.peers.map(\.id))
      reads.after.peers += reads.before.peers.filter { !known.contains($0.id) }
    }
    return reads
  }

  /// Returns the reads as a trace, with the nodes and racks that delayed others meanwhile.
  func trace(_ live: LiveOptions, _ links: LinkOptions, names: Bool = false) async -> TraceWriter {
    var trace = TraceWriter(
      includesFileNames: names,
      links: TraceWriter.Links(
        peer: links.link?.bytesPerSecond, mds: links.mdsLink?.bytesPerSecond,
        rack: links.rackLink?.bytesPerSecond))
    for document in documents { trace.add(document) }
    trace.culprits = recent(await live.statusIfReachable()).filter { $0.culprit != nil }
    return trace
  }

  /// Returns the limits that nodes met during the interval.
  func recent(_ status: StatusDocument?) -> [Bottleneck] {
    status?.bottlenecks?.filter { Double($0.secondsAgo ?? 0) <= after.time - before.time } ?? []
  }

  /// Prints a warning if an outage of the metadata server left a gap in the data.
  private func warnAboutGaps() {
    if isCutShort {
      printError("the metadata server did not answer at the end; earlier data was kept")
    } else if outageSeconds > 0 {
      printError(
        "the metadata server did not answer for \(Int(outageSeconds.rounded(.up))) s; reads from "
          + "that period are missing")
    }
  }

  /// The time at which the last known read ended.
  private var lastTime: Double {
    documents.lazy.flatMap(\.reads).map { $0.time + $0.seconds }.max() ?? 0
  }

  /// The server did not respond before the deadline.
  private struct Unreachable: Error {}

  /// Retries a request until it succeeds or `end` is reached, to ride out a server restart.
  private mutating func ask<Document>(
    until end: ContinuousClock.Instant, _ progress: ProgressLine, _ interrupt: Interrupt,
    _ question: () async -> Document?
  ) async throws -> Document {
    if let response = await question() { return response }
    files.resetServerIDs()
    let start = ContinuousClock.now
    defer { outageSeconds += (ContinuousClock.now - start) / .seconds(1) }
    while ContinuousClock.now < end {
      let seconds = Int((ContinuousClock.now - start) / .seconds(1))
      progress.show("no response from the metadata server for \(seconds) s; retrying")
      try await interrupt.sleep(.milliseconds(500))
      if let response = await question() { return response }
    }
    throw Unreachable()
  }

  private mutating func fetchNext(
    _ live: LiveOptions, until end: ContinuousClock.Instant, _ progress: ProgressLine,
    _ interrupt: Interrupt
  ) async throws -> ReadsDocument {
    let next = next
    var response = try await ask(until: end, progress, interrupt) {
      await live.readsIfReachable(after: next)
    }
    self.next = response.next
    files.renumber(&response)
    documents.append(response)
    return response
  }

  private mutating func take(
    _ live: LiveOptions, for duration: Duration, _ progress: ProgressLine, _ interrupt: Interrupt
  ) async throws {
    let end = ContinuousClock.now + duration
    var count = 0
    while ContinuousClock.now < end, !interrupt.hasFired {
      let response = try await fetchNext(live, until: end, progress, interrupt)
      count += response.reads.count
      let left = max(.zero, end - ContinuousClock.now)
      progress.show("\(count) reads, \(Int(left / .seconds(1))) s left")
      // Poll again immediately if the server has more reads queued.
      if response.reads.isEmpty || response.left == 0 {
        try await interrupt.sleep(min(left, .seconds(1)))
      }
    }
  }

  /// Collects the reads from the interval that peers have not reported yet.
  private mutating func finish(
    _ live: LiveOptions, _ progress: ProgressLine, _ interrupt: Interrupt
  ) async throws {
    let start = ContinuousClock.now
    let latest = start + Self.timeout * 2
    after = try await ask(until: latest, progress, interrupt) { await live.countsIfReachable() }
    let end = after.time
    while true {
      let response = try await fetchNext(live, until: latest, progress, interrupt)
      let waited = ContinuousClock.now - start
      if response.left == 0, waited > .seconds(max(2.5, Double(before.peers.count) / 100)) { break }
      guard waited < Self.timeout * 2 else { break }
      progress.show("collecting the last reads: \(response.left) left")
      if response.reads.isEmpty { try await Task.sleep(for: .milliseconds(500)) }
    }
    after = try await ask(until: latest, progress, interrupt) { await live.countsIfReachable() }
    for index in documents.indices {
      documents[index].reads.removeAll { $0.time < before.time || $0.time > end }
    }
  }
}
