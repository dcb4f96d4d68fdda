import NFSState
import NFSv4
import Testing
import Support

@Suite struct DirectoryFollowerTests {
  @Test("a call that began without a lease is not answered once a later lease has lapsed")
  func laterLease() {
    var (follower, cache) = (DirectoryFollower(clock: LeaseClock()), DirectoryCache())
    let call = follower.beginCall(now: .seconds(1))
    func sync(leaseSeconds: UInt32, at now: Instant) {
      let reply = PROXY_SYNC4resok(
        epoch: 1, position: 0, leaseSeconds: leaseSeconds, exports: [1], entries: [])
      if follower.apply(reply, sentAt: now, now: now, to: &cache) { follower.acknowledge(reply) }
    }
    sync(leaseSeconds: 0, at: .seconds(1))
    var permitted = [follower.mayReply(to: call, now: .seconds(1))]
    sync(leaseSeconds: 5, at: .seconds(2))
    permitted += [3, 8].map { follower.mayReply(to: call, now: .seconds($0)) }
    sync(leaseSeconds: 5, at: .seconds(9))
    permitted.append(follower.mayReply(to: call, now: .seconds(9)))
    #expect(permitted == [true, true, false, false])
  }
}
