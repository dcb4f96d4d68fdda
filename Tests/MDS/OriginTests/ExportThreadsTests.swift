import Dispatch
import NIOPosix
import Support
import Synchronization
import Testing

@testable import Origin

@Suite(.timeLimit(.minutes(1))) struct ExportThreadsTests {
  private final class Clock: Sendable {
    let seconds = Atomic<Int>(0)
    var now: Instant { .seconds(seconds.load(ordering: .relaxed)) }
  }

  private let clock = Clock()
  private let threads: ExportThreads

  init() { threads = ExportThreads(threadCount: 2) { [clock] in clock.now } }

  /// Submits empty work for an export and waits for it to run.
  private func work(at export: UInt64, for owner: UInt64? = nil) async -> ExportThreads.Turn {
    await withCheckedContinuation { done in
      threads.submit(export, for: owner) { done.resume(returning: $0) }
    }
  }

  @Test("exports beyond the budget get few threads, and unused threads end")
  func budget() async {
    let threads = ExportThreads(threadCount: 8, budget: 16) { [clock] in clock.now }
    let answer = DispatchSemaphore(value: 0)
    for export: UInt64 in 1...4 { for _ in 1...8 { threads.submit(export) { _ in answer.wait() } } }
    #expect(threads.threadTotal == 24)
    for _ in 1...32 { answer.signal() }
    while threads.threadTotal > 0, !Task.isCancelled {
      clock.seconds.add(61, ordering: .relaxed)
      threads.tick()
      await Task.yield()
    }
    await threads.stop()
  }

  @Test("hung file systems do not delay work on other exports")
  func dead() async {
    let answer = DispatchSemaphore(value: 0)
    let exports: [UInt64] = [1, 2, 3]
    for _ in 0..<5 {
      for export in exports { threads.submit(export) { _ in answer.wait() } }
    }
    for export: UInt64 in [0, 4, 5, 4] { #expect(await work(at: export) == .now) }
    for _ in 0..<15 { answer.signal() }
    for export in exports { #expect(await work(at: export) == .now) }
    await threads.stop()
  }

  @Test("an export is unresponsive while a request is blocked, even if other work completes")
  func silent() async {
    let answer = DispatchSemaphore(value: 0)
    threads.submit(1, for: 7) { _ in answer.wait() }
    threads.submit(2) { _ in answer.wait() }
    clock.seconds.store(50, ordering: .relaxed)
    #expect(await work(at: 1) == .now)
    #expect(threads.silent(for: .seconds(50)).isEmpty)
    #expect(threads.silent(for: .seconds(10)).map { [$0.export: $0.since] } == [[1: .seconds(50)]])
    for _ in 0..<2 { answer.signal() }
    await threads.stop()
  }

  @Test("a client cannot take all threads, and gets no queue behind its own blocked work")
  func share() async {
    let answer = DispatchSemaphore(value: 0)
    let turns = Mutex<[ExportThreads.Turn]>([])
    threads.submit(1, for: 7) { _ in answer.wait() }
    threads.submit(1, for: 7) { turn in turns.withLock { $0.append(turn) } }
    clock.seconds.store(6, ordering: .relaxed)
    #expect(await work(at: 1, for: 8) == .now)
    threads.tick()
    #expect(turns.withLock { $0 } == [.silent])
    answer.signal()
    await threads.stop()
  }

  @Test("clients with queued work take turns")
  func turns() async {
    let (first, second) = (DispatchSemaphore(value: 0), DispatchSemaphore(value: 0))
    let order = Mutex<[UInt64]>([])
    for answer in [first, second] { threads.submit(1) { _ in answer.wait() } }
    for owner: UInt64 in [7, 7, 7, 8] {
      threads.submit(1, for: owner) { _ in order.withLock { $0.append(owner) } }
    }
    first.signal()
    _ = await work(at: 1, for: 7)
    #expect(order.withLock { $0 } == [7, 8, 7, 7])
    second.signal()
    await threads.stop()
  }

  @Test("an export is slow for as long as most of its requests are")
  func slow() async {
    for _ in 0..<5 {
      threads.submit(1, for: 7) { [clock] _ in clock.seconds.add(1, ordering: .relaxed) }
    }
    _ = await work(at: 1, for: 7)
    threads.tick()
    #expect(threads.slowExports == [1])
    clock.seconds.add(5, ordering: .relaxed)
    threads.tick()
    #expect(threads.slowExports.isEmpty)
    await threads.stop()
  }

  @Test("work queued behind the threads of an unresponsive export is deferred")
  func putOff() async {
    let answer = DispatchSemaphore(value: 0)
    let turns = Mutex<[ExportThreads.Turn]>([])
    for _ in 0..<2 { threads.submit(1) { _ in answer.wait() } }
    for _ in 0..<3 { threads.submit(1) { turn in turns.withLock { $0.append(turn) } } }
    threads.tick()
    #expect(turns.withLock { $0 }.isEmpty)
    clock.seconds.store(6, ordering: .relaxed)
    threads.tick()
    #expect(turns.withLock { $0 } == [.silent, .silent, .silent])
    #expect(await work(at: 1) == .silent)
    #expect(await work(at: 2) == .now)
    for _ in 0..<2 { answer.signal() }
    while await work(at: 1) == .silent {}
    await threads.stop()
  }

  @Test("stop() does not wait for unresponsive exports, and cancels later work")
  func stop() async {
    let answer = DispatchSemaphore(value: 0)
    threads.submit(1) { _ in answer.wait() }
    clock.seconds.store(10, ordering: .relaxed)
    await threads.stop()
    #expect(await work(at: 1) == .never)
    #expect(await work(at: 2) == .never)
    answer.signal()
  }
}
