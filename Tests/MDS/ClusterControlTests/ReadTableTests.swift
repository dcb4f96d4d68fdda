import Testing

@testable import AdminAPI
@testable import ClusterControl

@Suite struct ReadTableTests {
  private func report(_ runs: [ReadReport.Run], size: UInt64 = 1 << 20) -> ReadReport {
    var report = ReadReport(blockBytes: 256 << 10)
    report.files = [.init(handle: "aGFuZGxl", size: size)]
    report.sources = ["here", "mds", "7"]
    report.runs = runs
    return report
  }

  private func run(
    first: Int = 0, count: Int = 1, source: Int = 1, file: Int = 0, ago: Int = 0
  ) -> ReadReport.Run {
    ReadReport.Run(
      file: file, first: first, count: count, source: source, use: .waited, agoMicroseconds: ago,
      tookMicroseconds: 2_000)
  }

  /// Returns a table whose recording started at 0 s.
  private func table() -> ReadTable {
    var table = ReadTable()
    _ = table.reads(after: nil, now: .zero) { $0 }
    return table
  }

  @Test("peers report reads only while the recording is being polled")
  func wanted() {
    var table = ReadTable()
    #expect(!table.isWanted(now: .zero))
    _ = table.reads(after: nil, now: .seconds(1)) { $0 }
    #expect(table.isWanted(now: .seconds(2)))
    #expect(!table.isWanted(now: .seconds(30)))
  }

  @Test("a run is converted to a byte range and an absolute request time")
  func bytes() throws {
    var table = table()
    table.reported(
      report([run(first: 3, count: 2, source: 2, ago: 500_000)], size: (1 << 20) + 5), by: 9,
      time: 100, now: .zero)
    let document = table.reads(after: 0, now: .zero) { "/\($0)" }
    let read = try #require(document.reads.first)
    #expect(read.offset == 3 << 18)
    #expect(read.length == 262_149)
    #expect((read.time, read.peer, read.from) == (99.5, "9", "7"))
    #expect(document.files == [.init(id: 0, path: "/aGFuZGxl", size: (1 << 20) + 5)])
    #expect(document.next == 1 && document.peers == 1)
    #expect(try ReadsDocument(json: document.json()) == document)
  }

  @Test("each poll returns only the reads since the previous one")
  func again() {
    var table = table()
    table.reported(report([run(), run(first: 1)]), by: 1, time: 0, now: .zero)
    let first = table.reads(after: 0, now: .zero) { $0 }
    table.reported(report([run(first: 2)]), by: 1, time: 0, now: .zero)
    let second = table.reads(after: first.next, now: .zero) { $0 }
    #expect((first.reads.count, second.reads.map(\.offset)) == (2, [2 << 18]))
  }

  @Test("runs with invalid values are ignored")
  func liars() {
    var table = table()
    var lie = report([
      run(first: .max), run(first: -1), run(count: .max), run(count: 0), run(source: 9),
      run(file: -1), run(first: 4), run(ago: .min),
    ])
    lie.lost = .min
    lie.left = .max
    for _ in 0..<3 { table.reported(lie, by: 1, time: 0, now: .zero) }
    lie.blockBytes = 0
    table.reported(lie, by: 2, time: 0, now: .zero)
    #expect(table.reads(after: 0, now: .zero) { $0 }.reads.count == 3)
  }

  @Test("a full table drops the oldest runs and reports how many were lost")
  func bounded() {
    var table = table()
    let many = report(Array(repeating: run(), count: 1000))
    for _ in 0..<(ReadTable.limit / 1000 + 1) { table.reported(many, by: 1, time: 0, now: .zero) }
    let document = table.reads(after: 0, now: .zero) { $0 }
    #expect(document.lost > 0 && document.reads.count == ReadTable.replyLimit)
    #expect(document.next == document.lost + document.reads.count)
    #expect(document.left <= ReadTable.limit)
  }

  @Test("a run is encoded as a JSON array of seven numbers")
  func compact() throws {
    var told = PeerReport(name: "p", version: "1", address: "", admin: "", boot: 1)
    told.reads = report([run(first: 5, count: 4)])
    let json = String(decoding: try told.json(), as: UTF8.self)
    #expect(json.contains("[0,5,4,1,2,0,2000]"))
    #expect(try PeerReport(json: Array(json.utf8)) == told)
  }
}
