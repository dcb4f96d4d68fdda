import Availability
import Placement
import Support
import Testing

@testable import Swarm

/// Member 1 is asked for a file whose tracker is member 4.
@Suite struct ExchangeServingTests {
  private let file = exchanged(at: 4, among: [1, 2, 3, 4], blocks: 64)
  private let peer = Peer { $0.uploads.slots = 1 }

  @Test("each block of a FETCH is sent when it is there, and the missing ones are fetched")
  func severalBlocks() throws {
    let asked = peer.fetchRequested(10, by: 2, file, 0, count: 4, held: [0, 3])
    #expect(asked.uploads == [.send(10, file.key(0))])
    #expect(peer.sent(10).uploads == [.send(13, file.key(3))])
    #expect(peer.sent(13).isEmpty)
    let fetch = try #require(peer.located(asked, at: 3).fetches.first)
    #expect(fetch.request.keys == [file.key(1), file.key(2)] && fetch.request.isDemand)
    #expect(peer.fetched(fetch, only: 2).uploads == [.send(12, file.key(2))])
  }

  @Test("a request waits only for a fetch with a lower rank, but a cached block is always sent")
  func ranks() throws {
    _ = try peer.fetch([0], of: file, from: 3)
    #expect(peer.fetchRequested(1, by: 2, file, 0, rank: 11).isEmpty)
    #expect(peer.fetchRequested(2, by: 3, file, 0, rank: 10).uploads.refusals == [2: .busy])
    #expect(peer.fetchRequested(3, by: 3, file, 8, rank: 0).uploads.refusals == [3: .missing])
    #expect(peer.fetchRequested(4, by: 3, file, 1, rank: 0, held: [1]).uploads.sends == [4])
    #expect(peer.exchange.counts.rankRefusals == 1)
  }

  @Test("a fetch stays below the ranks of its waiters, whatever the tracker assigns")
  func lowered() {
    let asked = peer.fetchRequested(1, by: 2, file, 0, rank: 9)
    #expect(asked.locates.first?.request.rank == Rank(8))
    _ = peer.fetchRequested(2, by: 4, file, 0, rank: 5)
    #expect(peer.located(asked, at: 2, rank: .max).fetches.first?.request.rank == Rank(4))
    let last = peer.fetchRequested(3, by: 2, file, 4, rank: 1)
    #expect(last.sources == [mds] && last.fetches.first?.request.rank == Rank.lowest)
  }

  @Test("STATUS is positive while a member waits for a block or a slot")
  func status() {
    _ = peer.fetchRequested(1, by: 2, file, 0, count: 2, held: [0, 1])
    _ = peer.fetchRequested(3, by: 3, file, 0, held: [0])
    _ = peer.fetchRequested(4, by: 4, file, 2)
    let replies = (UInt64(2)...5).map { peer.exchange.isQueued(for: member($0)) }
    #expect(replies == [false, true, true, false])
  }

  @Test("CANCEL refuses one member's requests for a chunk, except an upload in progress")
  func cancel() {
    _ = peer.fetchRequested(1, by: 2, file, 0, count: 3, held: [0, 1])
    _ = peer.fetchRequested(4, by: 2, file, 4, held: [4])
    #expect(peer.cancelRequested(by: 3, file.key(0)).isEmpty)
    #expect(peer.cancelRequested(by: 2, file.key(0)).uploads.refusals == [2: .busy, 3: .busy])
    #expect(peer.sent(1).uploads.sends == [4])
  }

  @Test("nothing is sent to a departed member or on a closed connection")
  func departed() {
    _ = peer.fetchRequested(1, by: 2, file, 0, count: 3, held: [0, 1])
    _ = peer.fetchRequested(4, by: 3, file, 1, count: 2, held: [1])
    peer.exchange.drop([4, 5, 77], of: member(3))
    #expect(peer.remove(2).uploads.refusals == [2: .busy, 3: .busy])
    #expect(peer.sent(1).isEmpty && peer.exchange.waitingCount == 0)
  }

  @Test("requests beyond waiterLimit, and waiters beyond the upload limit, are refused as busy")
  func limits() throws {
    peer.exchange.settings.waiterLimit = 3
    peer.exchange.settings.uploads.limit = 4
    let fetch = try peer.fetch([0, 1, 2, 3], of: file, from: 3)
    #expect(peer.fetchRequested(1, by: 2, file, 0, count: 4).uploads.refusals == [4: .busy])
    #expect(peer.fetched(fetch).uploads.refusals == [3: .busy])
  }

  @Test("a draining peer sends cached blocks and fetches no others")
  func draining() {
    peer.exchange.isDraining = true
    let replies = peer.fetchRequested(1, by: 2, file, 0, count: 2, held: [0]).uploads
    #expect(replies == [.refuse(2, .missing), .send(1, file.key(0))])
  }

  @Test("the queueing delay is the queued bytes divided by the rate, or 0 without a rate")
  func queueSeconds() {
    _ = peer.fetchRequested(1, by: 2, file, 0, count: 2, held: [0, 1])
    #expect(peer.exchange.queueSeconds(at: Double(blockBytes)) == 2)
    #expect(peer.exchange.queueSeconds(at: 0) == 0)
  }

  @Test("new settings apply to the next decision and do not disturb active transfers")
  func change() {
    _ = peer.fetchRequested(1, by: 2, file, 0, count: 2, held: [0, 1])
    peer.exchange.settings.uploads.slots = 8
    #expect(peer.fetchRequested(3, by: 3, file, 0, held: [0]).uploads.sends.sorted() == [2, 3])
    #expect(peer.exchange.waitingCount == 3)
  }

  @Test(
    "a late member of this rack takes over an export that no reader waits for",
    arguments: [false, true])
  func handover(isDemand: Bool) {
    for (one, rack) in [(1, "a"), (2, "a"), (3, "b")] as [(UInt64, String)] {
      peer.exchange.neighborhood.insert(neighbor(one, rack: rack))
    }
    let request = FetchRequest(file: file, indices: 0..<4, isDemand: isDemand)
    _ = peer.exchange.fetchRequested(10, by: member(3), request, now: peer.now) { _ in false }
    let refusals = peer.fetchRequested(20, by: 2, file, 0).uploads.refusals
    #expect(refusals.keys.sorted() == (isDemand ? [] : [10, 11, 12, 13]))
  }
}
