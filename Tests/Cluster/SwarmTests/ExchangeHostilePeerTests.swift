import Availability
import Placement
import Support
import TestSupport
import Testing

@testable import Swarm

/// A member that lies, floods or sends nonsense causes no lasting harm.
@Suite struct ExchangeHostilePeerTests {
  private let file = exchanged(at: 4, among: [1, 2, 3, 4])
  private let peer = Peer {
    $0.wantedLimit = 50
    $0.waiterLimit = 60
    $0.uploads.limit = 140
    $0.tracker.chunkLimit = 64
  }

  @Test("unsolicited replies and replies of the wrong type have no effect")
  func uninvited() throws {
    var fetch = try peer.fetch([0], of: file, from: 3)
    #expect(peer.located(fetch.call, nil).isEmpty)
    fetch.call = ExchangeCall(chunk: fetch.call.chunk, number: .max)
    for source in [FetchSource.origin, .peer(member(3))] {
      fetch.from = source
      for outcome in [FetchOutcome.refused(.missing), .refused(.busy), .failed] {
        #expect(peer.fetched(fetch, outcome).isEmpty)
      }
    }
    #expect(peer.exchange.awaitedMembers == [member(3)])
  }

  @Test(
    "a tracker that keeps assigning the requester or a stranger is bypassed",
    arguments: [1, 77] as [UInt64])
  func unusable(parent: UInt64) {
    var directives = peer.want([0], of: file, isDemand: false)
    for _ in 0..<6 { directives = peer.located(directives, at: parent) }
    #expect(directives.sources == [mds])
  }

  @Test(
    "a request beyond the end of the file starts no download",
    arguments: [4, 1000, 0xffff_fffe] as [UInt32])
  func behindTheEnd(index: UInt32) {
    #expect(peer.fetchRequested(1, by: 2, file, index) == [.upload(.refuse(1, .missing))])
    #expect(peer.locateRequested(2, by: 2, file, chunk: index / 4) == [.replyToLocate(2, .nobody)])
    #expect(peer.exchange.tableSizes["tracker_chunks"] == 0)
  }

  @Test("exclusion lists are sent within their limit, and a long one affects no other member")
  func longExclusion() throws {
    for one: UInt64 in 100..<140 { _ = peer.disconnected(from: one) }
    #expect(peer.want([0], of: file).exclusions.first?.count == LocateRequest.excludedLimit)
    try peer.exchange.availability.learn(member(3), holds: [file.key(0)])
    let many = Array(UInt64(1000)...3000)
    for _ in 1...3 {
      #expect(peer.locateRequested(1, by: 2, file, excluded: many).parents == [1: 3])
    }
  }

  @Test("a report that a holder is slow moves a fetch only once that fetch is slow")
  func reportedHolder() throws {
    try peer.exchange.availability.learn(member(3), holds: [file.key(0)])
    peer.exchange.neighborhood.setLoad(mds, capacity: 0, queueSeconds: 0, slowDownloader: member(3))
    _ = try peer.fetch([0], of: file, from: 3)
    _ = peer.wait(Timing.tick)
    #expect(peer.exchange.awaitedMembers == [member(3)])
    peer.now += peer.exchange.settings.hedgeAfter
    _ = peer.wait(Timing.tick)
    #expect(peer.exchange.awaitedMembers == [member(4)])
    #expect(peer.exchange.counts.abandonedSources == 0)
  }

  @Test("a flood of calls stays within the limits, and every excess call gets a reply")
  func flood() {
    var refused = 0
    for token: ExchangeToken in 0..<600 {
      let (one, file) = (2 + token % 3, exchanged(token / 2))
      let held: [UInt32] = token % 5 == 0 ? [0] : []
      refused += peer.fetchRequested(token, by: one, file, 0, held: held).uploads.refusals.count
      #expect(peer.locateRequested(token, by: one, file, excluded: [1]).count == 1)
    }
    #expect(peer.exchange.wantedCount <= 50)
    #expect(peer.exchange.waitingCount == 130 && refused == 470)
    #expect(peer.exchange.tableSizes["tracker_chunks"] == 64)
  }

  @Test(
    "under random events with extreme values, every request gets exactly one reply",
    arguments: UInt64(1)...scaled(3, full: 12))
  func nonsense(seed: UInt64) {
    var random = SplitMix64(seed: seed)
    func pick<Value>(_ values: [Value]) -> Value {
      values[Int.random(in: values.indices, using: &random)]
    }
    var open: Set<ExchangeToken> = []
    var active: [ExchangeToken] = []
    var calls: [ExchangeDirective] = []
    func record(_ directives: [ExchangeDirective]) {
      for directive in directives {
        switch directive {
        case .replyToLocate(let token, _), .upload(.send(let token, _)),
          .upload(.refuse(let token, _)):
          if open.remove(token) == nil { Issue.record("request \(token) got a second reply") }
        case .locate, .fetch: calls = Array(calls.suffix(7)) + [directive]
        default: break
        }
      }
      active += directives.uploads.sends
    }
    let numbers: [UInt32] = [0, 1, 2, 0x100_0001, 0xffff_fffe, .max, .max]
    let loads: [Double] = [0, 1, -1, 1e7, 1.8e19, .infinity, .nan]
    let ids = Array(UInt64(1)...8)
    var origin = OriginExchange(local: neighbor(9000), availability: AvailabilityView(local: mds))
    for token in stride(from: UInt64(0), to: 6000, by: 4) {
      let (one, rank) = (pick(ids), pick(numbers))
      let index: UInt32 = pick([0, 1, 4, 5, 0xffff_fffc])
      var file = exchanged(pick([1, 2, 3]))
      file.size = pick([0, 1, 0x40_0000, UInt64.max, UInt64.max])
      switch Int.random(in: 0..<16, using: &random) {
      case 0: record(peer.want([index, rank], of: file, isDemand: pick([true, false])))
      case 1: record(peer.located(calls, at: one == 8 ? nil : one, rank: rank))
      case 2, 3:
        let outcomes: [FetchOutcome] = [
          .arrived(bytes: 0), .arrived(bytes: blockBytes), .failed, .corrupt, .refused(.busy),
          .refused(.missing), .refused(.gone), .refused(.elsewhere(member(one), Rank(rank))),
        ]
        if !calls.fetches.isEmpty { record(peer.fetched(pick(calls.fetches), pick(outcomes))) }
      case 4, 5:
        open.insert(token)
        let turn: UInt32 = pick(numbers)
        record(
          peer.locateRequested(
            token, by: one, file, chunk: index / 4, rank: rank, excluded: [pick(ids)], turn: turn))
      case 6:
        for offset: UInt64 in 0..<3 { open.insert(token + offset) }
        record(
          peer.fetchRequested(
            token, by: one, file, index, count: 3, rank: rank, held: [pick(numbers)]))
        let request = FetchRequest(
          file: file, indices: index..<index + 3, isDemand: true, rank: Rank(rank))
        _ = origin.fetchRequested(token, by: member(one), request, now: peer.now)
      case 7: record(peer.cancelRequested(by: one, file.key(rank)))
      case 8: record(peer.sent(active.popLast() ?? token))
      case 9: record(peer.statusReplied(by: one, one == 2 ? nil : rank > 2))
      case 10: record(rank > 0 ? peer.remove(one) : peer.disconnected(from: one))
      case 11, 12:
        let moved = neighbor(one, zone: "z\(one / 7)", rack: "r\(rank % 2)", isServing: rank > 0)
        peer.exchange.neighborhood.insert(moved)
        origin.neighborhood.insert(moved)
      case 13:
        peer.exchange.neighborhood.setLoad(
          member(one), capacity: pick(loads), received: pick(loads), queueSeconds: pick(loads),
          slowDownloader: member(pick(ids)))
      default:
        if rank == 0 { peer.now += Timing.quarantine }
        record(peer.wait(Timing.tick))
      }
    }
    for number: UInt64 in 1...3 { record(peer.exchange.forget(version(number))) }
    record(peer.wait(.seconds(1)))
    while let token = active.popLast() { record(peer.sent(token)) }
    #expect(open.isEmpty)
    #expect(peer.exchange.nextDeadline(now: peer.now) == nil)
  }
}
