import LoadGenerator
import Placement
import Simulation
import Testing

@Suite struct ImportReplayTests {
  /// Reads 24 small files in each of two directories, and the first bytes of a large file. The
  /// client computes for 1 ms before each of its 100 calls.
  private static let trace: ImportTrace = {
    var trace = ImportTrace()
    trace.directories = ["a", "b", "unused"]
    trace.files = ["big": 8 << 20, "unused/file": 100]
    func add(_ operation: ImportTrace.Step.Operation, _ path: String) {
      var step = ImportTrace.Step(operation, path)
      step.offset = 0
      step.count = 16 << 10
      step.thinkMicroseconds = 1000
      trace.steps.append(step)
    }
    for directory in ["a", "b"] {
      add(.lookup, directory)
      for path in (10..<34).map({ "\(directory)/\($0)" }) {
        trace.files[path] = 16 << 10
        add(.open, path)
        add(.read, path)
      }
    }
    add(.lookup, "a/missing")
    add(.read, "big")
    return trace
  }()

  private func replay(_ trace: ImportTrace = Self.trace, think: Duration? = nil) -> ImportReplay? {
    ImportReplay(trace, blockBytes: 256 << 10, compressionRatio: 2, thinkTime: think)
  }

  private func report(peers: Int, think: Duration? = nil) throws -> ImportStormReport {
    let cluster = try scenario(
      """
      topology: {peers: \(peers), link: {up: 1Gbit, down: 1Gbit}}
      files: {list: [{name: ignored, size: 1}]}
      limit: 1m
      """)
    return ImportStormReport(
      try #require(replay(think: think)), in: cluster, policy: Policy(), seed: 1)
  }

  @Test("a peer loads the directories, bundles and large files that the trace uses, in order")
  func objects() throws {
    let small = ["a", "b"].flatMap {
      ["directory \($0)", "file \($0)/10", "file \($0)/11", "file \($0)/12"]
        + ["bundle from \($0)/10", "bundle from \($0)/26"]
    }
    #expect(try #require(replay()).files.files.map(\.name) == ["directory "] + small + ["file big"])
  }

  @Test("one node alone sends the MDS the mount's calls and one request for each block")
  func alone() throws {
    // Three directories, six files, four bundles and one block. One small READ prefetches nothing.
    #expect(try report(peers: 1).alone.mdsRequestsPerNode == 34 + 14)
  }

  @Test("the think time is scaled, and adds to the time of the transfers")
  func thinkTime() throws {
    let seconds = try #require(try report(peers: 1, think: .seconds(2)).alone.slowestSeconds)
    #expect(seconds > 2 && seconds < 2.1)
  }

  @Test("16 nodes take less than twice as long as one, and the MDS sends about one copy")
  func storm() throws {
    // Passing the blocks along a chain of 16 peers adds about 0.2 s, whatever the think time.
    let report = try report(peers: 16, think: .milliseconds(500))
    #expect(report.together.storm.finishedCount == 16)
    #expect(try #require(report.slowestOverAlone) < 2)
    #expect(16 * report.together.mdsBytesPerNode < 1.5 * report.alone.mdsBytesPerNode)
  }

  @Test("a trace with a negative size is refused")
  func invalid() {
    var trace = Self.trace
    trace.files["big"] = -1
    #expect(replay(trace) == nil)
  }
}
