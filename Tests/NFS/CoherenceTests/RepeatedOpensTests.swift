import Support
import Testing

@testable import Coherence

@Suite struct RepeatedOpensTests {
  @Test("a program that starts on each of 128 cores opens only a few of its files at the MDS")
  func manyProcesses() {
    var opens = RepeatedOpens()
    let relayed = (0..<128_000).count { step in
      opens.wantsDelegation(
        FileID(high: 1, low: UInt64(step / 128)), now: .zero + .microseconds(step * 100))
    }
    #expect(relayed == 8 + 12)
  }

  /// Opens files in turn, and returns the positions of the OPENs that are relayed.
  private func relayed(_ files: [Int], every pause: Duration = .microseconds(100)) -> [Int] {
    var opens = RepeatedOpens()
    return files.indices.filter {
      opens.wantsDelegation(FileID(high: 1, low: UInt64(files[$0])), now: .zero + pause * $0)
    }
  }

  @Test("a loop gets its delegations in the third pass", arguments: [64, 300, 448])
  func loop(length: Int) {
    let files = (0..<4 * length).map { $0 % length }
    let thirdPass = Array(2 * length..<3 * length)
    #expect(relayed(files) == thirdPass)
  }

  @Test("a slow loop and a large program that runs repeatedly stay at the peer")
  func otherLoops() {
    #expect(relayed((0..<3000).map { $0 % 300 }, every: .milliseconds(20)).isEmpty)
    #expect(relayed((0..<9000).map { $0 % 900 }).isEmpty)
  }

  @Test("programs that run side by side are not taken for a loop", arguments: [1, 10, 100])
  func sideBySide(longestTurn: Int) {
    var random = SplitMix64(seed: 1)
    var programs = Array(repeating: 0..<300, count: 16)
    var files: [Int] = []
    while let index = programs.indices.randomElement(using: &random) {
      let turn = Int.random(in: 1...longestTurn, using: &random)
      files += programs[index].prefix(turn)
      programs[index] = programs[index].dropFirst(turn)
      programs.removeAll(where: \.isEmpty)
    }
    #expect(relayed(files).isEmpty)
  }

  @Test("a loop that the MDS grants no delegations costs it a limited rate of OPENs")
  func refused() {
    let limit = 448 + 64 * 3
    #expect(relayed((0..<30_000).map { $0 % 300 }).count <= limit)
  }
}
