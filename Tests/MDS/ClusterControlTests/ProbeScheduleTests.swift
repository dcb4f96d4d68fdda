import Support
import Testing

@testable import ClusterControl

@Suite struct ProbeScheduleTests {
  @Test("the number of concurrent probes is bounded")
  func bounded() {
    var schedule = ProbeSchedule(concurrency: 8)
    for server: UInt64 in 1...1000 { schedule.add(server: server, addressCount: 2) }
    let first = schedule.start()
    #expect(first.count == 8)
    #expect(schedule.start().isEmpty)
    schedule.finished(first[0], isSettled: true, now: .zero)
    #expect(schedule.start().count == 1)
  }

  @Test(
    "idle data servers and those of a large cluster take turns with handshakes",
    arguments: [(16, false, 16), (16, true, 2), (128, false, 16), (1024, false, 128)])
  func handshakes(count: Int, isIdle: Bool, expected: Int) {
    var schedule = ProbeSchedule()
    let servers = 1...UInt64(count)
    for server in servers { schedule.add(server: server, addressCount: 1) }
    var checked = Set<UInt64>()
    for round in 0..<8 {
      let now = Instant.seconds(1) + ProbeSchedule.idleInterval * round
      let due = servers.filter { schedule.needsHandshake(server: $0, isIdle: isIdle, now: now) }
      #expect(due.count == expected)
      checked.formUnion(due)
    }
    #expect(checked.count == count)
  }

  @Test("a new data server is probed before the periodic probes that are queued")
  func newFirst() {
    var schedule = ProbeSchedule(concurrency: 1)
    schedule.add(server: 1, addressCount: 1)
    for target in schedule.start() { schedule.finished(target, isSettled: true, now: .zero) }
    schedule.retain(servers: [1], now: .zero + ProbeSchedule.interval)
    schedule.add(server: 2, addressCount: 1)
    #expect(schedule.start().map(\.server) == [2])
  }

  @Test("an address is probed again after the interval, or immediately if it is in doubt")
  func periodic() {
    var schedule = ProbeSchedule()
    schedule.add(server: 1, addressCount: 2)
    for target in schedule.start() {
      schedule.finished(target, isSettled: target.addressIndex == 0, now: .zero)
    }
    schedule.retain(servers: [1], now: .seconds(1))
    #expect(schedule.start().map(\.addressIndex) == [1])
    schedule.retain(servers: [1], now: .zero + ProbeSchedule.interval)
    #expect(schedule.start().map(\.addressIndex) == [0])
  }

  @Test("an idle data server is probed rarely, and at once when it is used again")
  func idle() {
    var schedule = ProbeSchedule()
    for server: UInt64 in 1...2 { schedule.add(server: server, addressCount: 1) }
    for target in schedule.start() { schedule.finished(target, isSettled: true, now: .zero) }
    let early = Instant.zero + ProbeSchedule.idleInterval - .seconds(1)
    schedule.retain(servers: [1, 2], idle: [1, 2], now: early)
    #expect(schedule.start().isEmpty)
    schedule.retain(servers: [1, 2], idle: [2], now: early)
    #expect(schedule.start().map(\.server) == [1])
    schedule.retain(servers: [1, 2], idle: [2], now: .zero + ProbeSchedule.idleInterval)
    #expect(schedule.start().map(\.server) == [2])
  }

  @Test("a removed data server leaves no state, even while it is being probed")
  func released() {
    var schedule = ProbeSchedule(concurrency: 1)
    schedule.add(server: 1, addressCount: 2)
    let running = schedule.start()
    schedule.retain(servers: [], now: .zero)
    for target in running { schedule.finished(target, isSettled: true, now: .zero) }
    #expect(schedule.count == 0)
    #expect(schedule.start().isEmpty)
  }
}
