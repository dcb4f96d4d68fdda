import Support
import Testing

@testable import Coherence

@Suite struct LeaseClockTests {
  @Test("the lease is counted from when the renewing request was sent")
  func sending() {
    let lease = LeaseClock()
    #expect(!lease.isValid(now: .seconds(1)))
    lease.renewed(sentAt: .seconds(10))
    #expect(!lease.isValid(now: .seconds(11)))
    lease.setLease(seconds: 30)
    #expect(lease.isValid(now: .seconds(39)))
    #expect(!lease.isValid(now: .seconds(40)))
    lease.renewed(sentAt: .seconds(20))
    lease.renewed(sentAt: .seconds(15))
    #expect(lease.isValid(now: .seconds(49)))
    lease.end()
    #expect(!lease.isValid(now: .seconds(21)))
  }

  @Test("the lease ends before the server's, even if the local clock is 0.1% slow")
  func slowClock() {
    let lease = LeaseClock()
    lease.setLease(seconds: 3600)
    lease.renewed(sentAt: .seconds(10))
    // This much time has passed on the slow clock when the server's one-hour lease ends.
    #expect(!lease.isValid(now: Instant.seconds(10) + Duration.seconds(3600) * 0.999))
    #expect(lease.isValid(now: Instant.seconds(10) + Duration.seconds(3600) * 0.99))
  }
}
