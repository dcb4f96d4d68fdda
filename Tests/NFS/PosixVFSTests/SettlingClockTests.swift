import Testing

@testable import PosixVFS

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

  @Test("a file with a future timestamp from another machine is not settled")
  func future() {
    let clock = SettlingClock()
    clock.record((13_600, 0), uptime: 0)
    #expect(!clock.isSettled((10_060, 0), isLocal: false, now: (10_000, 0), uptime: 50))
  }
}
