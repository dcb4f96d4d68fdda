import NFSSessions
import NFSState
import NFSv4
import TestSessions
import Testing

@Suite struct GracePeriodTests {
  private let one = ReclaimKey(ownerid: [1], uid: 0)
  private let two = ReclaimKey(ownerid: [2], uid: 0)

  private func period(
    _ records: [ReclaimRecord], isLost: Bool = false
  ) -> GracePeriod {
    GracePeriod(records: records, isLost: isLost, now: .seconds(100), length: .seconds(90))
  }

  private func answer(
    _ grace: GracePeriod, _ request: GracePeriod.Request, by key: ReclaimKey? = nil
  ) -> Nfsstat4 {
    status { try grace.admit(request, by: key) }
  }

  @Test("a server without recovery records has no grace period and allows no reclaims")
  func fresh() {
    let grace = period([])
    #expect(grace.isOver)
    #expect(grace.remaining(now: .seconds(100)) == .zero)
    #expect(answer(grace, .exclude, by: one) == .NFS4_OK)
    #expect(answer(grace, .reclaim, by: one) == .NFS4ERR_NO_GRACE)
  }

  @Test("only a recorded client with the same user can reclaim, until it has finished")
  func rights() {
    var grace = period([ReclaimRecord(key: one), ReclaimRecord(key: two)])
    #expect(answer(grace, .reclaim, by: one) == .NFS4_OK)
    #expect(
      answer(grace, .reclaim, by: ReclaimKey(ownerid: [3], uid: 0)) == .NFS4ERR_NO_GRACE)
    #expect(
      answer(grace, .reclaim, by: ReclaimKey(ownerid: [1], uid: 1)) == .NFS4ERR_NO_GRACE)
    #expect(
      answer(grace, .reclaim, by: ReclaimKey(ownerid: [1], uid: nil)) == .NFS4ERR_NO_GRACE)
    #expect(answer(grace, .reclaim) == .NFS4ERR_NO_GRACE)
    grace.complete(one)
    #expect(answer(grace, .reclaim, by: one) == .NFS4ERR_NO_GRACE)
    #expect(answer(grace, .reclaim, by: two) == .NFS4_OK)
  }

  @Test("a client with revoked state cannot reclaim, but is waited for until it reconnects")
  func revoked() {
    var grace = period([ReclaimRecord(key: one, excludes: .opens, isRevoked: true)])
    #expect(answer(grace, .reclaim, by: one) == .NFS4ERR_NO_GRACE)
    #expect(answer(grace, .share) == .NFS4_OK)
    #expect(answer(grace, .exclude) == .NFS4ERR_GRACE)
    #expect(grace.pendingCount == 0)
    grace.complete(one)
    #expect(grace.isOver && grace.completedCount == 0)
  }

  @Test("exclusive access waits for all clients; reading only for those that may exclude it")
  func waiting() {
    var grace = period([ReclaimRecord(key: one, excludes: .opens), ReclaimRecord(key: two)])
    #expect(answer(grace, .exclude, by: two) == .NFS4ERR_GRACE)
    #expect(answer(grace, .share, by: two) == .NFS4ERR_GRACE)
    #expect(answer(grace, .share) == .NFS4ERR_GRACE)
    grace.complete(one)
    #expect(answer(grace, .share) == .NFS4_OK)
    #expect(answer(grace, .exclude) == .NFS4ERR_GRACE)
    grace.complete(two)
    #expect(answer(grace, .exclude) == .NFS4_OK)
  }

  @Test("the grace period ends early when all clients have finished or are gone")
  func early() {
    var grace = period([ReclaimRecord(key: one), ReclaimRecord(key: two)])
    grace.complete(one)
    grace.complete(one)
    #expect(grace.completedCount == 1)
    #expect(!grace.isOver)
    grace.withdraw(two)
    #expect(grace.isOver)
    #expect(grace.advance(now: .seconds(1000)).isEmpty)
  }

  @Test("the grace period ends after a lease and returns the clients that did not come back")
  func late() {
    var grace = period([ReclaimRecord(key: one, excludes: .opens), ReclaimRecord(key: two)])
    grace.complete(two)
    #expect(grace.remaining(now: .seconds(130)) == .seconds(60))
    #expect(grace.advance(now: .seconds(189)).isEmpty)
    #expect(!grace.isOver)
    #expect(grace.advance(now: .seconds(190)) == [one])
    #expect(grace.isOver)
    #expect(answer(grace, .reclaim, by: one) == .NFS4ERR_NO_GRACE)
    #expect(answer(grace, .share) == .NFS4_OK)
  }

  @Test("with lost records, nothing is reclaimed and exclusive access waits a whole lease")
  func lost() {
    var grace = period([], isLost: true)
    #expect(answer(grace, .reclaim, by: one) == .NFS4ERR_NO_GRACE)
    #expect(answer(grace, .share, by: one) == .NFS4_OK)
    #expect(answer(grace, .exclude, by: one) == .NFS4ERR_GRACE)
    grace.complete(one)
    grace.withdraw(two)
    #expect(answer(grace, .exclude, by: one) == .NFS4ERR_GRACE)
    #expect(grace.advance(now: .seconds(190)).isEmpty)
    #expect(answer(grace, .exclude, by: one) == .NFS4_OK)
  }
}
