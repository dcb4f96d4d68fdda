/// Derives a storm's results from its raw measurements.
public struct StormMetrics: Sendable {
  private let setup: StormSetup
  private let measurement: StormMeasurement

  public init(_ setup: StormSetup, _ measurement: StormMeasurement) {
    self.setup = setup
    self.measurement = measurement
  }

  /// The peers without an injected fault. Aggregate results cover only these.
  private var peers: [StormMeasurement.Peer] {
    measurement.peers.filter { $0.fate == .unharmed }
  }

  private var stored: Double { Double(setup.storedBytes) }

  private func ratio(_ value: Double, to divisor: Double) -> Double? {
    divisor > 0 ? value / divisor : nil
  }

  // MARK: Times

  /// The time from the first reader's start to the last one's end, or nil if a reader did not
  /// finish.
  public var makespan: Double? {
    var ends: [Double] = []
    for peer in peers {
      guard let reader = peer.reader else { return nil }
      ends.append(peer.startSeconds + reader.seconds)
    }
    return ends.max()
  }

  /// Returns the lower bound on the makespan: the last reader's start time plus the time to send
  /// all data once over the slowest link.
  /// - Parameter bytes: the total size of the data on the wire.
  func bound(_ bytes: Int) -> Double {
    (peers.map(\.startSeconds).max() ?? 0) + Double(bytes) / setup.narrowestBytesPerSecond
  }

  /// Each reader's duration in seconds, sorted.
  private var durations: [Double] { peers.compactMap(\.reader?.seconds).sorted() }

  /// Returns a percentile by the nearest-rank method.
  static func percentile(_ sorted: [Double], _ share: Double) -> Double? {
    guard !sorted.isEmpty else { return nil }
    let rank = Int((share * Double(sorted.count)).rounded(.up))
    return sorted[min(max(rank, 1), sorted.count) - 1]
  }

  // MARK: Bytes

  /// Returns the sum of a counter over the peers, or nil unless all of them report it.
  private func sum(_ counter: String) -> Double? {
    var total = 0
    for peer in peers {
      guard let value = peer.counters[counter] else { return nil }
      total += value
    }
    return peers.isEmpty ? nil : Double(total)
  }

  /// The largest fraction of the data that any peer received twice, according to its own counters.
  private var duplicateShare: Double? {
    var largest = 0.0
    for peer in peers {
      guard let value = peer.counters["duplicate_block_bytes"] else { return nil }
      largest = max(largest, Double(value) / max(1, stored))
    }
    return peers.isEmpty ? nil : largest
  }

  /// The mean payload that a peer's link received beyond one copy of the data, as a fraction of the
  /// data. It includes lookups, opens, grants, gossip and reads from the MDS.
  private var excessShare: Double? {
    let excess = peers.map { Double($0.interface.receivedPayloadBytes) - stored }
    return ratio(excess.reduce(0, +), to: stored * Double(peers.count))
  }

  private var uploads: [Double] { peers.map { Double($0.interface.sentPayloadBytes) } }

  private var mdsDaemonBytes: Double? {
    guard let blocks = measurement.mds.counters["blocks_stored_bytes"],
      let reads = measurement.mds.counters["read_bytes"]
    else { return nil }
    return Double(blocks + reads)
  }

  /// The CPU time of all programs as a fraction of the available CPU time.
  private var processorShare: Double? {
    let peers = measurement.peers.map { $0.cpuSeconds + ($0.reader?.cpuSeconds ?? 0) }
    let used = peers.reduce(measurement.mds.cpuSeconds, +)
    // Slow and paused peers finish after the measurement has ended.
    let end = measurement.peers.filter { $0.fate != .slow && $0.fate != .stopped }
      .compactMap { peer in peer.reader.map { peer.startSeconds + $0.seconds } }.max()
    return end.flatMap { ratio(used, to: $0 * Double(measurement.coreCount)) }
  }

  private var latency: LatencyHistogram {
    var all = LatencyHistogram()
    for peer in peers {
      if let reader = peer.reader { all.add(reader.latency) }
    }
    return all
  }

  // MARK: Results

  /// All results, in display order.
  public var all: [Metric] {
    guard setup.rival == nil else {
      return timeMetrics + (byteMetrics + resourceMetrics).filter { Self.external.contains($0.key) }
    }
    return timeMetrics + byteMetrics + latencyMetrics + faultMetrics + resourceMetrics + idleMetrics
  }

  /// The keys of the results that come from the kernel's counters, and so exist for any program.
  private static let external: Set<String> = [
    "mds_egress_ratio", "excess_share", "upload_max_to_mean", "upload_mean_bytes",
    "rack_link_ratio", "cpu_share", "peer_cpu_seconds",
  ]

  private var idleMetrics: [Metric] {
    guard let idle = measurement.idle else { return [] }
    return [
      Metric("idle_wakeups", "wake-ups of an idle peer per second", idle.wakeups, .ratio),
      Metric("idle_cpu_seconds", "CPU time of an idle peer per second", idle.cpu, .seconds),
      Metric("idle_sockets", "TCP sockets of an idle peer", idle.sockets, .ratio),
    ]
  }

  private var resourceMetrics: [Metric] {
    [
      Metric("cpu_share", "CPU utilization", processorShare, .share),
      Metric(
        "peer_cpu_seconds", "CPU time of a peer, mean",
        ratio(peers.map(\.cpuSeconds).reduce(0, +), to: Double(peers.count)), .seconds),
      Metric(
        "refused_readers", "readers that also read from the MDS",
        Double(peers.count { $0.reader?.counters.metadataServerBytes ?? 0 > 0 }), .number),
      Metric(
        "peer_idle_bytes", "resident memory of a peer before the storm, max",
        peers.compactMap(\.idleBytes).max().map { Double($0) }, .bytes),
      Metric(
        "peer_overhead_bytes", "peak memory of a peer beyond its RAM tier, max",
        peers.compactMap(\.overheadBytes).max().map { Double($0) }, .bytes),
    ]
  }

  private var timeMetrics: [Metric] {
    let bound = bound(setup.storedBytes)
    let plainBound = self.bound(setup.uncompressedBytes)
    let (p50, p99) = (Self.percentile(durations, 0.5), Self.percentile(durations, 0.99))
    return [
      Metric("makespan_seconds", "makespan", makespan, .seconds),
      Metric("bound_seconds", "lower bound (stored bytes / slowest link)", bound, .seconds),
      Metric(
        "makespan_to_bound", "makespan / bound", makespan.flatMap { ratio($0, to: bound) }, .ratio),
      Metric(
        "makespan_to_plain_bound", "makespan / uncompressed bound",
        makespan.flatMap { ratio($0, to: plainBound) }, .ratio),
      Metric("finish_p50_seconds", "reader duration, p50", p50, .seconds),
      Metric("finish_p99_seconds", "reader duration, p99", p99, .seconds),
      Metric(
        "finish_p99_to_p50", "reader duration, p99 / p50",
        p50.flatMap { p50 in p99.flatMap { ratio($0, to: p50) } }, .ratio),
    ]
  }

  private var byteMetrics: [Metric] {
    let egress = Double(measurement.mds.interface.sentBytes)
    let isLate = measurement.lateMDSSentBytes != nil
    let mean = ratio(uploads.reduce(0, +), to: Double(uploads.count))
    let readers = measurement.peers.compactMap(\.reader?.counters)
    let fromServers = readers.reduce(0) { $0 + $1.dataServerBytes }
    let fromMDS = readers.reduce(0) { $0 + $1.metadataServerBytes }
    var metrics = [
      Metric(
        "mds_egress_ratio", "MDS egress on its link / stored bytes", ratio(egress, to: stored),
        .ratio),
      Metric(
        "mds_daemon_ratio", "MDS egress by its counters / stored bytes",
        mdsDaemonBytes.flatMap { ratio($0, to: stored) }, .ratio),
      Metric(
        "duplicate_share", "duplicate data per peer, max", duplicateShare, .share),
      Metric(
        "received_block_ratio", "blocks received by a peer / stored bytes, mean",
        sum("received_block_bytes").flatMap {
          ratio($0, to: stored * Double(peers.count))
        }, .ratio),
      Metric("excess_share", "receive overhead per peer, mean", excessShare, .share),
      Metric(
        "upload_max_to_mean", "upload per peer, max / mean",
        mean.flatMap { ratio(uploads.max() ?? 0, to: $0) }, .ratio),
      Metric("upload_mean_bytes", "upload per peer, mean", mean, .bytes),
      Metric("sent_block_bytes", "blocks sent by peers", sum("sent_block_bytes"), .bytes),
      Metric(
        "data_server_share", "read from peers rather than the MDS",
        ratio(Double(fromServers), to: Double(fromServers + fromMDS)), .share),
    ]
    if setup.rackCount > 1 {
      metrics.append(
        Metric(
          "rack_link_ratio", "inter-rack traffic, both directions / stored bytes",
          measurement.rackLinkBytes.max().flatMap { ratio(Double($0), to: stored) }, .ratio))
    }
    if isLate {
      metrics.append(
        Metric(
          "late_mds_share", "MDS egress for the late joiner / stored bytes",
          measurement.lateMDSSentBytes.flatMap { ratio(Double($0), to: stored) }, .share))
    }
    return metrics
  }

  private var latencyMetrics: [Metric] {
    let latency = latency
    func seconds(_ duration: Duration) -> Double? {
      latency.count > 0 ? duration / .seconds(1) : nil
    }
    return [
      Metric("read_p50_seconds", "READ latency, p50", seconds(latency.percentile(0.5)), .seconds),
      Metric("read_p99_seconds", "READ latency, p99", seconds(latency.percentile(0.99)), .seconds),
      Metric(
        "read_longest_seconds", "READ latency, max", seconds(latency.longest), .seconds),
      Metric(
        "silence_longest_seconds", "longest time without a reply",
        peers.compactMap(\.reader?.longestSilenceSeconds).max(), .seconds),
    ]
  }

  private var faultMetrics: [Metric] {
    measurement.peers.filter { $0.fate != .unharmed }.map { peer in
      Metric(
        "\(peer.name)_\(peer.fate.rawValue)_seconds", "\(peer.name), \(peer.fate.rawValue)",
        peer.reader?.seconds, .seconds)
    }
  }
}
