import ONCRPC
import Origin
import Support
import Testing

@testable import MetadataServer

@Suite struct FilerSharesTests {
  private var shares = FilerShares<Int>()
  private var running: [FilerShares<Int>.Ticket] = []

  /// Enters calls into a share of eight, and returns how many of them run, queue and are rejected.
  private mutating func enter(
    _ count: Int, export: UInt32 = 1, user: UInt32 = 1, filer: String = "a", isLarge: Bool = false,
    at now: Instant = .zero
  ) -> [Int] {
    let ticket = FilerShares<Int>.Ticket(
      .init(client: 1, filer: .init(host: filer, isOutOfReach: false)), export: export,
      user: .sys(uid: user, gid: 1, gids: []), limit: 8)
    var counts = [0, 0, 0]
    for call in 0..<count {
      switch shares.enter(call, ticket, isLarge: isLarge, now: now) {
      case .run(let ticket):
        running.append(ticket)
        counts[0] += 1
      case .queued: counts[1] += 1
      case .rejected: counts[2] += 1
      }
    }
    return counts
  }

  @Test("some large calls queue behind slow ones, but not at a filer that has stopped")
  mutating func largeCalls() {
    #expect(enter(6) == [6, 0, 0] && enter(6, filer: "b") == [6, 0, 0])
    #expect(enter(8, isLarge: true, at: .seconds(1)) == [0, 5, 3])
    #expect(enter(8, filer: "b", isLarge: true, at: .seconds(6)) == [0, 0, 8])
  }

  @Test("a user leaves room for others, and all exports of a filer have one share")
  mutating func limits() {
    #expect(enter(8) == [6, 2, 0])
    #expect(enter(1, user: 2) == [1, 0, 0])
    #expect(enter(3, export: 2) == [1, 2, 0])
    #expect(enter(2, user: 3, at: .seconds(1)) == [1, 0, 1])
    #expect(enter(3, filer: "b") == [3, 0, 0])
  }

  @Test("calls queue while the share turns over, and are rejected once it stalls")
  mutating func stall() {
    #expect(enter(7) == [6, 1, 0])
    let next = shares.finish(running[0], now: .zero)
    #expect(next?.call == 6)
    #expect(enter(2, at: .seconds(1)) == [0, 0, 2])
  }
}
