import Availability
import Placement
import Support
import Testing

@testable import Swarm

@Suite final class OriginExchangeTests {
  private let file = exchanged(1, blocks: 256)
  private var origin = OriginExchange(
    local: neighbor(9000), availability: AvailabilityView(local: mds))

  init() {
    for one: UInt64 in 1...100 { origin.neighborhood.insert(neighbor(one, isServing: one <= 20)) }
  }

  private var nextToken: ExchangeToken = 0

  /// Requests a whole chunk.
  @discardableResult
  private func fetch(
    by one: UInt64, chunk: UInt32 = 0, rank: Rank = .highest, excluded: [UInt64] = []
  ) -> [UploadDirective] {
    let first = chunk * 4
    let request = FetchRequest(
      file: file, indices: first..<first + 4, isDemand: true, rank: rank,
      excluded: excluded.map(member))
    defer { nextToken += 4 }
    return origin.fetchRequested(nextToken, by: member(one), request, now: .zero)
  }

  /// Returns the member to which the replies redirect.
  private func target(_ replies: [UploadDirective]) -> UInt64? {
    for case .refuse(_, .elsewhere(let one, _)) in replies { return one.rawValue }
    return nil
  }

  @Test("a chunk is sent once, and every block of other requesters is redirected along a chain")
  func once() {
    fetch(by: 1)
    for one: UInt64 in 1...10 {
      let redirect = FetchRefusal.elsewhere(member(one), Rank(UInt32(one)))
      let replies = Array(fetch(by: one + 1).refusals.values)
      #expect(replies == [FetchRefusal](repeating: redirect, count: 4))
    }
    let decisions = origin.takeDecisions()
    #expect(decisions.first?.handle == [7] && origin.waitingCount == 4)
  }

  @Test("a holder known from gossip is a target, unless it is the requester or does not serve")
  func holders() throws {
    try origin.availability.learn(member(2), holds: [file.key(0), file.key(4)])
    try origin.availability.learn(member(50), holds: [file.key(4)])
    #expect(target(fetch(by: 1)) == 2)
    #expect(target(fetch(by: 2, chunk: 1)) == nil)
  }

  @Test("a requester that asks again, excludes the holders or rules out a redirect gets the data")
  func direct() {
    fetch(by: 1)
    fetch(by: 1)
    fetch(by: 2, excluded: [1])
    fetch(by: 3, rank: .lowest)
    #expect(origin.waitingCount == 16)
  }

  @Test("requesters that are unknown or do not serve are no targets and displace none")
  func notServing() {
    for one: UInt64 in 30...110 { #expect(target(fetch(by: one)) == nil) }
    fetch(by: 1)
    #expect(target(fetch(by: 2)) == 1)
  }

  @Test("uploads stay within the total and per-member slots, and stalled ones block nobody")
  func slots() {
    let started = (UInt32(1)...3).map { fetch(by: UInt64($0), chunk: $0).sends }
    #expect(started.map(\.count) == [3, 3, 0])
    for token in started.joined() { origin.sending(token, bytes: blockBytes, now: .zero) }
    let later = origin.tick(now: .milliseconds(400))
    #expect(later.sends == [8, 9, 10])
  }

  @Test(
    "a member that cancels or departs gets busy replies and is no target", arguments: [false, true])
  func cancel(departs: Bool) {
    let started = fetch(by: 1).sends
    let replies =
      departs ? origin.remove(member(1)) : origin.cancelRequested(by: member(1), file.key(0))
    #expect(replies == [.refuse(3, .busy)])
    for token in started { _ = origin.sent(token, bytes: 0, now: .zero) }
    #expect(origin.waitingCount == 0)
    #expect(target(fetch(by: 2)) == nil)
  }

  @Test("a requester beyond the upload limit gets busy replies and is no target")
  func limit() {
    origin.settings.uploads.limit = 4
    fetch(by: 1, chunk: 1)
    #expect(Set(fetch(by: 2).refusals.values) == [FetchRefusal.busy])
    #expect(target(fetch(by: 3)) == nil)
  }
}
