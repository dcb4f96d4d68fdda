import FoundationEssentials
import Testing

@testable import AdminAPI
@testable import Reports
@testable import Telemetry

@Suite struct TraceWriterTests {
  private func read(
    _ peer: Int, at time: Double, seconds: Double = 0, use: ReadsDocument.Use = .waited,
    from: String = "mds"
  ) -> ReadsDocument.Read {
    ReadsDocument.Read(
      time: time, seconds: seconds, peer: "\(peer)", file: 0, offset: 0, length: 100, from: from,
      use: use)
  }

  private func lines(_ writer: TraceWriter) throws -> [JSONValue] {
    let text = try writer.text(
      before: counts(at: 0, read: [0, 0, 0]), after: counts(at: 60, read: [0, 0, 0]))
    return try text.split(separator: 10).map {
      try JSONDecoder().decode(JSONValue.self, from: Data($0))
    }
  }

  private func document(_ reads: [ReadsDocument.Read]) -> ReadsDocument {
    ReadsDocument(
      next: 1, lost: 3, blockBytes: 1 << 16, files: [.init(id: 0, path: "/secret", size: 100)],
      reads: reads)
  }

  @Test("application time excludes the time that a reader waited for blocks")
  func ownTimes() {
    let times = TraceWriter.ownTimes([
      read(1, at: 10, seconds: 2),
      // Requests made during a wait, and then after it.
      read(1, at: 11, seconds: 2), read(1, at: 12.5, use: .ahead), read(1, at: 14, seconds: 1),
      read(1, at: 16), read(2, at: 11),
    ]).map { ($0.read.peer, $0.time) }
    #expect(times.filter { $0.0 == "1" }.map(\.1) == [0, 0, 0, 1, 2])
    #expect(times.filter { $0.0 == "2" }.map(\.1) == [1])
  }

  @Test("the first line describes the machines and gives the number of reads")
  func header() throws {
    var writer = TraceWriter(
      includesFileNames: false, links: .init(peer: 12_500_000, mds: 125_000_000))
    writer.add(document([read(1, at: 1), read(3, at: 2, from: "1"), read(2, at: 2, use: .others)]))
    let lines = try lines(writer)
    let first = try #require(lines.first)
    #expect(writer.readCount == 2)
    #expect(lines.count == 4)
    #expect(first["recorded"]?["reads"] == 3 && first["recorded"]?["lost"] == 3)
    #expect(lines[2]["others"] == true && lines[3]["others"] == nil)
    #expect(first["topology"]?["link"]?["up"] == "100000000bit")
    #expect(first["mds"]?["rack"] == "rack-1" && first["mds"]?["link"]?["up"] == "1000000000bit")
    #expect(first["files"]?["block_bytes"] == 65536)
    #expect(lines[3]["from"] == "peer-1" && lines[3]["peer"] == 3)
    #expect(try JSONText.line(lines[3]).contains("\"began\":1"))
  }

  @Test("the usual link is the best rate of a peer while it had requests outstanding")
  func usualRate() {
    var writer = TraceWriter(includesFileNames: false)
    writer.add(
      document([
        read(1, at: 0, seconds: 1), read(1, at: 0, seconds: 2), read(1, at: 9, seconds: 1),
        read(2, at: 0, seconds: 4), read(3, at: 0, use: .others),
      ]))
    let idle = counts(at: 0, read: [0, 0, 0])
    #expect(writer.usualRate(before: idle, after: idle) == 100 * 1514 / 1448)
  }

  @Test("only a culprit gets a link of its own, in the direction that is slow")
  func culprit() throws {
    var writer = TraceWriter(includesFileNames: false)
    writer.add(document([read(1, at: 1, seconds: 1)]))
    var slow = Bottleneck(
      limit: "uplink", detail: "", remedy: "", bytesPerSecond: 10, uptimeSeconds: 0)
    slow.node = "pp"
    slow.culprit = .init(kind: .peer, usualBytesPerSecond: 100, delaySeconds: 1, delayedNodes: 1)
    writer.culprits = [slow]
    guard case .array(let nodes)? = try lines(writer)[0]["topology"]?["nodes"] else {
      throw CocoaError(.coderValueNotFound)
    }
    #expect(nodes.map { $0["up"] } == [nil, "80bit", nil] && nodes[1]["down"] == nil)
  }

  @Test("the busiest period excludes other periods and blocks that were cached beforehand")
  func busiest() {
    var writer = TraceWriter(includesFileNames: false)
    writer.add(
      document([read(1, at: 1), read(1, at: 10), read(2, at: 11), read(3, at: 11, from: "here")]))
    writer.keepBusiestPeriod()
    #expect(writer.readCount == 2)
  }

  @Test("a trace contains file paths only on request", arguments: [true, false])
  func names(isNamed: Bool) throws {
    var writer = TraceWriter(includesFileNames: isNamed)
    writer.add(document([read(1, at: 1)]))
    #expect(try lines(writer).last?["file"] == (isNamed ? "/secret" : "file-1"))
  }

  @Test("a file keeps its path if a later batch lacks it")
  func missingName() throws {
    var writer = TraceWriter(includesFileNames: true)
    var batch = document([read(1, at: 1)])
    writer.add(batch)
    batch.files[0].path = nil
    writer.add(batch)
    #expect(try lines(writer).last?["file"] == "/secret")
  }

  @Test("reads by departed peers are omitted from the trace and its count")
  func strangers() throws {
    var writer = TraceWriter(includesFileNames: false)
    writer.add(document([read(1, at: 1), read(99, at: 1)]))
    let lines = try lines(writer)
    #expect(lines.count == 2 && lines[0]["recorded"]?["reads"] == 1)
  }
}
