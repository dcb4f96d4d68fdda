import AdminAPI
import Support
import Testing

@testable import PeerCache

@Suite struct ReadLogTests {
  private func add(
    _ log: ReadLog, _ index: UInt32, file: UInt64 = 1, from source: ReadLog.Source = .mds,
    at seconds: Double = 1, took: Double = 0.5
  ) {
    let version = FileVersion(file: FileID(high: 1, low: file), change: 3)
    log.add(
      ReadLog.Arrival(
        key: BlockKey(version: version, index: index), handle: [UInt8(truncatingIfNeeded: file)],
        size: 1 << 30, blockBytes: 1 << 18, source: source, use: .waited,
        wantedAt: .seconds(seconds)),
      now: .seconds(seconds + took))
  }

  private func take(_ log: ReadLog, limit: Int = 40_000) -> ReadReport? {
    log.take(limitBytes: limit, blockBytes: 1 << 18, now: .seconds(10))
  }

  private func log() -> ReadLog {
    let log = ReadLog()
    log.turn(on: true)
    return log
  }

  @Test("nothing is recorded while recording is off")
  func off() {
    let log = ReadLog()
    add(log, 0)
    #expect(take(log) == nil)
    log.turn(on: true)
    #expect(take(log)?.runs.isEmpty == true)
    add(log, 0)
    log.turn(on: false)
    log.turn(on: true)
    #expect(take(log)?.runs.isEmpty == true)
  }

  @Test("consecutive similar blocks merge into one run, even with two interleaved files")
  func runs() throws {
    let log = log()
    for index: UInt32 in 0..<4 {
      add(log, index, took: Double(index) / 10)
      add(log, index, file: 2)
    }
    add(log, 4, from: .peer(7))
    add(log, 5, from: .peer(7), at: 3)
    let report = try #require(take(log))
    #expect(report.runs.map(\.count) == [4, 4, 1, 1])
    #expect(report.sources == ["mds", "7"] && report.files.map(\.handle) == ["AQ==", "Ag=="])
    #expect(report.runs[0].agoMicroseconds == 9_000_000)
    #expect(report.runs[0].tookMicroseconds == 300_000)
    #expect(take(log)?.runs.isEmpty == true)
  }

  @Test("runs that do not fit in a report are sent in later ones, oldest first")
  func parts() throws {
    let log = log()
    for file: UInt64 in 0..<200 { add(log, 0, file: file) }
    var count = 0
    while let report = take(log, limit: 4000), !report.runs.isEmpty {
      #expect(report.left == 200 - count - report.runs.count)
      #expect(report.runs.allSatisfy { report.files.indices.contains($0.file) })
      var told = PeerReport(name: "", version: "", address: "", admin: "", boot: 1)
      told.reads = report
      #expect(try told.json().count < 4600)
      count += report.runs.count
    }
    #expect(count == 200)
  }

  @Test("runs beyond the limit, or in an undelivered report, are counted as lost")
  func bounded() throws {
    let log = log()
    for index in 0..<UInt32(ReadLog.limit + 5) { add(log, 2 * index) }
    let report = try #require(take(log))
    #expect(report.lost == 5)
    log.lost(report)
    #expect(take(log)?.lost == 5 + report.runs.count)
  }
}
