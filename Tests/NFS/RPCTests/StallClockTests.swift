import NIOCore
import Testing

@testable import RPC

@Suite struct StallClockTests {
  private func check(
    _ clock: inout StallClock, _ seconds: Int64, sent: Int? = nil,
    request: StallClock.Request? = nil, pressed: Set<StallClock.Stall> = []
  ) -> StallClock.Stall? {
    clock.check(
      at: .uptimeNanoseconds(0) + .seconds(1000 + seconds), sentBytes: sent, request: request,
      pressed: pressed)
  }

  @Test("unread replies count as stalled after exactly 30 seconds")
  func output() {
    var clock = StallClock()
    #expect(check(&clock, 0, sent: 7) == nil)
    #expect(check(&clock, 29, sent: 7) == nil)
    #expect(check(&clock, 30, sent: 7) == .output)
  }

  @Test("a single sent byte counts as progress")
  func slowOutput() {
    var clock = StallClock()
    for step in 0..<20 {
      #expect(check(&clock, Int64(step) * 29, sent: step) == nil)
    }
  }

  @Test("the stall timer resets when no output is pending")
  func outputGone() {
    var clock = StallClock()
    #expect(check(&clock, 0, sent: 7) == nil)
    #expect(check(&clock, 29) == nil)
    #expect(check(&clock, 31, sent: 7) == nil)
    #expect(check(&clock, 60, sent: 7) == nil)
    #expect(check(&clock, 61, sent: 7) == .output)
  }

  @Test("under memory pressure, the stall timeout is five seconds")
  func pressed() {
    let request = StallClock.Request(number: 1, byteCount: 1)
    for stall: StallClock.Stall in [.output, .request] {
      var clock = StallClock()
      let other: StallClock.Stall = stall == .output ? .request : .output
      #expect(check(&clock, 0, sent: 7, request: request) == nil)
      #expect(check(&clock, 4, sent: 7, request: request, pressed: [stall, other]) == nil)
      #expect(check(&clock, 5, sent: 7, request: request, pressed: [stall]) == stall)
    }
  }

  @Test("a trickling request counts as stalled; a steady one or a series does not")
  func requests() {
    var clock = StallClock()
    for second: Int64 in 0..<30 {
      #expect(check(&clock, second, request: .init(number: 1, byteCount: Int(second))) == nil)
    }
    #expect(check(&clock, 30, request: .init(number: 1, byteCount: 30)) == .request)
    clock = StallClock()
    for step in 0..<8 {
      let request = StallClock.Request(number: 1, byteCount: step * StallClock.requestBytes)
      #expect(check(&clock, Int64(step) * 29, request: request) == nil)
    }
    clock = StallClock()
    for step in 0..<20 {
      let request = StallClock.Request(number: step, byteCount: 100)
      #expect(check(&clock, Int64(step) * 29, request: request) == nil)
    }
  }
}
