import NFSv4
import Support
import Testing

@testable import Coherence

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
