import Foundation
import Placement
import Testing

@testable import Simulation

@Suite struct FlowRecordTests {
  @Test("every byte that a peer received is attributed to an uploader")
  func simulated() throws {
    var scenario = try Scenario.load(file: "\(scenarioFolder)/two-racks.yml")
    scenario.files.generator = nil
    scenario.files.list = [FileSet.File(name: "a", bytes: 4 << 20)]
    let (record, report) = FlowRecord.simulated(
      Workload(scenario, seed: 1), Policy(), title: "a")
    #expect(record.peers.count == 16)
    #expect(record.finishSeconds.count == report.finishedCount)
    for downloader in record.peers.indices {
      let bytes = record.sentByMDS[downloader] + record.given.reduce(0) { $0 + $1[downloader] }
      #expect(bytes >= 4 << 20)
    }
    let last = try #require(record.samples.last)
    #expect(last.mdsBytes >= 4 << 20)
    #expect(zip(record.samples, record.samples.dropFirst()).allSatisfy { $0.seconds <= $1.seconds })
  }

  @Test("a progress callback does not affect the run and sees it complete")
  func watched() throws {
    var scenario = try Scenario.load(file: "\(scenarioFolder)/two-racks.yml")
    scenario.files.generator = nil
    scenario.files.list = [FileSet.File(name: "a", bytes: 4 << 20)]
    let workload = Workload(scenario, seed: 1)
    var parts: [Double] = []
    let watched = workload.run(Policy(), part: { parts.append($0) }).cluster
    #expect(watched.trace.digest == workload.run(Policy()).cluster.trace.digest)
    #expect(parts == parts.sorted())
    #expect((parts.first, parts.last) == (0, 1))
  }

  @Test("a recording yields the traffic between nodes and the waits between reads")
  func recorded() throws {
    let text = """
      {"title": "two", "recorded": {"reads": 5}, "topology": {"peers": 2}, "files": {}}
      {"time": 0, "peer": 1, "file": "a", "offset": 0, "length": 100, "from": "mds", "seconds": 1}
      {"time": 0, "peer": 1, "file": "a", "offset": 100, "length": 100, "from": "mds", "seconds": 2}
      {"time": 0.5, "peer": 1, "file": "a", "offset": 0, "length": 9, "from": "here"}
      {"time": 1, "peer": 2, "file": "a", "offset": 0, "length": 50, "from": "peer-1", "seconds": 3}
      {"time": 1, "peer": 2, "file": "a", "offset": 0, "length": 7, "from": "mds", "others": true}

      """
    let record = try recorded(text)
    #expect(record.sentByMDS == [200, 7])
    #expect(record.given == [[0, 50], [0, 0]])
    #expect(record.finishSeconds == [2.5, 4])
    #expect(record.samples.last?.mdsBytes == 207)
    #expect(record.samples.last?.peerBytes == 50)
    #expect(try FlowRecord.recorded(file: "\(scenarioFolder)/storm-16.yml") == nil)
  }

  @Test("a long transfer is spread over its duration and counted at its compressed size")
  func spread() throws {
    let record = try recorded(
      """
      {"recorded": {"reads": 1}, "topology": {"peers": 1}, "files": {"trace_compresses": 2}}
      {"time": 0, "began": 2, "seconds": 8, "peer": 1, "file": "a", "offset": 0, "length": 1600, \
      "from": "mds"}

      """)
    #expect(record.sentByMDS == [800])
    #expect(record.samples.last?.mdsBytes == 800)
    // 100 bytes per second, sampled every 0.1 s.
    let steps = zip(record.samples, record.samples.dropFirst()).map { $1.mdsBytes - $0.mdsBytes }
    #expect(steps.allSatisfy { $0 <= 11 } && steps.prefix(19).allSatisfy { $0 == 0 })
  }

  private func recorded(_ text: String) throws -> FlowRecord {
    let path = FileManager.default.temporaryDirectory.path + "/flow-\(UUID().uuidString).trace"
    try Data(text.utf8).write(to: URL(filePath: path))
    defer { try? FileManager.default.removeItem(atPath: path) }
    return try #require(try FlowRecord.recorded(file: path))
  }
}
