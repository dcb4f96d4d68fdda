import Placement
import Settings
import Testing

@testable import Simulation

@Suite struct RecordingTests {
  private static let first = """
    {"files":{"block_bytes":262144,"trace_compresses":2},"mds":{"rack":"rack-2"},\
    "readers":{"read_ahead":"4MiB"},"recorded":{"reads":2,"seconds":60},\
    "topology":{"link":{"down":"1000000bit","up":"1000000bit"},"nodes":[\
    {"name":"x","rack":"r1","zone":"a","up":"8000bit"},{"name":"y","rack":"r1","zone":"b"},\
    {"name":"z","rack":"r1","zone":"a"}]}}
    """
  private static let reads = [
    #"{"file":"f","from":"mds","length":300000,"offset":0,"peer":1,"seconds":0.1,"time":0.5}"#,
    #"{"file":"g","from":"peer-1","length":10,"offset":5,"peer":3,"seconds":0.1,"time":1}"#,
  ]

  @Test("a recording is a complete scenario with machines, racks and timed reads")
  func whole() throws {
    let scenario = try scenario(([Self.first] + Self.reads).joined(separator: "\n") + "\n")
    #expect(scenario.topology.nodes.map(\.name) == ["mds", "x", "y", "z"])
    #expect(scenario.topology.nodes.map(\.rack) == [1, 0, 1, 0])
    #expect(scenario.topology.racks.map(\.zone) == [0, 1])
    #expect(scenario.topology.nodes[1].link == LinkRates(up: 1000, down: 125_000))
    let workload = Workload(scenario, seed: 1)
    #expect(workload.plans.map(\.steps.count) == [0, 2, 0, 1])
    #expect(workload.files.files.map(\.bytes) == [300_000, 15])
  }

  @Test("data that a peer fetched only for others does not count as its own read")
  func others() throws {
    let others =
      #"{"file":"f","from":"mds","length":9,"offset":0,"others":true,"peer":2,"time":0.5}"#
    let first = Self.first.replacing(#""reads":2"#, with: #""reads":3"#)
    let scenario = try scenario(([first, others] + Self.reads).joined(separator: "\n") + "\n")
    #expect(Workload(scenario, seed: 1).plans.map(\.steps.count) == [0, 2, 0, 1])
  }

  /// Returns a recording in which the second peer reads a block at each of these offsets.
  private func recording(_ reads: [(block: Int, time: Double, began: Double)]) throws -> Scenario {
    let lines = reads.map {
      #"{"file":"f","length":262144,"offset":\#($0.block << 18),"peer":2,"#
        + #""time":\#($0.time),"began":\#($0.began),"seconds":1.1}"#
    }
    let first = Self.first.replacing(#""reads":2"#, with: #""reads":\#(reads.count)"#)
    return try scenario(([first] + lines).joined(separator: "\n") + "\n")
  }

  @Test("reads that a client sent together are replayed in the order of the file")
  func order() throws {
    let scenario = try recording([(2, 0, 0), (1, 0, 0.01), (3, 0, 0.02), (0, 0, 0.5)])
    #expect(Workload(scenario, seed: 1).plans[2].steps.map(\.block) == [1, 2, 3, 0])
  }

  @Test("a program's own time is added to its waits")
  func ownTime() throws {
    let scenario = try recording([(0, 0, 0), (1, 1, 2.1), (2, 2, 4.2)])
    let report = StormReport(Workload(scenario, seed: 1).run(Policy()).counters)
    let ratio = try #require(report.makespanSeconds) / #require(scenario.recordedSeconds)
    #expect(Scenario.tolerance.contains(ratio))
  }

  @Test("a truncated recording is reported with the line number")
  func truncated() {
    let cut = [Self.first, Self.reads[0]].joined(separator: "\n") + "\n"
    #expect(
      scenarioProblems(cut) == [
        "s.yml:2: found the end after 1 reads, expected 2 reads, as the first line says: is "
          + "the file cut off?"
      ])
    let torn = [Self.first, Self.reads[0], String(Self.reads[1].prefix(40))]
    #expect(
      scenarioProblems(torn.joined(separator: "\n")).map { $0.prefix(27) } == [
        "s.yml:3: found another line"
      ])
  }

  @Test("JSON lines without a recording header are rejected with an explanation")
  func foreign() {
    let problems = scenarioProblems(Self.reads.joined(separator: "\n"))
    #expect(problems.count == 1)
    #expect(problems.first?.hasPrefix("s.yml:1: found JSON lines without a recording") == true)
  }

  @Test("a topology cannot have both a peer count and a list of nodes")
  func both() {
    let text = """
      topology: {peers: 2, nodes: [{name: a}]}
      files:
        list: [{name: a, size: 1MiB}]
      """
    #expect(
      scenarioProblems(text) == [
        "s.yml:1: topology.peers: invalid value '2', expected either this key or 'nodes'"
      ])
  }
}
