import Availability
import ClusterWire
import Placement
import Support
import Testing

@testable import Swarm

typealias SentFetch = (call: ExchangeCall, from: FetchSource, request: FetchRequest)

/// An `Exchange` with its own clock, for tests that feed it events directly. Its invariants are
/// checked after each event.
final class Peer {
  var exchange: Exchange
  var now = Instant.zero

  init(
    _ local: UInt64 = 1, among others: [UInt64] = [2, 3, 4],
    _ change: (inout Exchange.Settings) -> Void = { _ in }
  ) {
    var settings = Exchange.Settings()
    change(&settings)
    exchange = Exchange(
      local: neighbor(local), availability: AvailabilityView(local: member(local)),
      settings: settings)
    for other in others { exchange.neighborhood.insert(neighbor(other)) }
    exchange.neighborhood.insert(Neighbor(id: mds, locality: Locality(), isServing: false))
    exchange.neighborhood.setOrigin(mds, locality: Locality())
  }

  private func checked(_ directives: [ExchangeDirective]) -> [ExchangeDirective] {
    if let broken = exchange.brokenInvariant { Issue.record("\(broken)") }
    return directives
  }

  func want(_ indices: [UInt32], of file: BlockFile, isDemand: Bool = true)
    -> [ExchangeDirective]
  {
    checked(exchange.want(indices, of: file, isDemand: isDemand, now: now))
  }

  /// Wants blocks, lets the tracker assign `parent` with rank 10 or nobody, and returns the FETCH.
  func fetch(
    _ indices: [UInt32], of file: BlockFile, from parent: UInt64?, isDemand: Bool = true
  ) throws -> SentFetch {
    let asked = want(indices, of: file, isDemand: isDemand)
    return try #require(located(asked, at: parent).fetches.first)
  }

  func located(_ call: ExchangeCall, _ reply: LocateReply?) -> [ExchangeDirective] {
    checked(exchange.located(call, reply, now: now))
  }

  /// Answers every LOCATE among the directives with `parent`, or with "nobody".
  func located(_ directives: [ExchangeDirective], at parent: UInt64?, rank: UInt32 = 10)
    -> [ExchangeDirective]
  {
    let reply = parent.map { LocateReply.parent(member($0), Rank(rank)) } ?? LocateReply.nobody
    return directives.locates.flatMap { located($0.call, reply) }
  }

  /// Answers one block of a FETCH, or all of them.
  func fetched(
    _ fetch: SentFetch, _ outcome: FetchOutcome = .arrived(bytes: 100), only: UInt32? = nil
  ) -> [ExchangeDirective] {
    var all: [ExchangeDirective] = []
    for index in fetch.request.indices where only == nil || only == index {
      all += checked(exchange.fetched(fetch.call, index, from: fetch.from, outcome, now: now))
    }
    return all
  }

  func locateRequested(
    _ token: ExchangeToken, by requester: UInt64, _ file: BlockFile, chunk: UInt32 = 0,
    rank: UInt32 = .max, excluded: [UInt64] = [], turn: UInt32? = nil, isHeld: Bool = false
  ) -> [ExchangeDirective] {
    let request = LocateRequest(
      file: file, index: chunk * Chunk.blockCount, rank: Rank(rank), excluded: excluded.map(member),
      turn: turn ?? chunk)
    return checked(
      exchange.locateRequested(token, by: member(requester), request, isHeld: isHeld, now: now))
  }

  func fetchRequested(
    _ token: ExchangeToken, by requester: UInt64, _ file: BlockFile, _ index: UInt32,
    count: UInt32 = 1, rank: UInt32 = .max, held: [UInt32] = []
  ) -> [ExchangeDirective] {
    let request = FetchRequest(
      file: file, indices: index..<index + count, isDemand: true, rank: Rank(rank))
    return checked(
      exchange.fetchRequested(token, by: member(requester), request, now: now) {
        held.contains($0.index)
      })
  }

  func cancelRequested(by one: UInt64, _ key: BlockKey) -> [ExchangeDirective] {
    checked(exchange.cancelRequested(by: member(one), key))
  }

  func sent(_ token: ExchangeToken) -> [ExchangeDirective] {
    checked(exchange.sent(token, bytes: 100, now: now))
  }

  func statusReplied(by one: UInt64, _ isQueued: Bool?) -> [ExchangeDirective] {
    checked(exchange.statusReplied(by: member(one), isQueued: isQueued, now: now))
  }

  func disconnected(from one: UInt64) -> [ExchangeDirective] {
    checked(exchange.disconnected(from: member(one), now: now))
  }

  func remove(_ one: UInt64) -> [ExchangeDirective] {
    checked(exchange.remove(member(one), now: now))
  }

  /// Ticks for `time`, or until a LOCATE or FETCH is sent.
  /// - Parameter isQueued: the reply to every STATUS; nil for none.
  func wait(_ time: Duration, isQueued: Bool? = nil) -> [ExchangeDirective] {
    var all: [ExchangeDirective] = []
    let end = now + time
    while now < end {
      now += Timing.tick
      let new = checked(exchange.tick(now: now))
      all += new
      for case .askStatus(let one) in new where isQueued != nil {
        all += statusReplied(by: one.rawValue, isQueued)
      }
      if !new.locates.isEmpty || !new.fetches.isEmpty { break }
    }
    return all
  }
}

extension FetchSource {
  var id: MemberID { if case .peer(let id) = self { id } else { mds } }
}

/// Filters directives by kind.
extension [ExchangeDirective] {
  var fetches: [SentFetch] {
    compactMap { if case .fetch(let call, let one, let ask) = $0 { (call, one, ask) } else { nil } }
  }
  var locates: [(call: ExchangeCall, at: MemberID, request: LocateRequest)] {
    compactMap {
      if case .locate(let call, let one, let ask) = $0 { (call, one, ask) } else { nil }
    }
  }
  var sources: [MemberID] { fetches.map { $0.from.id } }
  var exclusions: [[UInt64]] { locates.map { $0.request.excluded.map(\.rawValue) } }
  var cancels: [MemberID] {
    compactMap { if case .cancel(_, _, let source) = $0 { source.id } else { nil } }
  }
  var failures: [UInt32: ExchangeFailure] {
    var all: [UInt32: ExchangeFailure] = [:]
    for case .fail(let key, let failure) in self { all[key.index] = failure }
    return all
  }
  var uploads: [UploadDirective] {
    compactMap { if case .upload(let one) = $0 { one } else { nil } }
  }
  /// The assigned parents, by token.
  var parents: [ExchangeToken: UInt64] {
    var all: [ExchangeToken: UInt64] = [:]
    for case .replyToLocate(let token, .parent(let one, _)) in self { all[token] = one.rawValue }
    return all
  }
}
