import Availability
import Support
import Testing

@testable import Swarm

/// Member 1 fetches from member 3, which falls silent. The tracker is member 4.
@Suite struct BusySourceTests {
  private let file = exchanged(at: 4, among: [1, 2, 3, 4], blocks: 64)
  private let peer = Peer()
  private let redirect = FetchOutcome.refused(.elsewhere(member(3), Rank(1)))

  /// Lets the tracker reply "nobody", and returns the request to the MDS.
  private func askOrigin(_ directives: [ExchangeDirective]) throws -> SentFetch {
    let fetch = try #require(peer.located(directives, at: nil).fetches.first)
    #expect(fetch.from == .origin)
    return fetch
  }

  /// Returns the second request to member 3, which the MDS has named as the only holder.
  private func lastResort() throws -> SentFetch {
    try peer.exchange.availability.learn(member(3), holds: [file.key(63)])
    _ = try peer.fetch([0, 1], of: file, from: 3)
    let moved = peer.wait(.seconds(1))
    #expect(moved.exclusions == [[3]] && moved.contains(.reroute(member(3))))
    let asked = try askOrigin(moved)
    #expect(asked.request.excluded.isEmpty)
    let fetch = try #require(peer.fetched(asked, redirect).fetches.first)
    #expect(fetch.from == .peer(member(3)))
    return fetch
  }

  @Test("the MDS replaces a silent sole holder only after the time for a busy one")
  func soleHolder() throws {
    _ = try lastResort()
    let since = peer.now
    #expect(peer.wait(.seconds(20)).fetches.first?.request.excluded == [member(3)])
    #expect(peer.now - since == Timing.busyLimit)
    #expect(try askOrigin(peer.want([4], of: file)).request.excluded == [member(3)])
  }

  @Test("the MDS replaces a silent seeder at once, unless this host is busy", arguments: [0, 100])
  func seeder(slackMilliseconds: Int) throws {
    peer.exchange.slack = .milliseconds(slackMilliseconds)
    _ = try peer.fetch([0], of: file, from: 3)
    let again = peer.fetched(try askOrigin(peer.wait(.seconds(1))), redirect)
    #expect(again.sources == [slackMilliseconds == 0 ? mds : member(3)])
  }

  @Test("a sole holder that is slow since it lost a network is not left for the MDS")
  func slowerNetwork() throws {
    _ = peer.fetched(try lastResort(), only: 0) + peer.statusReplied(by: 3, true)
    peer.exchange.neighborhood.setLoad(member(3), capacity: 1e6, received: 1e8, queueSeconds: 0)
    #expect(peer.wait(.seconds(5), isQueued: true).cancels.isEmpty)
  }

  @Test("a sole holder is left for the MDS only once it has been slow for seconds")
  func slowHolder() throws {
    try peer.exchange.availability.learn(member(3), holds: [file.key(63)])
    _ = try peer.fetch([0], of: file, from: 3)
    peer.exchange.neighborhood.setLoad(member(3), capacity: 1e6, received: 1e8, queueSeconds: 0)
    #expect(peer.wait(Timing.busyLimit, isQueued: true).cancels.isEmpty)
    #expect(peer.wait(.seconds(1), isQueued: true).cancels == [member(3)])
  }

  @Test("each block from a sole holder renews its time")
  func repeatedPauses() throws {
    let fetch = try lastResort()
    #expect(peer.wait(.seconds(2)).cancels.isEmpty)
    _ = peer.fetched(fetch, only: 0)
    #expect(peer.wait(.seconds(2)).cancels.isEmpty)
  }

  @Test("the MDS is told to avoid a silent member if another peer has the block")
  func otherHolder() throws {
    try peer.exchange.availability.learn(member(2), holds: [file.key(0)])
    _ = try peer.fetch([0], of: file, from: 3)
    let again = peer.fetched(try askOrigin(peer.wait(.seconds(1))), redirect)
    #expect(again.fetches.first?.request.excluded == [member(3)])
  }

  @Test("a broken connection is tried again, but an unreachable member is not")
  func brokenConnection() throws {
    let asked = try #require(peer.fetched(try lastResort(), .failed).fetches.first)
    #expect(asked.from == .origin && asked.request.excluded.isEmpty)
    #expect(peer.fetched(asked, redirect).sources == [member(3)])
    #expect(peer.disconnected(from: 3).fetches.first?.request.excluded == [member(3)])
  }

  @Test("a requester that did not run does not count that time as silence")
  func ownPause() throws {
    _ = try peer.fetch([0], of: file, from: 3)
    #expect(peer.wait(.milliseconds(100)) == [.askStatus(of: member(3))])
    peer.now += .seconds(2)
    #expect(peer.exchange.tick(now: peer.now, lateness: .seconds(2)).isEmpty)
    #expect(peer.wait(.milliseconds(200)).isEmpty)
    #expect(peer.wait(Timing.tick).exclusions == [[3]])
  }
}
