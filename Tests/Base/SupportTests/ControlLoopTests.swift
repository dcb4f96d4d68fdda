import NIOCore
import NIOEmbedded
import Support
import Synchronization
import Testing

@Suite struct ControlLoopTests {
  private final class Ticks: Sendable {
    let loop = NIOAsyncTestingEventLoop()
    let control: ControlLoop
    private let count = Atomic(0)

    init() {
      control = ControlLoop(loop)
      control.setIdleInterval(.seconds(4))
      _ = control.repeating(every: .milliseconds(100)) { self.count.add(1, ordering: .relaxed) }
    }

    /// Returns the number of ticks in the next `seconds`.
    func run(seconds: Int64) async -> Int {
      await loop.run()
      await loop.advanceTime(by: .seconds(seconds))
      return count.exchange(0, ordering: .relaxed)
    }
  }

  @Test("an idle daemon ticks once per idle interval, and activity restores the rate at once")
  func idle() async {
    let ticks = Ticks()
    #expect(await ticks.run(seconds: 4) == 40)
    _ = await ticks.run(seconds: 4)
    #expect(await ticks.run(seconds: 41) == 10 && ticks.control.isIdle)
    ticks.control.recordActivity()
    #expect(await ticks.run(seconds: 1) >= 10)
    #expect(ticks.control.slack == .zero && ticks.control.stretch == 1)
  }

  @Test("late ticks extend timeouts and slow periodic work, within limits")
  func starved() async {
    let loop = NIOAsyncTestingEventLoop()
    await loop.advanceTime(by: .seconds(100))
    let control = ControlLoop(loop)
    await control.ticked(late: .seconds(60))
    #expect(control.slack == .zero)
    for _ in 0..<20 { await control.ticked(late: .milliseconds(10)) }
    #expect(control.slack == .seconds(10) && control.stretch == 21)
    for _ in 0..<20 { await control.ticked(late: .zero) }
    #expect(control.slack == .zero)
  }

  @Test("a cancelled task stops waiting for its tick")
  func cancelled() async {
    let control = ControlLoop(NIOAsyncTestingEventLoop())
    let task = Task { try await control.tick(every: .seconds(1)) }
    task.cancel()
    await #expect(throws: CancellationError.self) { try await task.value }
  }
}

extension ControlLoop {
  fileprivate func ticked(late: TimeAmount) async {
    try? await loop.submit { self.fire(self.loop.now - late) }.get()
  }
}
