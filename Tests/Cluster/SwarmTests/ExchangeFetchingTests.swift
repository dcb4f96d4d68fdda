import Availability
import Placement
import Support
import Testing

@testable import Swarm

/// Member 1 fetches a file whose tracker is member 4.
@Suite struct ExchangeFetchingTests {
  private let file = exchanged(at: 4, among: [1, 2, 3, 4], blocks: 64)
  private let peer = Peer()

  @Test("a lone peer requests each block from the MDS once, in one FETCH per run of a chunk")
  func alone() {
    let peer = Peer(among: [])
    let fetches = peer.want([0, 2, 3, 4, 5, 6, 7], of: file).fetches
    let expected: [Range<UInt32>] = [0..<1, 2..<4, 4..<8]
    #expect(fetches.map { $0.request.indices } == expected)
    #expect(peer.want([2, 7], of: file).isEmpty)
    for fetch in fetches { #expect(fetch.from == .origin && peer.fetched(fetch).isEmpty) }
    #expect(peer.exchange.nextDeadline(now: .zero) == nil)
  }

  @Test("one LOCATE covers a chunk, also blocks wanted later, even if a holder is known")
  func oneLocate() throws {
    try peer.exchange.availability.learn(member(2), holds: [file.key(0)])
    let asked = peer.want([0, 1], of: file)
    #expect(asked.locates.map { $0.at } == [member(4)])
    #expect(peer.want([2], of: file).isEmpty)
    #expect(peer.located(asked, at: 3).fetches.first?.request.indices.count == 3)
    #expect(peer.want([3], of: file).sources == [member(3)])
  }

  @Test("a version counts as expected from peers only while a peer is asked for it")
  func awaitsPeers() throws {
    let fetch = try peer.fetch([0], of: file, from: 3)
    #expect(peer.exchange.awaitsPeer(for: BlockKey(version: file.version, index: 0)))
    _ = peer.fetched(fetch)
    #expect(!peer.exchange.awaitsPeer(for: BlockKey(version: file.version, index: 0)))
    let lone = Peer(among: [])
    _ = lone.want([0], of: file)
    #expect(!lone.exchange.awaitsPeer(for: BlockKey(version: file.version, index: 0)))
  }

  @Test("turn numbers continue in proportion to the blocks wanted")
  func turns() {
    let locates = peer.want([0, 1, 2, 3, 4, 5, 8, 9, 12], of: file).locates
    #expect(locates.map { $0.request.turn } == [8, 9, 9, 10])
  }

  @Test(
    "a member that refuses is excluded once for all blocks",
    arguments: [FetchRefusal.missing, .busy, .gone, .elsewhere(member(2), .lowest)])
  func refused(refusal: FetchRefusal) throws {
    try peer.exchange.availability.learn(member(3), holds: [file.key(0)])
    let again = peer.fetched(try peer.fetch([0, 1, 2], of: file, from: 3), .refused(refusal))
    #expect(again.exclusions == [[3]])
    #expect(again.failures.isEmpty)
    #expect(peer.exchange.availability.holders(of: file.key(0)).isEmpty == (refusal == .missing))
    #expect(peer.located(again, at: 3).fetches.isEmpty)
  }

  @Test("only missing blocks are requested again, and a late reply cancels the second request")
  func late() throws {
    try peer.exchange.availability.learn(member(3), holds: [file.key(0)])
    let first = try peer.fetch([0, 1], of: file, from: 3)
    _ = peer.fetched(first, only: 1)
    let second = peer.located(peer.wait(.seconds(1)), at: 2)
    #expect(second.fetches.first?.request.keys == [file.key(0)])
    #expect(peer.fetched(first, .refused(.missing)).isEmpty)
    #expect(peer.exchange.availability.holders(of: file.key(0)) == [member(3)])
    #expect(peer.fetched(first, only: 0).cancels == [member(2)])
    #expect(peer.exchange.wantedCount == 0)
  }

  @Test(
    "all requests to a failed member move, and it is skipped for 5 s, or 10 min if corrupt",
    arguments: [false, true])
  func skipped(isCorrupt: Bool) throws {
    let first = try peer.fetch([0], of: file, from: 3)
    _ = try peer.fetch([4], of: file, from: 3)
    let again = peer.fetched(first, isCorrupt ? .corrupt : .failed)
    #expect(again.exclusions == [[3], [3]])
    #expect(again.contains(ExchangeDirective.reportCorrupt(member(3))) == isCorrupt)
    // Neither a lesser fault nor a sign of life shortens the time.
    _ = peer.disconnected(from: 3) + peer.statusReplied(by: 3, true)
    let seconds: Int = isCorrupt ? 600 : 5
    peer.exchange.expire(now: .seconds(seconds - 1))
    #expect(peer.located(peer.want([8], of: file), at: 3).exclusions == [[3]])
    peer.exchange.expire(now: .seconds(seconds))
    #expect(peer.located(peer.want([12], of: file), at: 3).sources == [member(3)])
  }

  @Test("requests to a departed member are sent elsewhere without a CANCEL")
  func departed() throws {
    _ = try peer.fetch([0], of: file, from: 3)
    let again = peer.remove(3)
    #expect(again.locates.count == 1 && again.cancels.isEmpty)
  }

  @Test("a peer follows the MDS's redirect, and after six failed attempts demands the data")
  func redirects() throws {
    let redirect = FetchOutcome.refused(.elsewhere(member(3), Rank(1)))
    var fetch = try peer.fetch([0, 1], of: file, from: nil)
    fetch = try #require(peer.fetched(fetch, redirect).fetches.first)
    #expect(fetch.from.id == member(3) && fetch.request.rank == Rank(1))
    for attempt in 1...6 {
      fetch = try #require(peer.fetched(fetch, redirect).fetches.first)
      let rank: Rank = attempt < 6 ? .highest : .lowest
      #expect(fetch.from == .origin && fetch.request.rank == rank)
    }
    #expect(peer.exchange.counts.originFallbacks == 2)
  }

  @Test(
    "the MDS is retried after a delay, twelve times in all",
    arguments: [FetchOutcome.refused(.busy), .failed, .corrupt])
  func busyOrigin(outcome: FetchOutcome) {
    var directives = peer.located(peer.want([0, 1], of: file), at: nil)
    var count = 0
    while let fetch = directives.fetches.first, count < 99 {
      count += 1
      #expect(peer.fetched(fetch, outcome).fetches.isEmpty)
      directives = peer.wait(Timing.originRetry)
    }
    #expect(count == 12)
    #expect(directives.failures == [0: .unavailable, 1: .unavailable])
  }

  @Test("a refusal by the MDS fails one block, and a changed file all, also for waiting members")
  func gone() throws {
    let fetch = try peer.fetch([0, 1], of: file, from: nil)
    _ = try peer.fetch([4], of: file, from: 3)
    _ = peer.fetchRequested(7, by: 2, file, 4)
    #expect(peer.fetched(fetch, .refused(.missing), only: 0).failures == [0: .unavailable])
    let rest = peer.fetched(fetch, .refused(.gone), only: 1)
    #expect(rest.failures == [1: .versionGone, 4: .versionGone])
    #expect(rest.uploads.refusals == [7: .missing])
    #expect(rest.cancels == [member(3)])
  }

  @Test("a block beyond wantedLimit or the largest file fails immediately and leaves no state")
  func limit() {
    peer.exchange.settings.wantedLimit = 2
    let failures = peer.want([.max, 0, 1, 8], of: file).failures
    #expect(failures == [8: .unavailable, UInt32.max: .unavailable])
    #expect(peer.exchange.tableSizes["wanted_chunks"] == 1)
  }

  @Test("an unresponsive tracker is skipped, and its late reply is ignored")
  func silentTracker() {
    let asked = peer.want([0], of: file)
    _ = peer.wait(.milliseconds(400))
    #expect(peer.exchange.counts.trackerTimeouts == 1)
    #expect(!peer.exchange.awaitedMembers.contains(member(4)))
    #expect(peer.located(asked, at: 3).isEmpty)
  }

  @Test("a source without data is abandoned after a time that depends on its reply to STATUS")
  func timeouts() throws {
    let cases: [(Bool?, Int)] = [(nil, 350), (false, 900), (true, 15_000)]
    for (isQueued, milliseconds) in cases {
      let peer = Peer()
      _ = try peer.fetch([0], of: file, from: 3)
      let again = peer.wait(.seconds(20), isQueued: isQueued)
      #expect(again.cancels == [member(3)])
      #expect(peer.now == Instant.milliseconds(milliseconds))
      #expect(peer.exchange.counts.abandonedSources == 1)
      peer.exchange.expire(now: peer.now + Timing.failureBackoff)
      let isSkipped = peer.exchange.tableSizes["skipped_members"] == 1
      #expect(isSkipped == (isQueued == true), "a long delay is remembered for longer")
    }
  }

  @Test("a queued prefetch waits, and a reader's time limit starts again with each block")
  func waitLimit() throws {
    let fetch = try peer.fetch([0, 1], of: file, from: 3, isDemand: false)
    #expect(peer.wait(.seconds(20), isQueued: true).cancels.isEmpty)
    _ = peer.want([0, 1], of: file) + peer.wait(.seconds(10), isQueued: true)
    _ = peer.fetched(fetch, only: 0) + peer.wait(.seconds(20), isQueued: true)
    #expect(peer.now == Instant.seconds(45))
  }

  @Test(
    "a reader waits longer, but not for ever, for a parent that delivers other chunks",
    arguments: [(1, 25), (3, 35)])
  func movingQueue(blockCount: Int, seconds: Int) throws {
    let ahead = try peer.fetch([0, 1, 2], of: file, from: 3, isDemand: false)
    _ = try peer.fetch([4], of: file, from: 3)
    for index in 0..<UInt32(blockCount) {
      #expect(peer.wait(.seconds(10), isQueued: true).cancels.isEmpty)
      _ = peer.fetched(ahead, only: index)
    }
    #expect(peer.wait(.seconds(20), isQueued: true).cancels.contains(member(3)))
    #expect(peer.now == Instant.milliseconds(seconds * 1000))
  }

  @Test("a source whose STATUS call fails is abandoned immediately")
  func failedStatus() throws {
    _ = try peer.fetch([0], of: file, from: 3)
    #expect(peer.statusReplied(by: 3, nil).isEmpty, "no call is outstanding")
    #expect(peer.wait(.milliseconds(100)) == [.askStatus(of: member(3))])
    #expect(peer.statusReplied(by: 3, nil).exclusions == [[3]])
  }

  @Test("after the clock jumps an hour, no block is lost")
  func clockJump() throws {
    _ = try peer.fetch([0], of: file, from: 3)
    peer.now = .seconds(3600)
    peer.exchange.expire(now: peer.now)
    #expect(peer.wait(.seconds(1)).exclusions == [[3]])
  }

  @Test("an abandoned source that responds after all is used again")
  func recovered() throws {
    _ = try peer.fetch([0], of: file, from: 3)
    _ = peer.wait(.seconds(1)) + peer.statusReplied(by: 3, false)
    #expect(peer.located(peer.want([4], of: file), at: 3).sources == [member(3)])
  }

  @Test("a source is left if it is known to be slow")
  func slowSource() throws {
    _ = try peer.fetch([0], of: file, from: 3)
    peer.exchange.neighborhood.setLoad(mds, capacity: 0, queueSeconds: 0, slowDownloader: member(3))
    #expect(peer.wait(Timing.tick).cancels == [member(3)])
  }

  @Test(
    "a peer that learns that it is slow refuses its children and moves once",
    arguments: [3, nil] as [UInt64?])
  func ownSlowness(parent: UInt64?) throws {
    let fetch = try peer.fetch([0], of: file, from: parent)
    _ = peer.fetchRequested(7, by: 2, file, 0, rank: 11)
    for witness in [member(3), member(4)] {
      peer.exchange.neighborhood.setLoad(
        witness, capacity: 0, queueSeconds: 0, slowDownloader: member(1))
    }
    let moved = peer.wait(Timing.ratePeriod, isQueued: true)
    #expect(moved.cancels == [fetch.from.id])
    #expect(moved.exclusions == [[1]])
    #expect(moved.uploads.refusals == [7: .busy])
    #expect(moved.locates.first?.request.rank == Rank.highest)
    #expect(peer.wait(Timing.tick).isEmpty)
  }

  @Test(
    "a peer leaves a parent that reports it, unless it is receiving much",
    arguments: [0, 4_000_000])
  func reported(bytesPerTick: Int) throws {
    _ = try peer.fetch([0], of: file, from: 3)
    _ = peer.fetchRequested(7, by: 2, file, 0, rank: 11)
    peer.exchange.neighborhood.setLoad(
      member(3), capacity: 0, received: 1e7, queueSeconds: 0, slowDownloader: member(1))
    let other = try peer.fetch([4], of: file, from: 3)
    var directives: [ExchangeDirective] = []
    for tick in 1...8 {
      let total = UInt64(tick * max(4096, bytesPerTick))
      peer.exchange.heard(from: member(3), at: peer.now, byteCount: total)
      directives += peer.fetched(other, .arrived(bytes: bytesPerTick)) + peer.wait(Timing.tick)
    }
    #expect(directives.exclusions == (bytesPerTick == 0 ? [[3]] : []))
    #expect(directives.uploads.refusals.isEmpty, "it keeps its children")
  }
}
