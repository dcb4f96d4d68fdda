import Testing

@testable import AdminAPI
@testable import Reports

@Suite struct ObservationTests {
  private let block = 256 << 10

  private func read(_ peer: Int, _ offset: Int, from: String, blocks: Int = 1) -> ReadsDocument.Read
  {
    ReadsDocument.Read(
      time: 1, seconds: 0.1, peer: "\(peer)", file: 0, offset: offset * block,
      length: blocks * block, from: from, use: .waited)
  }

  private func observation(_ reads: [ReadsDocument.Read], sent: [Int] = []) -> Observation {
    Observation(
      from: counts(at: 0, read: [0, 0, 0, 0]),
      to: counts(at: 10, read: [0, 0, 0, 0], sent: sent),
      reads: [ReadsDocument(next: 1, blockBytes: block, reads: reads)])
  }

  @Test("a block fetched twice from the origin counts as a repeat; two blocks do not")
  func repeats() {
    let once = observation([read(1, 0, from: "mds", blocks: 2), read(2, 0, from: "1")])
    #expect(once.fromServer.ratio == 1 && once.fromServer.bytes == 2 * block)
    let twice = observation([read(1, 0, from: "mds", blocks: 2), read(2, 1, from: "mds")])
    #expect(twice.fromServer.ratio == 1.5)
  }

  @Test("only transfers from another rack count as entering a rack")
  func racks() {
    // Peers 1 and 2 are in the rack of the MDS; peers 3 and 4 are in another.
    let observation = observation([
      read(1, 0, from: "mds"), read(2, 0, from: "1"), read(3, 0, from: "1"), read(4, 0, from: "3"),
      read(4, 0, from: "mds"), read(3, 0, from: "here"),
    ])
    #expect(observation.intoRacks.bytes == 2 * block)
    #expect(observation.intoRacks.differentBytes == block)
  }

  @Test("peers that upload far more or far less than the mean are listed")
  func outliers() {
    let observation = observation([], sent: [40 << 20, 10 << 20, 10 << 20, 0])
    #expect(observation.overloaded.map(\.name) == ["p"])
    #expect(observation.idle.map(\.name) == ["pppp"])
    #expect(observation.text.contains("Idle peers (upload below 0.2 times the mean): 1"))
  }

  @Test("an idle cluster produces no ratios or outliers")
  func idle() throws {
    let observation = observation([])
    #expect(observation.fromServer.ratio == nil && observation.idle.isEmpty)
    #expect(!observation.text.contains("nan") && !observation.text.contains("inf"))
    #expect(!(try observation.json().isEmpty))
  }
}
