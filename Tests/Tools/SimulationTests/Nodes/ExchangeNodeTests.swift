import Support
import Testing

@testable import Simulation

/// Complete boot storms with the daemons' real block exchange, based on the example scenarios.
@Suite struct ExchangeNodeTests {
  private func storm(
    _ name: String, seed: UInt64 = 1, _ change: (inout Scenario) -> Void = { _ in }
  ) throws -> (report: StormReport, digest: UInt64) {
    var scenario = try Scenario.load(file: "\(scenarioFolder)/\(name).yml")
    change(&scenario)
    let (cluster, counters) = Workload(scenario, seed: seed).runWithExchange()
    return (StormReport(counters), cluster.trace.digest)
  }

  @Test("sixteen peers fetch one copy from the origin and upload similar amounts")
  func oneCopy() throws {
    let report = try storm("storm-16").report
    #expect(report.finishedCount == 16)
    #expect(report.mdsEgressOverUnique <= 1.02)
    #expect(report.duplicateFraction <= 0.002)
    let upload = try #require(report.uploadMaxOverMean)
    #expect(upload <= 1.25, "\(upload)")
    let spread = try #require(report.p99OverP50)
    #expect(spread <= 1.2, "\(spread)")
  }

  @Test("a link between racks carries each block about once")
  func racks() throws {
    let report = try storm("two-racks").report
    #expect(report.finishedCount == 16)
    #expect(report.mdsEgressOverUnique <= 1.02)
    let between = try #require(report.rackBytesOverUnique)
    #expect(between <= 1.02, "\(between)")
  }

  private func storm(text: String, seed: UInt64 = 1) throws -> StormReport {
    StormReport(Workload(try scenario(text), seed: seed).runWithExchange().counters)
  }

  @Test(
    "racks whose nodes start within two seconds converge on a single chain",
    arguments: [(2, 678_743), (2, 3), (4, 2)] as [(Int, UInt64)])
  func staggeredRacks(racks: Int, seed: UInt64) throws {
    let report = try storm(
      text: """
        topology:
          racks: \(racks)
          peers: \(16 / racks)
          link: {up: 100Mbit, down: 100Mbit}
          rack_link: {up: 400Mbit, down: 400Mbit}
          jitter: {rack: 50us}
        files: {generate: {count: 6, min_size: 16MiB}}
        readers: {read_ahead: 16MiB, in_flight: 64}
        arrival: {pattern: stagger, over: 2s}
        """, seed: seed)
    // The staggered start makes a ratio below 1.25 impossible.
    #expect(try #require(report.makespanOverBound) <= 1.55)
    #expect(report.mdsEgressOverUnique <= 1.02 && report.duplicateFraction <= 0.002)
  }

  @Test("a link that needs most of a second per block carries few blocks twice")
  func thinLink() throws {
    let report = try storm(
      text: """
        topology:
          racks: 2
          peers: 8
          link: {up: 100Mbit, down: 100Mbit}
          rack_link: {up: 3Mbit, down: 3Mbit}
        files: {generate: {count: 16, min_size: 4MiB}}
        limit: 5m
        """)
    #expect(report.finishedCount == 16 && report.mdsEgressOverUnique <= 1.02)
    // The rack first tries another parent and another importer, which repeats up to 8 blocks.
    #expect(try #require(report.rackBytesOverUnique) <= 1 + 8.0 / 256)
  }

  @Test("a distant zone causes no wait cycle and no extra origin egress")
  func farZone() throws {
    let report = try storm(
      text: """
        topology:
          zones: 2
          peers: 8
          link: {up: 100Mbit, down: 100Mbit}
          latency: {elsewhere: 50ms}
        gossip: wan
        arrival: {at: 30s}
        files: {generate: {count: 8, min_size: 8MiB}}
        """)
    #expect(report.finishedCount == 16 && report.mdsEgressOverUnique <= 1.02)
  }

  @Test("requests to a killed MDS are retried after it restarts")
  func originRestart() throws {
    let report = try storm(
      text: """
        topology: {peers: 16, link: {up: 100Mbit, down: 100Mbit}}
        gossip: lan
        files: {generate: {count: 8, min_size: 8MiB}}
        faults: [{at: 3s, what: kill, whom: mds}, {at: 5s, what: start, whom: mds}]
        limit: 60s
        """)
    #expect(report.finishedCount == 16)
  }

  @Test(
    "a lone reader on a fast link costs one more copy, but a storm or a slow link does not",
    arguments: [
      ("10Gbit", "5s", 2.0...2.02), ("10Gbit", "1s", 1...1.02), ("100Mbit", "30s", 1...1.06),
    ])
  func loneReader(link: String, delay: String, copies: ClosedRange<Double>) throws {
    let report = try storm(
      text: """
        topology: {peers: 2, link: {up: \(link), down: \(link)}}
        files: {list: [{name: a, size: 256MiB}]}
        arrival: {late: [{whom: peer-2, at: \(delay)}]}
        """)
    #expect(copies.contains(report.mdsEgressOverUnique))
  }

  @Test("a late joiner fetches nothing from the origin")
  func lateJoiner() throws {
    let report = try storm("late-joiner").report
    let fromOrigin = try #require(report.lateFromMDSFraction)
    #expect(fromOrigin <= 0.005, "\(fromOrigin)")
  }

  @Test(
    "a slow peer delays the others by about one second plus a tenth of the run",
    arguments: [(fileCount: 8, allowed: 1.45), (fileCount: 64, allowed: 1.15)])
  func slowPeer(fileCount: Int, allowed: Double) throws {
    let change = { (scenario: inout Scenario) in
      scenario.files.generator?.count = fileCount
      scenario.files.blockBytes = 128 << 10
    }
    let slowed = try #require(try storm("slow-peer", change).report.makespanSeconds)
    let even = try #require(
      try storm("slow-peer") {
        change(&$0)
        $0.faults = []
      }.report.makespanSeconds)
    #expect(slowed <= even * allowed, "\(slowed) s, \(even) s without")
  }

  /// With seed 23 the peer learns that it is slow before its tracker does. With seed 29 it is the
  /// seeder of the first file.
  @Test("a slow peer delays a 256 MiB storm by at most 10%", arguments: [23, 29])
  func slowPeerStepsAside(seed: UInt64) throws {
    let text = """
      topology: {peers: 16, link: {up: 100Mbit, down: 100Mbit}, jitter: {rack: 1ms}}
      gossip: lan
      files: {generate: {count: 16, min_size: 16MiB}}
      readers: {read_ahead: 16MiB, in_flight: 64}
      arrival: {at: 5s, pattern: stagger, over: 20ms}
      limit: 36s
      faults: [{at: 0s, what: rate, whom: peer-7, up: 10Mbit, down: 10Mbit}]
      """
    var scenario = try Scenario.read(Array(text.utf8), file: "slow.yml")
    func seconds() throws -> Double {
      let (_, counters) = Workload(scenario, seed: seed).runWithExchange()
      return try #require(StormReport(counters).makespanSeconds)
    }
    let slowed = try seconds()
    scenario.faults = []
    let even = try seconds()
    #expect(slowed <= even * 1.1, "\(slowed) s, \(even) s without")
  }

  /// The slow peer's place in the chains depends on the seed. It may be the seeder, or feed or
  /// supply the second rack. The storm takes 4.9 simulated seconds without it, and 43 at its rate.
  @Test(
    "a peer with a tenth of the usual bandwidth is bypassed, wherever it is",
    arguments: [("0s", "up", 6.3), ("6500ms", "up", 8.2), ("0s", "down", 7.6)])
  func slowLink(since: String, direction: String, limit: Double) throws {
    for peer in 1...8 {
      let report = try storm(
        text: """
          topology:
            racks: 2
            peers: 4
            link: {up: 50Mbit, down: 50Mbit}
            rack_link: {up: 50Mbit, down: 50Mbit}
            jitter: {rack: 1ms}
          gossip: lan
          files: {list: [{name: a, size: 24MiB}]}
          readers: {read_ahead: 16MiB, in_flight: 64}
          arrival: {at: 5s, pattern: stagger, over: 20ms}
          faults: [{at: \(since), what: rate, whom: peer-\(peer), \(direction): 5Mbit}]
          """, seed: UInt64(peer * 10))
      #expect(try #require(report.makespanSeconds) < limit, "peer \(peer)")
    }
  }

  @Test(
    "a slow peer with a head start delays the others only until it is detected",
    arguments: [Instant.zero, .seconds(4)])
  func slowSource(from moment: Instant) throws {
    let slowed = try #require(
      try storm("slow-first") { $0.faults[0].at = moment }.report.makespanSeconds)
    let even = try #require(try storm("slow-first") { $0.faults = [] }.report.makespanSeconds)
    #expect(slowed <= even + 4, "\(slowed) s, \(even) s without")
  }

  @Test("the other peers finish when peers are killed, paused and partitioned midway")
  func faults() throws {
    let report = try storm("killed-parent").report
    #expect(report.finishedCount >= report.expectedCount)
    #expect(report.mdsEgressOverUnique <= 1.3, "\(report.mdsEgressOverUnique)")
  }

  /// Peer 9 downloads all blocks for its rack. Peer 10 is the tracker of the file that the first
  /// readers have just started, and the next tracker is second to last on the ring.
  @Test(
    "a paused peer stalls no reader for as long as a second",
    arguments: [(racks: 2, peer: 9, milliseconds: 7500), (racks: 1, peer: 10, milliseconds: 13900)])
  func standstill(racks: Int, peer: Int, milliseconds: Int) throws {
    let text = """
      topology:
        racks: \(racks)
        peers: \(16 / racks)
        link: {up: 100Mbit, down: 100Mbit}
        jitter: {rack: 50us}
      files: {generate: {count: 12, min_size: 16MiB}}
      readers: {read_ahead: 16MiB, in_flight: 64}
      faults: [{at: \(milliseconds)ms, what: stop, whom: peer-\(peer)}]
      limit: 30s
      """
    let scenario = try Scenario.read(Array(text.utf8), file: "standstill.yml")
    let seed = UInt64(peer * 100_000 + milliseconds)
    let report = StormReport(Workload(scenario, seed: seed).runWithExchange().counters)
    #expect(try #require(report.longestStallAfterFailureSeconds) <= 0.6)
    #expect(try #require(report.makespanOverBound) <= 1.25)
  }

  @Test("a slow, a killed and a paused peer delay a tree of racks by at most 10%")
  func tree() throws {
    let even = try storm("four-racks") { $0.faults = [] }.report
    let harmed = try storm("four-racks").report
    let ratio = try #require(even.makespanOverBound)
    #expect(ratio <= 1.4)
    #expect(try #require(harmed.makespanOverBound) <= 1.1 * ratio)
    #expect(harmed.mdsEgressOverUnique <= 1.02)
    #expect(try #require(harmed.rackBytesOverUnique) <= 1.05)
  }

  @Test("the seed determines the trace of a storm")
  func deterministic() throws {
    let small = { (scenario: inout Scenario) in
      scenario.files.generator?.count = 2
      scenario.topology.jitter.sameRack = .microseconds(10)
    }
    let first = try storm("killed-parent", seed: 1, small).digest
    #expect(try storm("killed-parent", seed: 1, small).digest == first)
    #expect(try storm("killed-parent", seed: 2, small).digest != first)
  }

  @Test("a storm needs one copy from the origin even with 20% datagram loss")
  func loss() throws {
    let report = try storm("storm-16") { scenario in
      scenario.arrival.at = .seconds(20)
      scenario.faults = scenario.peers.map {
        Scenario.ScheduledFault(at: .zero, .loss(.up(.node($0)), probability: 0.2))
      }
    }.report
    #expect(report.finishedCount == 16)
    #expect(report.mdsEgressOverUnique <= 1.05)
  }

  @Test("a late joiner is limited by the disk speed of its sources")
  func slowDisks() throws {
    func seconds(readBytesPerSecond: Int) throws -> Double {
      var scenario = try Scenario.load(file: "\(scenarioFolder)/late-joiner.yml")
      scenario.files.generator?.count = 32
      scenario.faults = scenario.peers.map {
        .init(at: .seconds(80), .disk($0, DiskSpeed(readBytesPerSecond: readBytesPerSecond)))
      }
      let late = try #require(Workload(scenario, seed: 1).runWithExchange().counters.peers.last)
      return try #require(late.finishSeconds) - late.startSeconds
    }
    #expect(try seconds(readBytesPerSecond: 1 << 20) > 1.5 * seconds(readBytesPerSecond: 1 << 30))
  }
}
