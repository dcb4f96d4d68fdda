import Support
import Testing

@testable import Linux

@Suite struct SettlingClockTests {
  @Test(
    "files that were settled stay settled ten seconds after the clock is set back an hour",
    arguments: [
      (changed: 9_990 as Int64, isSettled: true), (10_020, false), (6_410, false), (6_412, false),
      (6_400, true),
    ])
  func setBack(changed: Int64, isSettled: Bool) {
    let clock = SettlingClock()
    clock.record((10_000, 0), uptime: 50)
    #expect(clock.isSettled((changed, 0), isLocal: true, now: (6_410, 0), uptime: 60) == isSettled)
  }

  @Test(
    "a remote change settles by the time since it was seen, whatever the clocks say",
    arguments: [-600, 0, 600] as [Int64], [(1, 3), (0, 5)] as [(UInt32, Int64)])
  func remote(skew: Int64, grain: (nanoseconds: UInt32, wait: Int64)) {
    var clock = RemoteClock()
    func isSettled(_ changed: Int64, after seconds: Int64) -> Bool {
      clock.isSettled(
        (changed, grain.nanoseconds), of: Int(changed), now: (10_000 + seconds, 0),
        uptime: .seconds(seconds))
    }
    #expect(isSettled(6_000, after: 0))
    #expect(!isSettled(10_000 + skew, after: 0))
    #expect(isSettled(9_990 + skew, after: 0))
    #expect(!isSettled(10_000 + skew, after: grain.wait - 2))
    #expect(isSettled(10_000 + skew, after: grain.wait))
  }

  @Test(
    "new changes are unsettled after a remote clock was set back",
    arguments: [60, 7200] as [Int64])
  func remoteSetBack(step: Int64) {
    var clock = RemoteClock()
    func isSettled(_ changed: Int64, of object: Int, after seconds: Int64) -> Bool {
      clock.isSettled(
        (changed, 1), of: object, now: (10_000 + seconds, 0), uptime: .seconds(seconds))
    }
    #expect(!isSettled(10_000, of: 1, after: 0))
    #expect(isSettled(10_001, of: 1, after: 10))
    #expect(!isSettled(10_012 - step, of: 1, after: 13))
    #expect(isSettled(10_012 - step, of: 1, after: 15))
    // A file from before the step must not restore the trust in the old bound.
    #expect(isSettled(10_005, of: 2, after: 20))
    #expect(!isSettled(10_030 - step, of: 3, after: 30))
    #expect(isSettled(10_030 - step, of: 3, after: 32))
  }

  @Test("a ctime in the future does not make a new remote change look old")
  func wrongClock() {
    var clock = RemoteClock()
    let results = [99_000, 10_000].map {
      clock.isSettled(($0, 1), of: Int($0), now: (10_000, 0), uptime: .zero)
    }
    #expect(results == [false, false])
  }

  @Test("a file with a future timestamp from another machine is not settled")
  func future() {
    let clock = SettlingClock()
    clock.record((13_600, 0), uptime: 0)
    #expect(!clock.isSettled((10_060, 0), isLocal: false, now: (10_000, 0), uptime: 50))
  }
}
