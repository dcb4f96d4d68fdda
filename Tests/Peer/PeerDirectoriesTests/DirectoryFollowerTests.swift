import ClusterWire
import NFSv4
import NIOCore
import Support
import Testing

@testable import Coherence
@testable import PeerDirectories

@Suite struct DirectoryFollowerTests {
  private var follower = DirectoryFollower()
  private var cache = DirectoryCache()

  /// Grants what the follower wants: a short lease on export 1, and a long one on export 2.
  private mutating func sync(at now: Instant, epoch: UInt64 = 1) {
    var reply = PROXY_SYNC4resok(
      epoch: epoch, position: 0, leaseSeconds: 90, exports: [1, 2], entries: [])
    reply.leases = follower.wanted.map { .init($0, seconds: $0.export == 1 ? 5 : 90) }
    _ = follower.apply(reply, sentAt: now, to: &cache)
  }

  @Test("a peer that has served no call asks for no lease")
  mutating func unused() {
    sync(at: .seconds(1))
    #expect(follower.wanted.isEmpty)
  }

  @Test("a call is answered only from a loaded object, under a lease that outlasts the margin")
  mutating func decisions() {
    let handle = NfsFh4(ByteBuffer(repeating: 0, count: 16))
    let own = DirectoryObject.Entry(name: [], cookie: 0, handle: handle, attributes: Fattr4())
    var object = DirectoryObject(directory: own, class: .init(id: 1))
    object.region = PROXY_SYNC.Region.empty
    var reply = PROXY_SYNC4resok(
      epoch: 1, position: 0, leaseSeconds: 90, exports: [handle.exportID], entries: [])
    let now = Instant.seconds(1)
    var steps: [String] = []
    for margin in [0, 0, 0, 5] {
      reply.leases = follower.wanted.map { .init($0, seconds: 5) }
      _ = follower.apply(reply, sentAt: now, to: &cache)
      let query = DirectoryQuery(handle, arrival: now)
      switch query.decide(&cache, &follower, now: now, margin: .seconds(margin)).decision {
      case .answer: steps.append("answer")
      case .fetch(let name):
        steps.append("fetch")
        cache.insert(Directory(object, named: name), named: name, now: now)
      case let other: steps.append("\(other)")
      }
    }
    #expect(steps == ["noLease", "fetch", "answer", "noLease"])
  }

  @Test("a call that needs a page of a changed directory fetches the new head first")
  mutating func headBeforePage() {
    let handle = NfsFh4(ByteBuffer(repeating: 0, count: 16))
    let own = DirectoryObject.Entry(name: [], cookie: 0, handle: handle, attributes: Fattr4())
    let object = DirectoryObject(directory: own, class: .init(id: 1))
    var reply = PROXY_SYNC4resok(
      epoch: 1, position: 0, leaseSeconds: 90, exports: [handle.exportID], entries: [])
    reply.leases = [.init(.init(export: handle.exportID), seconds: 5)]
    let now = Instant.seconds(1)
    let query = DirectoryQuery(handle, part: 2, arrival: now)
    var fetched: [String] = []
    for version: UInt64 in [1, 2] {
      reply.position = version
      reply.entries = [.init(key: PROXY_SYNC.key(of: handle), number: version)]
      _ = follower.apply(reply, sentAt: now, to: &cache)
      while case .fetch(let name) = query.decide(&cache, &follower, now: now).decision {
        fetched.append("part \(name.part) of \(name.low)")
        cache.insert(Directory(object, named: name), named: name, now: now)
      }
    }
    #expect(fetched == ["part 0 of 1", "part 2 of 1", "part 0 of 2", "part 2 of 2"])
  }

  @Test("without calls, a short lease lapses and a long one is renewed")
  mutating func idle() {
    for export: UInt32 in [1, 2] { _ = follower.use(.init(export: export), now: .seconds(1)) }
    for second in 1...200 {
      sync(at: .seconds(second))
      #expect(follower.hasLease(on: .init(export: 1), at: .seconds(second)) == (second < 6))
      #expect(follower.hasLease(on: .init(export: 2), at: .seconds(second)))
    }
  }

  @Test("calls cause one request when the lease is missing, and one when it has aged")
  mutating func requests() {
    var isDue = [1, 1].map { follower.use(.init(export: 1), now: .seconds($0)) }
    sync(at: .seconds(1))
    isDue += [2, 3, 4].map { follower.use(.init(export: 1), now: .seconds($0)) }
    #expect(isDue == [true, false, false, true, false])
  }

  @Test("a peer that uses many cold regions takes one lease on them, which omits the hot ones")
  mutating func escalation() {
    var requestCount = 0
    for label in stride(from: UInt32(4), to: 200, by: 2)
    where follower.use(.init(export: 1, label: label), now: .seconds(1)) {
      sync(at: .seconds(1))
      requestCount += 1
    }
    #expect(requestCount == 9)
    #expect(follower.hasLease(on: .init(export: 1, label: 500), at: .seconds(2)))
    #expect(!follower.hasLease(on: .init(export: 1, label: 501), at: .seconds(2)))
  }

  @Test("a new epoch ends the leases that its reply does not renew")
  mutating func newEpoch() {
    _ = follower.use(.init(export: 1), now: .seconds(1))
    sync(at: .seconds(1))
    sync(at: .seconds(2), epoch: 2)
    #expect(!follower.hasLease(on: .init(export: 1), at: .seconds(2)))
  }
}
