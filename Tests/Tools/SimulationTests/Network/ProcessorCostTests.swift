import Testing

@testable import Simulation

/// Checks simulated times against hand calculations.
@Suite struct ProcessorCostTests {
  /// Three nodes with 100 Gbit/s links, of which only node 1 has a CPU cost.
  private func cluster(_ cost: ProcessorCost?) -> Cluster<ProbeNode> {
    let link = LinkRates(up: 12_500_000_000, down: 12_500_000_000)
    var topology = Topology.oneRack(nodeCount: 3, link: link)
    topology.nodes[1].processor = cost
    return Cluster.probes(topology)
  }

  @Test("without a CPU cost, one connection carries 100 Gbit/s")
  func lineRate() throws {
    var cluster = cluster(nil)
    cluster.send(1, bytes: 125_000_000, from: 0, to: 1)
    cluster.run(until: .seconds(1))
    let arrival = try #require(cluster.arrival(1, at: 1))
    #expect(arrival.isNear(.microseconds(10_100), within: .microseconds(10)))
  }

  @Test("sending and receiving share a node's cores", arguments: [1, 4])
  func shared(cores: Int) throws {
    var cluster = cluster(
      ProcessorCost(cores: cores, sendPerGiB: .seconds(16), receivePerGiB: .seconds(48)))
    for number in 1...256 {
      cluster.send(number, bytes: 64 << 10, from: 0, to: 1)
      cluster.send(number, bytes: 64 << 10, from: 1, to: 2)
    }
    cluster.run(until: .seconds(2))
    for arrival in [cluster.arrival(256, at: 1), cluster.arrival(256, at: 2, from: 1)] {
      #expect(try #require(arrival).isNear(.seconds(1) / cores, within: .milliseconds(5)))
    }
  }

  @Test(
    "a serial stage limits the data that passes through it, however many cores there are",
    arguments: [
      (ProcessorCost.Stage.clientLoop, 1, 0), (.downloadLoop, 1, 0), (.diskWriter, 1, 0),
      (.uploadLoop, 0, 1), (.exchangeLock, 2, 2), (.controlLoop, 2, 2),
    ])
  func serial(stage: ProcessorCost.Stage, receiving: Int, sending: Int) throws {
    var cluster = cluster(ProcessorCost(cores: 64, serialPerGiB: [stage: .seconds(64)]))
    cluster.send(1, bytes: 16 << 20, from: 0, to: 1)
    cluster.send(1, bytes: 16 << 20, from: 1, to: 2)
    cluster.run(until: .seconds(3))
    let received = try #require(cluster.arrival(1, at: 1))
    let sent = try #require(cluster.arrival(1, at: 2, from: 1))
    #expect(received.isNear(.seconds(receiving), within: .milliseconds(10)))
    #expect(sent.isNear(.seconds(sending), within: .milliseconds(10)))
  }

  @Test("serial stages overlap, and the report names the slowest")
  func pipeline() throws {
    let text = """
      topology:
        peers: 1
        link: {up: 10Gbit, down: 10Gbit}
        cpu: {cores: 64, serial_per_gib: {client_loop: 48s, disk_writer: 64s, exchange_lock: 32s}}
      files: {list: [{name: a, size: 16MiB}]}
      """
    let report = StormReport(Workload(try scenario(text), seed: 1).runWithoutPeers().counters)
    #expect(report.narrowestLink == "peer-1 disk_writer")
    #expect(report.boundSeconds == 1)
    let ratio = try #require(report.makespanOverBound)
    #expect(ratio >= 1 && ratio < 1.25, "\(ratio)")
  }

  @Test("each message is charged once, whatever its size", arguments: [100, 100_000])
  func messages(bytes: Int) throws {
    var cluster = cluster(ProcessorCost(cores: 2, perMessage: .milliseconds(1)))
    for number in 1...100 { cluster.send(number, bytes: bytes, from: 1, to: 2) }
    cluster.run(until: .seconds(1))
    let arrival = try #require(cluster.arrival(100, at: 2, from: 1))
    #expect(arrival.isNear(.milliseconds(50), within: .milliseconds(1)))
  }

  @Test("handshakes queue for the cores, and each connection pays once")
  func handshakes() throws {
    var cluster = cluster(ProcessorCost(cores: 1, perHandshake: .milliseconds(10)))
    for source in [0, 2, 2] { cluster.send(source, bytes: 1, from: source, to: 1) }
    cluster.run(until: .seconds(1))
    let arrival = try #require(cluster.arrival(2, at: 1, from: 2))
    #expect(arrival.isNear(.milliseconds(20), within: .milliseconds(1)))
    #expect(cluster.traffic(of: 1).cpuNanoseconds == 20_000_000)
  }

  @Test("more cores do not speed up the verification of one message")
  func latency() throws {
    var cluster = cluster(ProcessorCost(cores: 1000, receivePerGiB: .seconds(1024)))
    cluster.send(1, bytes: 1 << 20, from: 0, to: 1)
    cluster.run(until: .seconds(2))
    #expect(try #require(cluster.arrival(1, at: 1)).isNear(.seconds(1), within: .milliseconds(2)))
  }

  @Test(
    "the report's minimum accounts for the slowest processor",
    arguments: [("1s", "peer-1 CPU", 0.5), ("256s", "mds CPU", 2.0)])
  func bound(send: String, narrowest: String, seconds: Double) throws {
    let text = """
      topology: {peers: 1, link: {up: 10Gbit, down: 10Gbit}, cpu: {cores: 2, receive_per_gib: 64s}}
      mds: {cpu: {send_per_gib: \(send)}}
      files: {list: [{name: a, size: 16MiB}]}
      """
    let report = StormReport(Workload(try scenario(text), seed: 1).runWithoutPeers().counters)
    #expect(report.narrowestLink == narrowest)
    #expect(report.boundSeconds == seconds)
    let ratio = try #require(report.makespanOverBound)
    #expect(ratio >= 1 && ratio < 1.25, "\(ratio)")
  }

  @Test("invalid CPU costs are refused", arguments: ["cores: 0", "per_message: 2h", "speed: 1"])
  func invalid(entry: String) {
    #expect(scenarioProblems(minimalScenario + "\nmds: {cpu: {\(entry)}}").count == 1)
  }

  @Test("the scenarios for fast links load", arguments: [10, 100])
  func examples(gigabits: Int) throws {
    let scenario = try Scenario.load(file: "\(scenarioFolder)/storm-1000-\(gigabits)gbit.yml")
    #expect(scenario.peers.count == 1000)
    #expect(scenario.topology.nodes[0].link.up == gigabits * 125_000_000)
    #expect(scenario.topology.nodes.allSatisfy { $0.processor != nil })
  }
}
