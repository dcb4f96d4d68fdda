import Testing

@testable import Simulation

@Suite struct SimulatedReaderTests {
  private let set = FileSet(
    [FileSet.File(name: "a", bytes: 5 << 20), FileSet.File(name: "b", bytes: 3 << 20)],
    blockBytes: 1 << 20)

  private func reader(_ change: (inout ReaderSettings) -> Void) -> SimulatedReader {
    var settings = ReaderSettings()
    settings.readAheadBytes = 2 << 20
    settings.inFlightLimit = 100
    change(&settings)
    return SimulatedReader(ReadPlan(files: 0..<2, of: set), of: set, settings)
  }

  @Test("a reader requests the needed block and its read-ahead window once")
  func readAhead() {
    var reader = reader { _ in }
    #expect(reader.advance(nowNanoseconds: 0).blocks == [0, 1])
    #expect(reader.advance(nowNanoseconds: 5).blocks == [])
    reader.arrived(1)
    #expect(reader.advance(nowNanoseconds: 10).blocks == [])
    reader.arrived(0)
    #expect(reader.advance(nowNanoseconds: 20).blocks == [2, 3])
  }

  @Test("without read-ahead, a reader requests one block at a time")
  func noReadAhead() {
    var reader = reader { $0.readAheadBytes = 0 }
    var asked: [[Int]] = []
    for moment in 0..<8 {
      let needs = reader.advance(nowNanoseconds: Int64(moment))
      asked.append(needs.blocks)
      for block in needs.blocks { reader.arrived(block) }
    }
    #expect(asked == (0..<8).map { [$0] })
    let needs = reader.advance(nowNanoseconds: 8)
    #expect(needs.blocks.isEmpty && needs.againAtNanoseconds == nil)
    #expect(reader.finishedNanoseconds == 8)
  }

  @Test("read-ahead crosses files only if across_files is set", arguments: [false, true])
  func files(across: Bool) {
    var reader = reader {
      $0.readAheadBytes = 100 << 20
      $0.acrossFiles = across
    }
    #expect(reader.advance(nowNanoseconds: 0).blocks == Array(0..<(across ? 8 : 5)))
  }

  @Test("outstanding requests never exceed the in-flight limit")
  func inFlight() {
    var reader = reader {
      $0.readAheadBytes = 100 << 20
      $0.inFlightLimit = 3
    }
    #expect(reader.advance(nowNanoseconds: 0).blocks == [0, 1, 2])
    reader.arrived(2)
    #expect(reader.advance(nowNanoseconds: 0).blocks == [3])
  }

  @Test("the application's processing time delays reads but is not a stall")
  func work() {
    var reader = reader { $0.timePerMiB = .milliseconds(2) }
    let needs = reader.advance(nowNanoseconds: 0)
    for block in needs.blocks { reader.arrived(block) }
    let next = reader.advance(nowNanoseconds: 1_000_000)
    #expect(next.againAtNanoseconds == 3_000_000)
    #expect(next.blocks == [2])
    reader.arrived(2)
    for block in 3..<8 { reader.arrived(block) }
    var moment: Int64 = 3_000_000
    while let again = reader.advance(nowNanoseconds: moment).againAtNanoseconds { moment = again }
    #expect(reader.finishedNanoseconds == 17_000_000)
    #expect(reader.stallCount == 1)
    #expect(reader.longestStallNanoseconds == 1_000_000)
    #expect(reader.startedNanoseconds == 0)
  }

  @Test("a stall lasts from the need for a block to its arrival, or until now")
  func stall() {
    var reader = reader { $0.readAheadBytes = 0 }
    _ = reader.advance(nowNanoseconds: 100)
    #expect(reader.longestStallNanoseconds(at: 700) == 600)
    #expect(reader.longestStallNanoseconds == 0)
    reader.arrived(0)
    _ = reader.advance(nowNanoseconds: 1000)
    #expect(reader.longestStallNanoseconds == 900)
    #expect(reader.stalledNanoseconds == 900)
  }

  @Test("a failed block is requested again, and a duplicate is recognised")
  func failures() {
    var reader = reader { _ in }
    _ = reader.advance(nowNanoseconds: 0)
    reader.failed(0)
    #expect(reader.advance(nowNanoseconds: 1).blocks == [0])
    let arrivals = (reader.arrived(0), reader.arrived(0))
    #expect(arrivals == (true, false))
    #expect(reader.has(0))
    reader.failed(0)
    #expect(reader.has(0))
    #expect(reader.advance(nowNanoseconds: 2).blocks == [2])
  }

  @Test("an empty plan finishes immediately")
  func nothing() {
    var reader = SimulatedReader(ReadPlan(files: [], of: set), of: set, ReaderSettings())
    let needs = reader.advance(nowNanoseconds: 7)
    #expect(needs.blocks.isEmpty && needs.againAtNanoseconds == nil)
    #expect(reader.finishedNanoseconds == 7)
  }
}
