import Foundation
import Testing

@testable import Benchmarks
@testable import LoadGenerator

/// A storm of four peers on 8 Mbit/s links, which carry a million bytes per second.
enum Sample {
  static func setup(rackCount: Int = 1) -> StormSetup {
    StormSetup(
      peerCount: 4, linkRate: 8_000_000, rackCount: rackCount, rackRate: 4_000_000,
      pattern: "barrier", files: "random", fileCount: 2, uncompressedBytes: 2_000_000,
      storedBytes: 1_000_000, blockBytes: 1 << 18, readBytes: 1 << 17, readAhead: 4, seed: 1)
  }

  static func reader(_ name: String, seconds: Double, longestMilliseconds: Int = 10)
    -> ReaderResult
  {
    var latency = LatencyHistogram()
    latency.record(.milliseconds(1))
    latency.record(.milliseconds(longestMilliseconds))
    var counters = PnfsClient.Counters()
    counters.dataServerBytes = 1_500_000
    counters.metadataServerBytes = 500_000
    return ReaderResult(
      name: name, bytes: 2_000_000, files: 2, seconds: seconds, fileSeconds: [1, seconds],
      latency: latency, longestSilenceSeconds: 0.25, cpuSeconds: 0.1, counters: counters)
  }

  static func peer(
    _ number: Int, seconds: Double? = 1, start: Double = 0,
    fate: StormMeasurement.Fate = .unharmed, received: Int = 1_000_000, sent: Int = 750_000,
    counters: [String: Int] = [:], longestMilliseconds: Int = 10
  ) -> StormMeasurement.Peer {
    var interface = InterfaceTable.Counters()
    interface.receivedBytes = received
    interface.sentBytes = sent
    return StormMeasurement.Peer(
      name: "peer\(number)", rack: 1, linkRate: 8_000_000, fate: fate, startSeconds: start,
      reader: seconds.map {
        reader("peer\(number)", seconds: $0, longestMilliseconds: longestMilliseconds)
      },
      interface: interface, counters: counters, cpuSeconds: 0.2)
  }

  static func measurement(_ peers: [StormMeasurement.Peer]) -> StormMeasurement {
    var interface = InterfaceTable.Counters()
    interface.sentBytes = 1_200_000
    return StormMeasurement(
      peers: peers,
      mds: StormMeasurement.Server(
        interface: interface, counters: ["blocks_stored_bytes": 1_000_000, "read_bytes": 50_000],
        cpuSeconds: 0.8),
      samples: [
        .init(seconds: 0, mdsSentBytes: 0, peersSentBytes: 0, readBytes: 0),
        .init(seconds: 0.5, mdsSentBytes: 250_000, peersSentBytes: 1_000_000, readBytes: 1),
        .init(seconds: 1, mdsSentBytes: 1_200_000, peersSentBytes: 1_000_000, readBytes: 2),
      ], coreCount: 2)
  }
}

@Suite struct StormMetricsTests {
  private func metrics(
    _ peers: [StormMeasurement.Peer], _ setup: StormSetup = Sample.setup(),
    _ change: (inout StormMeasurement) -> Void = { _ in }
  ) -> [String: Metric] {
    var measurement = Sample.measurement(peers)
    change(&measurement)
    return Dictionary(
      uniqueKeysWithValues: StormMetrics(setup, measurement).all.map { ($0.key, $0) })
  }

  private func isNear(_ value: Double?, _ expected: Double) -> Bool {
    value.map { abs($0 - expected) < 1e-6 } ?? false
  }

  @Test("the makespan is the last finish time, and the bound is stored bytes over bandwidth")
  func makespan() {
    let all = metrics([1, 1.5, 2, 1].enumerated().map { Sample.peer($0 + 1, seconds: $1) })
    #expect(isNear(all["makespan_seconds"]?.value, 2))
    #expect(isNear(all["bound_seconds"]?.value, 1))
    #expect(isNear(all["makespan_to_bound"]?.value, 2))
    #expect(isNear(all["makespan_to_plain_bound"]?.value, 1))
  }

  @Test("staggered readers raise the bound and are timed from their own start")
  func stagger() {
    let all = metrics([Sample.peer(1), Sample.peer(2, seconds: 1.1, start: 3)])
    #expect(isNear(all["makespan_seconds"]?.value, 4.1))
    #expect(isNear(all["bound_seconds"]?.value, 4))
    #expect(isNear(all["finish_p99_to_p50"]?.value, 1.1))
  }

  @Test("a low-bandwidth link between racks sets the bound")
  func racks() {
    let all = metrics([Sample.peer(1)], Sample.setup(rackCount: 2)) {
      $0.rackLinkBytes = [1_100_000]
    }
    #expect(isNear(all["bound_seconds"]?.value, 2))
    #expect(isNear(all["rack_link_ratio"]?.value, 1.1))
    #expect(metrics([Sample.peer(1)])["rack_link_ratio"] == nil)
  }

  @Test("egress is reported from both the link's and the server's counters")
  func egress() {
    let all = metrics([Sample.peer(1)])
    #expect(isNear(all["mds_egress_ratio"]?.value, 1.2))
    #expect(isNear(all["mds_daemon_ratio"]?.value, 1.05))
    let unknown = metrics([Sample.peer(1)]) { $0.mds.counters = [:] }
    #expect(unknown["mds_daemon_ratio"]?.value == nil)
  }

  @Test("duplicates are reported for the worst peer, and only if every peer counts them")
  func duplicates() {
    let counted = metrics([
      Sample.peer(1, counters: ["duplicate_block_bytes": 1000]),
      Sample.peer(2, counters: ["duplicate_block_bytes": 30_000]),
    ])
    #expect(isNear(counted["duplicate_share"]?.value, 0.03))
    #expect(counted["received_block_ratio"]?.value == nil)
    let received = metrics([
      Sample.peer(1, counters: ["received_block_bytes": 1_000_000]),
      Sample.peer(2, counters: ["received_block_bytes": 1_100_000]),
    ])
    #expect(isNear(received["received_block_ratio"]?.value, 1.05))
    let partly = metrics([
      Sample.peer(1, counters: ["duplicate_block_bytes": 1000]), Sample.peer(2),
    ])
    #expect(partly["duplicate_share"]?.value == nil)
  }

  @Test("receive overhead and upload balance are computed from link counters")
  func links() {
    let all = metrics([
      Sample.peer(1, received: 1_100_000, sent: 500_000),
      Sample.peer(2, received: 1_300_000, sent: 1_500_000),
    ])
    #expect(isNear(all["excess_share"]?.value, 0.2))
    #expect(isNear(all["upload_max_to_mean"]?.value, 1.5))
    #expect(isNear(all["data_server_share"]?.value, 0.75))
  }

  @Test("faulty peers are excluded from the aggregates and reported separately")
  func faults() {
    let all = metrics([
      Sample.peer(1, longestMilliseconds: 400),
      Sample.peer(2, seconds: 9, fate: .killed, received: 9_000_000, longestMilliseconds: 8000),
      Sample.peer(3, seconds: 5, fate: .slow), Sample.peer(4, seconds: nil, fate: .stopped),
    ])
    #expect(isNear(all["makespan_seconds"]?.value, 1))
    #expect(isNear(all["excess_share"]?.value, 0))
    #expect(isNear(all["read_longest_seconds"]?.value, 0.4))
    #expect(isNear(all["peer2_killed_seconds"]?.value, 9))
    #expect(isNear(all["peer3_slow_seconds"]?.value, 5))
    #expect(all["peer4_stopped_seconds"]?.value == nil)
  }

  @Test("there is no makespan if a reader did not finish")
  func unfinished() {
    let all = metrics([Sample.peer(1), Sample.peer(2, seconds: nil)])
    #expect(all["makespan_seconds"]?.value == nil)
  }

  @Test("the MDS egress for a late joiner is reported")
  func late() {
    let all = metrics([Sample.peer(1), Sample.peer(2, start: 5, fate: .late)]) {
      $0.lateMDSSentBytes = 10_000
    }
    #expect(isNear(all["late_mds_share"]?.value, 0.01))
    #expect(isNear(all["makespan_seconds"]?.value, 1))
  }

  @Test("CPU utilization covers all programs")
  func processors() {
    let all = metrics([Sample.peer(1), Sample.peer(2)])
    #expect(isNear(all["cpu_share"]?.value, 1.4 / 2))
  }

  @Test("memory is reported for the peer that used the most")
  func memory() {
    var peers = [Sample.peer(1), Sample.peer(2)]
    peers[0].overheadBytes = 100
    peers[1].overheadBytes = 200
    #expect(metrics(peers)["peer_overhead_bytes"]?.value == 200)
  }

  @Test("percentiles use the nearest-rank method")
  func percentile() {
    #expect(StormMetrics.percentile([], 0.5) == nil)
    #expect(StormMetrics.percentile([3], 0.99) == 3)
    #expect(StormMetrics.percentile([1, 2, 3, 4], 0.5) == 2)
    #expect(StormMetrics.percentile([1, 2, 3, 4], 0.99) == 4)
  }
}

@Suite struct MetricTests {
  @Test("medians across runs ignore unknown values")
  func medians() {
    func run(_ value: Double?) -> [Metric] { [Metric("a", "A", value, .ratio)] }
    #expect(Metric.medians([run(3), run(1), run(2)])[0].value == 2)
    #expect(Metric.medians([run(3), run(nil), run(2)])[0].value == 2.5)
    #expect(Metric.medians([run(nil)])[0].value == nil)
    #expect(Metric.medians([]).isEmpty)
  }

  @Test("the table shows each value in its unit")
  func table() {
    let lines = Metric.table([
      Metric("a", "a", 1.05, .ratio), Metric("b", "b", 0.5, .share), Metric("c", "c", nil, .bytes),
      Metric("d", "d", .infinity, .seconds),
    ])
    #expect(
      lines.map { $0.split(separator: " ").last } == ["1.05", "50.00%", "unknown", "unknown"])
  }
}

@Suite struct StormReportTests {
  private static let report = StormReport(
    setup: Sample.setup(),
    runs: [
      Sample.measurement([Sample.peer(1), Sample.peer(2)]),
      Sample.measurement([Sample.peer(1, seconds: 3), Sample.peer(2)]),
    ])

  @Test("the JSON is one line with the setup, the medians and every run's results")
  func json() throws {
    let bytes = try Self.report.json()
    #expect(bytes.count { $0 == UInt8(ascii: "\n") } == 1)
    let document = try #require(
      try JSONSerialization.jsonObject(with: Data(bytes)) as? [String: Any])
    #expect(document["benchmark"] as? String == "storm")
    let metrics = try #require(document["figures"] as? [String: Double])
    #expect(metrics["makespan_seconds"] == 2)
    #expect(metrics["duplicate_share"] == nil)
    let runs = try #require(document["runs"] as? [[String: Any]])
    #expect(runs.count == 2)
    let measurement = try #require(runs[1]["measurement"] as? [String: Any])
    #expect((measurement["peers"] as? [Any])?.count == 2)
    let setup = try #require(document["setup"] as? [String: Any])
    #expect(setup["stored_bytes"] as? Int == 1_000_000)
  }

  @Test("a measurement round-trips through JSON")
  func measurement() throws {
    let measurement = Sample.measurement([Sample.peer(1), Sample.peer(2, fate: .killed)])
    let data = try JSONEncoder().encode(measurement)
    #expect(try JSONDecoder().decode(StormMeasurement.self, from: data) == measurement)
  }

  @Test("a run is complete when all readers of unpaused peers have finished")
  func complete() {
    func report(_ peer: StormMeasurement.Peer) -> StormReport {
      StormReport(setup: Sample.setup(), runs: [Sample.measurement([Sample.peer(1), peer])])
    }
    #expect(report(Sample.peer(2)).isComplete)
    #expect(!report(Sample.peer(2, seconds: nil)).isComplete)
    #expect(!report(Sample.peer(2, seconds: nil, fate: .killed)).isComplete)
    #expect(report(Sample.peer(2, seconds: nil, fate: .stopped)).isComplete)
  }

  @Test("the text shows the setup and the number of runs")
  func text() {
    let text = Self.report.text
    #expect(text.hasPrefix("4 peers, 8mbit links, barrier; random: 2 files"))
    #expect(text.contains("medians of 2 runs"))
    #expect(text.contains("MDS egress on its link / stored bytes"))
  }
}
